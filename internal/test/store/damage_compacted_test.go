package store

import (
	"path"
	"path/filepath"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestDamage_CompactedLosesSegment removes each segment, with all its files, of logs that Kafka
// compacted. Readers and a repair must detect it, unless all its records may have been
// compacted.
func TestDamage_CompactedLosesSegment(t *testing.T) {
	sample.Slow(t)
	unknowable := map[string][]int64{ // without the last batch of a producer, below the compacted offset
		"4.1.2/compact/kv-0":                {428, 454, 482},
		"4.1.2/compact/kv-codec-0":          {217},
		"4.1.2/compact/kv-horizon-passed-0": {221, 440, 468},
		"4.4/compact/kv-codec-0":            {258},
	}
	for _, dir := range []string{"4.1.2/compact", "4.4/compact"} {
		data := path.Join("../../../testdata/kafka-"+dir, "data")
		logs, err := filepath.Glob(path.Join(data, "*", "*.log"))
		if err != nil || len(logs) == 0 {
			t.Fatal(logs, err)
		}
		for _, lost := range logs {
			partition, base := path.Base(path.Dir(lost)), baseOf(t, lost)
			if slices.Contains(unknowable[path.Join(dir, partition)], base) {
				continue
			}
			d := kafkaStore(t, data)
			if d.tp, err = topic.ParseDir(partition); err != nil {
				t.Fatal(err)
			}
			before := memTree(t, d.mem, "d")
			removeSegment(t, d.mem, path.Join("d", partition), base)
			d.noteHits(before, memTree(t, d.mem, "d"))
			for _, wrong := range d.check(t, false) {
				t.Errorf("%s without segment %d: %s", partition, base, wrong)
			}
		}
	}
}
