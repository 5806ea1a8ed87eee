package topicconfig

import (
	"encoding/json"
	"maps"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
)

const recordVersion = 1

// record is the JSON in TopicConfig.Settings.
type record struct {
	Version int `json:"oncelog"` // first: see datadir.SettingsPrefix
	Settings
	// Inherited has the values in the fields that are neither set nor Kafka's defaults. They only
	// serve to notice that a program has changed a field.
	Inherited map[string]string `json:"inherited,omitempty"`
	// Compaction is set if fields of the cleaner were written. Otherwise a zero in them is no change
	// by a program.
	Compaction bool `json:"compaction,omitempty"`
}

// effect returns the fields that go with the record.
func (r *record) effect() (c Config) {
	for _, f := range fields {
		value, found := r.Configs[f.name]
		if !found {
			value, found = r.Inherited[f.name]
		}
		switch {
		case found:
			f.write(&c, value)
		case !f.optional:
			f.write(&c, Find(f.name).Standard)
		}
	}
	fit(&c)
	return c
}

// Recorded returns the fields as the settings of c have set them, without the later changes of a program.
func Recorded(c Config) Config {
	r, found := readRecord(&c)
	if !found {
		return Config{}
	}
	return r.effect()
}

// Of returns the settings of a topic.
func Of(t *Topic) Settings {
	c, state := t.Config, topic.Partition{Topic: t.Name}.Internal()
	policy := ""
	if t.Name == topic.ShareGroupState { // a Kafka that copied "compact" from here would lose updates
		c.Cleanup, policy = catalog.CleanupDelete, "delete"
	} else if state {
		c.Cleanup, policy = catalog.CleanupCompact, "compact"
	} else if !t.Stored {
		return Settings{Configs: map[string]string{}, Origin: Unknown}
	}
	r, recorded := readRecord(&c)
	if recorded {
		r.adopt(&c, false)
	} else {
		r = unrecorded(&c, t.Foreign && !state)
	}
	r.state = policy
	return r.Settings
}

// Follows reports whether the fields of a topic depend on the defaults, so that Apply has to
// write them when these change. The fields of a program are its own.
func Follows(t *Topic) bool {
	return t.Config.Settings != "" || t.Stored && Of(t).Origin == Unknown
}

// Cleanup returns the cleanup policy of a topic, and whether it is known.
func Cleanup(t *Topic) (policy catalog.Cleanup, known bool) {
	s := Of(t)
	if text, set := s.Configs[policyKey]; set {
		var c Config
		writeCleanup(&c, text)
		return c.Cleanup, true
	}
	if s.Origin == Unknown || s.Origin == Moved && t.Config.Cleanup == 0 {
		return 0, false
	}
	return t.Config.Cleanup, true
}

// PlacementOf returns only the placement of Of.
func PlacementOf(c *Config) Placement {
	r, recorded := readRecord(c)
	if !recorded {
		r, _ = readOld(c)
	}
	return r.Placement
}

func readRecord(c *Config) (r record, found bool) {
	if c.Settings == "" || json.Unmarshal([]byte(c.Settings), &r) != nil {
		return record{}, false
	}
	return r, true
}

// readOld reads the settings that the broker of earlier releases kept in Extra.
func readOld(c *Config) (r record, found bool) {
	if c.Settings != "" || !strings.HasPrefix(c.Extra, "{") {
		return record{}, false
	}
	var old struct {
		Configs map[string]string `json:"configs,omitempty"`
		Placement
	}
	if json.Unmarshal([]byte(c.Extra), &old) != nil {
		return record{}, false
	}
	if again, err := json.Marshal(old); err != nil || string(again) != c.Extra { // the text is of another program
		return record{}, false
	}
	r.Placement = old.Placement
	r.Move(old.Configs)
	r.Origin = Own
	return r, true
}

// unrecorded returns the record for a configuration that a program or an earlier release wrote:
// all its values count as set.
func unrecorded(c *Config, foreign bool) record {
	r, old := readOld(c)
	asked := maps.Clone(r.Configs)
	r.adopt(c, true)
	has := func(name string) bool { _, found := asked[name]; return found }
	drop := func(names ...string) {
		for _, name := range names {
			if !has(name) && r.Configs[name] == Find(name).field().read(&Config{}) {
				delete(r.Configs, name)
			}
		}
	}
	// Earlier releases took the policy of a topic of Kafka for delete when a client set a retention.
	guessed := c.Cleanup == 0 || c.Cleanup == catalog.CleanupDelete && (has(retentionKey) || has(retentionBytesKey))
	switch {
	case old && foreign && !has(policyKey) && guessed:
		r.Origin = Unknown
		delete(r.Configs, policyKey)
		for _, f := range fields {
			drop(f.name)
		}
	case !foreign && has(policyKey) && c.Cleanup&catalog.CleanupDelete == 0: // the fields hold no retention
		drop(retentionKey, retentionBytesKey)
	}
	return r
}

// adopt counts the fields as set that differ from the effect of the record. With all set it also
// counts the others.
func (r *record) adopt(c *Config, all bool) {
	if r.Configs == nil {
		r.Configs = map[string]string{}
	}
	expected := r.effect()
	for i, f := range fields {
		held := f.read(c)
		if held == "" && !r.Compaction && i >= len(fields)-len(compactionFields) {
			continue
		}
		if _, set := r.Configs[f.name]; held == f.read(&expected) && (set || !all) {
			continue
		}
		if r.Configs[f.name] = held; f.optional && held == "" {
			delete(r.Configs, f.name)
		}
		expected = r.effect()
	}
}
