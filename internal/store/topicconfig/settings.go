package topicconfig

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// Settings are what was set for a topic. The zero value is a new topic that sets nothing.
type Settings struct {
	// Configs are the configurations that were set, by Kafka's names, as Key.Parse returns them.
	Configs map[string]string `json:"configs,omitempty"`
	Placement
	Origin Origin `json:"origin,omitempty"`

	// state is the fixed cleanup policy of a state topic, which has none of the broker's defaults; "": it is none.
	state string
}

// Placement is where clients see the replicas of a topic. The first virtual broker has the number 1,
// whatever its id is. The number of a cluster node is its id.
type Placement struct {
	Factor   int       `json:"replication_factor,omitempty"` // that clients asked for; 0: 1, or all nodes of a cluster
	Assigned [][]int32 `json:"replicas,omitempty"`           // of each partition, if a client chose them
}

// Origin says whether Configs has everything that was ever set for a topic.
type Origin string

// The origins of settings.
const (
	Own     Origin = ""        // the topic was created or configured here
	Moved   Origin = "moved"   // from the metadata of Kafka; its static defaults were not in there
	Unknown Origin = "unknown" // the topic was found in the directory without its configuration
)

// Values returns the values of a key. The first one is in effect, and hides the others.
//
// Where a default would be a guess that can remove or refuse records, the topic has the value that
// does not, as its own.
func (s *Settings) Values(k *Key, d *Defaults) []Value {
	if s.state != "" {
		d = &Defaults{}
	}
	values := d.Values(k)
	text, own := s.Configs[k.Name]
	switch {
	case own:
	case s.state != "" && k.Name == policyKey:
		text, own = s.state, true
	case s.state == "delete" && k.Name == retentionKey:
		text, own = "-1", true
	case s.guesses(k, d):
		text, own = k.field().read(&Config{}), true
	}
	if own {
		return slices.Insert(values, 0, Value{text, FromTopic})
	}
	return values
}

// guesses reports whether the default of a key may not be what the topic had in Kafka, and matters.
func (s *Settings) guesses(k *Key, d *Defaults) bool {
	switch s.Origin {
	case Unknown:
		return k.HasEffect() && !k.field().optional
	case Moved:
		_, static := d.Static[k.Name]
		return !d.Complete && (k.Name == policyKey || k.Name == retentionKey) && !static && len(d.Values(k)) == 1
	}
	return false
}

// Guessed reports whether the cleanup policy or the time of retention is not known, so that records
// stay which Kafka may have removed.
func (s *Settings) Guessed(d *Defaults) bool {
	unknown := func(name string) bool {
		_, set := s.Configs[name]
		return !set && s.guesses(Find(name), d)
	}
	return unknown(policyKey) || unknown(retentionKey) && slices.Contains(elements(s.Values(Find(policyKey), d)[0].Text), "delete")
}

// Replace makes texts all that is set. Errors: catalog.ErrInvalidConfig; then nothing is changed.
func (s *Settings) Replace(texts map[string]string, d *Defaults) error {
	values, err := Parse(texts)
	if err != nil {
		return err
	}
	next := *s
	next.Configs = values
	value := func(name string) string { return next.Values(Find(name), d)[0].Text }
	if least, most := value(lagMinKey), value(lagMaxKey); number(least) > number(most) {
		return fmt.Errorf("%w: %s is %s, want at most %s, %s", catalog.ErrInvalidConfig, lagMinKey, least, lagMaxKey, most)
	}
	if s.state != "" && value(policyKey) != s.state {
		return fmt.Errorf("%w: %s of a state topic is always %s", catalog.ErrInvalidConfig, policyKey, s.state)
	}
	if err := checkTier(value); err != nil {
		return err
	}
	*s = next
	return nil
}

// Move adds what was set for a topic in Kafka; what was set here stays. It returns the names of
// the configurations that are not possible here. If one of them has an effect, the origin stays
// Unknown.
func (s *Settings) Move(texts map[string]string) (left []string) {
	values, origin := map[string]string{}, Moved
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		parsed, err := Parse(map[string]string{name: texts[name]})
		if parsed[tieredKey] == "true" { // Kafka's remote store is not the bucket of this store
			left = append(left, name)
			continue
		}
		maps.Copy(values, parsed)
		if err == nil {
			continue
		}
		left = append(left, name)
		if k := Find(name); k != nil && k.HasEffect() {
			origin = Unknown
		}
	}
	maps.Copy(values, s.Configs)
	s.Configs, s.Origin = values, origin
	return left
}

// Apply writes the settings and their effect into the configuration of a topic. The level of
// durability and the text of the program stay.
func (s *Settings) Apply(c *Config, d *Defaults) error {
	r := record{Version: recordVersion, Settings: *s, Inherited: map[string]string{}}
	for _, f := range fields {
		_, set := s.Configs[f.name]
		if v := s.Values(Find(f.name), d)[0]; !set && v.Source != FromStandard {
			r.Inherited[f.name] = v.Text
		}
	}
	next := r.effect()
	r.Compaction = hasCompaction(&next)
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	next.Partitions, next.Durability, next.Settings = c.Partitions, c.Durability, string(text)
	next.TierDeleteOnDisable = c.TierDeleteOnDisable || c.Tiered && !next.Tiered && s.Configs[deleteOnDisableKey] == "true"
	if _, old := readOld(c); !old {
		next.Extra = c.Extra
	}
	*c = next
	return nil
}
