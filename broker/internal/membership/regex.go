package membership

import (
	"slices"
	"time"
)

const (
	// regexIntervalMin is the time after which a regular expression is resolved again, if topics
	// have changed or access rules may have.
	regexIntervalMin = 10 * time.Second
	// resolvedAtOnce is how many expressions one step resolves. Requests wait for that.
	resolvedAtOnce = 16
)

// Viewer is a user who may know of some topics only. Values are compared with ==.
type Viewer interface {
	MayDescribe(topic string) bool
}

// expression is a regular expression that members subscribe with. Its topics are in a record,
// Resolved. They are those that the users of all its members may describe.
type expression struct {
	// members has the viewers by member id; nil: the user may describe all topics, or the member
	// has sent no heartbeat since loading. The keys are derived from the records.
	members map[string]Viewer

	// Not in records:
	topics     *Topics // that it was resolved with; nil: none since loading
	at         time.Time
	restricted bool // its topics depend on access rules
	queued     bool
	tooLarge   bool // its record does not fit into a batch
}

// countRegex notes that a member has changed its regular expression; "": none.
func (c *consumer) countRegex(id, before, next string) {
	if before == next {
		return
	}
	if x := c.expressions[before]; x != nil {
		if delete(x.members, id); len(x.members) == 0 {
			delete(c.expressions, before)
		}
	}
	if next != "" {
		if c.expressions[next] == nil {
			c.expressions[next] = &expression{members: map[string]Viewer{}}
		}
		c.expressions[next].members[id] = nil
	}
}

// forgetResolving forgets all that is not in records. The next heartbeats find it out again.
func (c *consumer) forgetResolving() {
	c.unresolved = nil
	for _, x := range c.expressions {
		*x = expression{members: x.members}
		for id := range x.members {
			x.members[id] = nil
		}
	}
}

// changeRegex notes that a member has changed its regular expression. It reports whether the
// topics of the member have changed by that. A new expression is resolved after the request.
func (g *Group) changeRegex(before, next *Member) bool {
	c := g.consumer
	if before.Regex == next.Regex {
		return false
	}
	changed := c.regexes[before.Regex] != nil || c.regexes[next.Regex] != nil
	g.dropRegex(before.Regex)
	return changed
}

// dropRegex deletes the record of a regular expression that no member uses any more.
func (g *Group) dropRegex(regex string) {
	c := g.consumer
	if c.regexes[regex] != nil && c.expressions[regex] == nil {
		g.write(Record{Key: Key{TypeRegex, regex}})
	}
}

// narrow removes from the topics of a regular expression those that the user of a member may not
// describe, unless it was resolved for that user. It reports whether there were any.
func (g *Group) narrow(regex, id string, v Viewer) bool {
	c := g.consumer
	if v == nil || c == nil || c.regexes[regex] == nil {
		return false
	}
	if x := c.expressions[regex]; x != nil && x.members[id] == v {
		return false
	}
	before := c.regexes[regex].Topics
	topics := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return !v.MayDescribe(name) })
	if len(topics) == len(before) {
		return false
	}
	g.write(Record{Key{TypeRegex, regex}, &Resolved{Topics: topics, At: g.env.Now}})
	return true
}

// scheduleResolve notes the user of a member, and has its regular expression resolved if that is
// new, or may match other topics by now.
func (g *Group) scheduleResolve(regex, id string, v Viewer) {
	c := g.consumer
	x := c.expressions[regex]
	x.members[id], x.restricted = v, x.restricted || v != nil
	stale := (x.topics != g.env.Topics || x.restricted) && g.env.Now.Sub(x.at) > regexIntervalMin
	if x.queued || c.regexes[regex] != nil && !stale {
		return
	}
	x.queued, c.unresolved = true, append(c.unresolved, regex)
	if !g.isSet(TimerResolve, "") {
		g.set(TimerResolve, "", 0)
	}
}

// resolve finds the topics of the regular expressions that wait for it. Those that do not fit into
// this step or its batch are left to the next one.
func (g *Group) resolve() {
	const epochBytes = 32
	c := g.consumer
	whole := g.batchLeft() - g.keyBytes("") - epochBytes
	left := whole
	for n := 0; n < resolvedAtOnce && len(c.unresolved) > 0; n++ {
		regex := c.unresolved[0]
		if x := c.expressions[regex]; x != nil {
			topics := x.match(regex, g.env.Topics)
			if before := c.regexes[regex]; before == nil || !slices.Equal(before.Topics, topics) {
				r := Record{Key{TypeRegex, regex}, &Resolved{Topics: topics, At: g.env.Now}}
				bytes := g.encode(r).bytes()
				if x.tooLarge = bytes > whole; !x.tooLarge {
					if left -= bytes; left < 0 {
						break
					}
					g.write(r)
				}
			}
			x.queued, x.topics, x.at = false, g.env.Topics, g.env.Now
		}
		c.unresolved = c.unresolved[1:]
	}
	if len(g.out.Records) > 0 {
		g.refresh(true)
	}
	if len(c.unresolved) > 0 {
		g.set(TimerResolve, "", 0)
	}
}

// match returns the topics that the expression matches and the users of all its members may
// describe, sorted.
func (x *expression) match(regex string, topics *Topics) []string {
	compiled, err := compileRegex(regex)
	if err != nil { // Kafka has accepted it: it matches nothing here
		return nil
	}
	viewers := map[Viewer]bool{}
	for _, v := range x.members {
		if v != nil {
			viewers[v] = true
		}
	}
	x.restricted = len(viewers) > 0
	return topics.matching(func(name string) bool {
		if !compiled.MatchString(name) {
			return false
		}
		for v := range viewers {
			if !v.MayDescribe(name) {
				return false
			}
		}
		return true
	})
}
