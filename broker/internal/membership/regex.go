package membership

import (
	"maps"
	"slices"
	"time"
)

// Regular expressions are resolved again if topics have changed, but not more often than this.
const regexIntervalMin = 10 * time.Second

// changeRegex notes that a member has changed its regular expression. It reports whether the
// topics of the member have changed by that. A new expression is resolved after the request.
func (g *Group) changeRegex(before, next *Member) bool {
	c, changed := g.consumer, false
	if before.Regex == next.Regex {
		return false
	}
	if c.regexes[before.Regex] != nil {
		changed = true
		g.dropRegex(before.Regex)
	}
	return changed || c.regexes[next.Regex] != nil
}

// dropRegex deletes the record of a regular expression that no member uses any more.
func (g *Group) dropRegex(regex string) {
	c := g.consumer
	if c.regexes[regex] != nil && !c.expressions()[regex] {
		g.write(Record{Key: Key{TypeRegex, regex}})
	}
}

// expressions returns the regular expressions of all members.
func (c *consumer) expressions() map[string]bool {
	all := map[string]bool{}
	for _, m := range c.members {
		if m.Regex != "" {
			all[m.Regex] = true
		}
	}
	return all
}

// scheduleResolve has the regular expressions resolved if one is new, or topics have changed.
func (g *Group) scheduleResolve() {
	c := g.consumer
	all := c.expressions()
	if g.isSet(TimerResolve, "") {
		return
	}
	for regex := range all {
		if c.regexes[regex] == nil {
			g.set(TimerResolve, "", 0)
			return
		}
	}
	if len(all) > 0 && c.resolvedTopics != g.env.Topics && g.env.Now.Sub(c.resolvedAt) > regexIntervalMin {
		g.set(TimerResolve, "", 0)
	}
}

// resolve finds the topics that the regular expressions of the members match.
func (g *Group) resolve() {
	c, changed := g.consumer, false
	c.resolvedAt, c.resolvedTopics = g.env.Now, g.env.Topics
	for _, regex := range slices.Sorted(maps.Keys(c.expressions())) {
		compiled, err := compileRegex(regex)
		if err != nil { // Kafka has accepted it: it matches nothing here
			continue
		}
		topics, before := g.env.Topics.matching(compiled.MatchString), c.regexes[regex]
		if before == nil || !slices.Equal(before.Topics, topics) {
			g.write(Record{Key{TypeRegex, regex}, &Resolved{Topics: topics, At: g.env.Now}})
			changed = true
		}
	}
	if changed {
		g.refresh(true)
	}
}
