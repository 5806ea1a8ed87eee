package store

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestCheckpoints_OneClock writes one record a second, each to another partition and without waiting for the journal.
func TestCheckpoints_OneClock(t *testing.T) {
	const partitions, interval = 100, 30
	var mem *vfs.Mem
	options := func() oncelog.Options {
		mem = vfs.NewMem()
		return oncelog.Options{FS: mem, ProducerExpiration: time.Hour, JournalBytes: 1 << 20} // The idle times are due after 36 s.
	}
	withAndWithoutGoroutines(t, options, func(t *testing.T, s *oncelog.Store, pass func(time.Duration)) {
		check(s.AddPartitions(t.Context(), "t", partitions))
		mustAppend(t, s, partition(0), "the first append creates the journal")
		before := s.Metrics().CheckpointWrites
		for i := 1; i < partitions; i++ {
			b := recordsOf(batch.BuilderOptions{Producer: batch.Producer{ID: 7}}, "x")
			must(s.Append(t.Context(), partition(i), b, oncelog.AppendOptions{NoWait: true}))
			pass(time.Second)
			points, _ := datadir.ReadCheckpoints(mem, "data")
			if old := i - interval; old > 0 && points.Get(partition(old)).RecoveryPoint != 1 {
				t.Fatalf("partition %d has no checkpoint after the interval", old)
			}
		}
		pass(interval * time.Second)
		after := s.Metrics().CheckpointWrites
		if n := after - before; n > partitions/interval+1 {
			t.Errorf("the files were rewritten %d times in %d s", n, partitions+interval)
		}
		pass(5 * time.Minute)
		if n := s.Metrics().CheckpointWrites - after; n > 0 {
			t.Errorf("an idle store has rewritten the files %d times", n)
		}
	})
}
