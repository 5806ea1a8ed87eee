package topicconfig

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

const (
	week = 7 * 24 * time.Hour
	del  = catalog.CleanupDelete
)

// ofOldBroker returns what the broker of release 575e4a4 stored for a topic with Kafka's defaults.
func ofOldBroker(extra string, change func(*Config)) Config {
	c := Config{Cleanup: del, RetentionAge: week, SegmentBytes: 1 << 30, SegmentAge: week, BatchBytesMax: 1048588,
		TimestampAfterMax: time.Hour, IndexIntervalBytes: 4096, Extra: extra}
	change(&c)
	return c
}

// TestOf_EarlierStores: what a store holds counts as set, so that other defaults change nothing.
// Only a policy that was guessed does not count.
func TestOf_EarlierStores(t *testing.T) {
	d := &Defaults{Static: map[string]string{policyKey: "compact,delete", retentionKey: "5"}, Complete: true}
	for name, c := range map[string]struct {
		topic             Topic
		policy, retention string
		age               time.Duration // in effect
		known             bool
	}{
		"broker, nothing set": {Topic{Config: ofOldBroker("{}", func(*Config) {})}, "delete", "604800000", week, true},
		"broker, its default": {Topic{Config: ofOldBroker("{}", func(c *Config) { c.RetentionAge = time.Hour })}, "delete", "3600000", time.Hour, true},
		"broker, compacted": {Topic{Config: ofOldBroker(`{"configs":{"cleanup.policy":"compact","retention.ms":"1000"},"replication_factor":1}`,
			func(c *Config) { c.Cleanup, c.RetentionAge = catalog.CleanupCompact, 0 })}, "compact", "1000", 0, true},
		"broker, then a program": {Topic{Config: ofOldBroker(`{"configs":{"retention.ms":"1000"}}`, func(c *Config) { c.RetentionAge = time.Hour })}, "delete", "3600000", time.Hour, true},
		"program, zero":          {Topic{}, "", "-1", 0, true},
		"program, no limit":      {Topic{Config: Config{Cleanup: del, Extra: `{"mine":1}`}}, "delete", "-1", 0, true},
		"program, rounded":       {Topic{Config: Config{Cleanup: del, RetentionAge: 1500 * time.Microsecond}}, "delete", "2", 2 * time.Millisecond, true},
		"Kafka's, by a program":  {Topic{Foreign: true, Config: Config{Cleanup: del, RetentionAge: time.Hour}}, "delete", "3600000", time.Hour, true},
		"Kafka's, policy set": {Topic{Foreign: true, Config: Config{Cleanup: del, RetentionAge: time.Second,
			Extra: `{"configs":{"cleanup.policy":"delete","retention.ms":"1000"}}`}}, "delete", "1000", time.Second, true},
		"Kafka's, policy guessed": {Topic{Foreign: true, Config: Config{Cleanup: del, RetentionAge: time.Second,
			Extra: `{"configs":{"retention.ms":"1000"}}`}}, "", "1000", 0, false},
	} {
		c.topic.Name, c.topic.Stored = "t", true
		for round := range 2 { // as it was found, and as it is written again
			s := Of(&c.topic)
			policy, retention := s.Values(Find(policyKey), d)[0].Text, s.Values(Find(retentionKey), d)[0].Text
			_, known := Cleanup(&c.topic)
			if err := s.Apply(&c.topic.Config, d); err != nil {
				t.Fatal(err)
			}
			if policy != c.policy || retention != c.retention || c.topic.Config.RetentionAge != c.age || known != c.known {
				t.Errorf("%s, round %d: policy %q (known: %v), retention.ms %s, in effect %+v", name, round, policy, known, retention, c.topic.Config)
			}
		}
	}
}

// TestMove_ImpossibleValue: a value that decides what is removed is never replaced by a default.
func TestMove_ImpossibleValue(t *testing.T) {
	s, d := Settings{Origin: Unknown}, &Defaults{Complete: true}
	left := s.Move(map[string]string{policyKey: "archive", retentionKey: "5", "vendor.x": "1"})
	var c Config
	if err := s.Apply(&c, d); err != nil || len(left) != 2 || c.Cleanup != 0 || !s.Guessed(d) {
		t.Errorf("left %v, in effect %+v, %v", left, c, err)
	}
}
