package topicconfig

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// TestParse_AsKafka has values that Kafka 4.1.2 takes, in the form in which it describes them, and
// values that it refuses.
func TestParse_AsKafka(t *testing.T) {
	const refused = "refused"
	for _, c := range [][3]string{
		{"preallocate", " TRUE ", "true"}, {"preallocate", "False", "false"}, {"preallocate", "1", refused},
		{"retention.ms", " 007", "7"}, {"retention.ms", "+5", "5"}, {"retention.ms", "-1", "-1"}, {"retention.ms", "-2", refused}, {"retention.ms", "", refused},
		{"retention.bytes", "-5", "-5"}, {"max.message.bytes", "0", "0"}, {"max.message.bytes", "2147483648", refused},
		{"cleanup.policy", "", ""}, {"cleanup.policy", " ", ""}, {"cleanup.policy", "delete , compact", "delete,compact"},
		{"cleanup.policy", "delete,delete", "delete,delete"}, {"cleanup.policy", "Compact", refused}, {"cleanup.policy", "delete,", refused}, {"cleanup.policy", ",", refused},
		{"compression.type", "gzip ", "gzip"}, {"compression.type", "GZIP", refused}, {"compression.type", "", refused}, {"compression.type", "gzip,lz4", refused},
		{"compression.gzip.level", "0", refused}, {"compression.gzip.level", "10", refused}, {"compression.lz4.level", "18", refused}, {"compression.zstd.level", "23", refused},
		{"min.cleanable.dirty.ratio", "1", "1.0"}, {"min.cleanable.dirty.ratio", ".00001", "1.0E-5"}, {"min.cleanable.dirty.ratio", "0.5d", "0.5"}, {"min.cleanable.dirty.ratio", "1.1", refused},
		{"leader.replication.throttled.replicas", "0:1, 1:2", "0:1,1:2"}, {"leader.replication.throttled.replicas", "*", "*"},
		{"leader.replication.throttled.replicas", "*,0:1", refused}, {"leader.replication.throttled.replicas", "x", refused},
		{"leader.replication.throttled.replicas", strings.Repeat("0:1,", 9000), refused},
		{"remote.storage.enable", "TRUE", "true"}, {"message.timestamp.after.max.ms", "-1", refused}, {"Retention.ms", "1", refused},
	} {
		values, err := Parse(map[string]string{c[0]: c[1]})
		got := values[c[0]]
		if errors.Is(err, catalog.ErrInvalidConfig) {
			got = refused
		}
		if got != c[2] {
			t.Errorf("%s=%.40q: got %q, %v, want %q", c[0], c[1], got, err, c[2])
		}
	}
}

func TestKeys_SortedWithValidDefaults(t *testing.T) {
	if !slices.IsSortedFunc(Keys, func(a, b Key) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("Find needs the keys sorted")
	}
	for _, k := range Keys {
		if got, err := k.Parse(k.Standard); err != nil || got != k.Standard {
			t.Errorf("%s: the default %q is read as %q, %v", k.Name, k.Standard, got, err)
		}
	}
}

// TestParse_AsKafka44 has the keys that LogConfig of Kafka 4.4.0 has gained, with the ends of their ranges.
func TestParse_AsKafka44(t *testing.T) {
	for _, c := range []struct {
		name, valid, invalid string
		ignored              bool
	}{
		{"remote.copy.lag.ms", "-1", "-2", true},
		{"remote.copy.lag.bytes", "-1", "-2", true},
		{"max.decompressed.message.bytes", "1", "0", false},
		{"max.decompressed.message.bytes", "2147483639", "2147483640", false},
	} {
		if _, err := Parse(map[string]string{c.name: c.valid}); err != nil {
			t.Fatal(err)
		}
		if _, err := Parse(map[string]string{c.name: c.invalid}); !errors.Is(err, catalog.ErrInvalidConfig) {
			t.Errorf("%s=%s: got %v, want a refusal", c.name, c.invalid, err)
		}
		if got := Find(c.name).Ignored(); got != c.ignored {
			t.Errorf("%s: Ignored returns %v", c.name, got)
		}
	}
}
