package topicconfig

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
)

// A program or a broker declares its topics at each start, and those may exist with other settings. If a declaration were
// ignored, the topic would delete records that its owner means to keep. If it were always applied, each start would undo
// what an operator has changed, and a stale declaration could delete records. An error would stop the programs that go on
// to change the topic. So a declaration only makes a topic keep more, and it leaves a limit that was lowered from the
// declared value or a higher one. For that, each change records the limits that it lowers.
//
// A declaration never turns compaction off, because tables and the erasure of keys depend on that.

// Limits has values of some limits of a topic, by their names. With a higher value, a topic keeps more.
type Limits map[string]int64

// keepingLimit is a part of a configuration that decides which records are removed.
type keepingLimit struct {
	name  string // is stored
	key   string // the setting that declares it
	value func(*Config) int64
	// raise sets a higher value. It changes nothing if the topic has no such limit.
	raise func(*Config, int64)
}

// The absence of a limit is a limit of its own, with the value 1. Otherwise a topic that has once kept everything would
// ignore every later declaration.
var keepingLimits = []keepingLimit{
	{"no deletion", policyKey,
		func(c *Config) int64 { return oneIf(c.Cleanup&catalog.CleanupDelete == 0) },
		func(c *Config, _ int64) {
			c.Cleanup &^= catalog.CleanupDelete
			c.RetentionAge, c.RetentionBytes = 0, 0
		}},
	{"any age", retentionKey,
		func(c *Config) int64 { return oneIf(c.RetentionAge == 0) },
		func(c *Config, _ int64) { c.RetentionAge = 0 }},
	{"any size", retentionBytesKey,
		func(c *Config) int64 { return oneIf(c.RetentionBytes == 0) },
		func(c *Config, _ int64) { c.RetentionBytes = 0 }},
	{"age", retentionKey,
		func(c *Config) int64 { return int64(c.RetentionAge) },
		func(c *Config, age int64) {
			if c.RetentionAge > 0 {
				c.RetentionAge = time.Duration(age)
			}
		}},
	{"size", retentionBytesKey,
		func(c *Config) int64 { return c.RetentionBytes },
		func(c *Config, bytes int64) {
			if c.RetentionBytes > 0 {
				c.RetentionBytes = bytes
			}
		}},
	{"tombstone age", tombstoneKey,
		func(c *Config) int64 { return int64(cmp.Or(c.TombstoneAge, cleaner.DefaultTombstoneAge)) },
		func(c *Config, age int64) {
			if compacts(c) {
				c.TombstoneAge = time.Duration(age)
			}
		}},
	{"compaction lag", lagMinKey,
		func(c *Config) int64 { return int64(c.CompactionLagMin) },
		func(c *Config, lag int64) {
			if !compacts(c) {
				return
			}
			c.CompactionLagMin = time.Duration(lag)
			if c.CompactionLagMax != 0 {
				c.CompactionLagMax = max(c.CompactionLagMax, c.CompactionLagMin)
			}
		}},
}

func compacts(c *Config) bool { return c.Cleanup&catalog.CleanupCompact != 0 }

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

// DeclaredByFields returns the limits that a program declares. A zero field declares nothing.
func DeclaredByFields(c Config) Limits {
	return declared(c, func(f *field) bool { return f.read(&c) != f.read(&Config{}) })
}

// Declared returns the limits that are set.
func (s *Settings) Declared() Limits {
	var c Config
	isSet := func(f *field) bool {
		_, found := s.Configs[f.name]
		return found
	}
	for _, f := range fields {
		if isSet(&f) {
			f.write(&c, s.Configs[f.name])
		}
	}
	return declared(c, isSet)
}

func declared(c Config, isSet func(*field) bool) Limits {
	limits := Limits{}
	for _, l := range keepingLimits {
		if isSet(Find(l.key).field()) {
			limits[l.name] = l.value(&c)
		}
	}
	return limits
}

// Raise makes c keep what the declared limits keep, except for those that were lowered from as much. It returns the keys
// that it has changed.
func (declared Limits) Raise(c *Config, lowered Limits) (keys []string) {
	for _, l := range keepingLimits {
		before := *c
		if declared[l.name] > max(l.value(c), lowered[l.name]) {
			l.raise(c, declared[l.name])
		}
		if *c != before && !slices.Contains(keys, l.key) {
			keys = append(keys, l.key)
		}
	}
	return keys
}

// LoweredProperty returns the name of the store's property that has the Lowered of a topic, as JSON.
func LoweredProperty(topic string) string { return "oncelog.lowered." + topic }

// Lowered has the highest values from which changes have lowered the limits of a topic.
type Lowered struct {
	Topic string `json:"topic_id"` // An earlier release leaves the property when it deletes the topic.
	From  Limits `json:"from"`
}

// ReadLowered decodes the property for the topic with an id. Any other text has no limits, so that the declaration applies.
func ReadLowered(text string, id storage.TopicID) Lowered {
	var l Lowered
	if err := json.Unmarshal([]byte(text), &l); err != nil || l.Topic != id.String() {
		return Lowered{Topic: id.String()}
	}
	return l
}

// After returns the properties to store together with a change of a topic. It returns nil if they stay as they are.
func (l Lowered) After(topic string, before, after *Config) map[string]string {
	from := Limits{}
	maps.Copy(from, l.From)
	for _, limit := range keepingLimits {
		if old := limit.value(before); old > limit.value(after) {
			from[limit.name] = max(from[limit.name], old)
		}
	}
	if maps.Equal(from, l.From) {
		return nil
	}
	text, _ := json.Marshal(Lowered{l.Topic, from}) // Strings and integers cannot fail.
	return map[string]string{LoweredProperty(topic): string(text)}
}
