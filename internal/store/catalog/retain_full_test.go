package catalog

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// Preparing a partition for its removal takes some space, above all after a crash. On a full device, a pass
// must free some before it has spent all that the reserve has released.
func TestFullDevice_RetentionOfManyPartitions(t *testing.T) {
	sample.Slow(t)
	const partitions = 200
	for name, config := range map[string]TopicConfig{"by age": {RetentionAge: time.Millisecond}, "by size": {RetentionBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			o := on(mem)
			o.Manual, o.JournalBytes = true, 256<<10
			c := mustOpen(t, o)
			config.Partitions, config.SegmentBytes, config.Cleanup = partitions, 32<<10, CleanupDelete
			mustCreate(t, c, "t", config)
			value := strings.Repeat("x", 20_000)
			for i := range int32(partitions) {
				mustAppend(t, c, at("t", i), value, value)
			}
			mem = mem.KillClone()
			o.Log.FS = mem
			c = mustOpen(t, o)
			mem.SetCapacity(mem.Used())
			for c.reserve.GiveUp() {
			}
			c.retain(t.Context())
			kept := 0
			for _, p := range c.serving() {
				if p.log.Frontiers().LogStart == 0 {
					kept++
				}
			}
			if kept > 0 {
				t.Errorf("%d of %d partitions keep their expired records", kept, partitions)
			}
			mustClose(t, c)
		})
	}
}
