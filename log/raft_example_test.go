package log_test

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/log"
)

// The example's log gets the entries 1 to 20 of term 1 in a call that exceeds a segment, and restarts with a snapshot.
// The expected bounds follow figure 13 of the Raft paper.
func TestRaftExample_RestartWithSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		index      int64
		term       uint64
		start, end int64
	}{
		"none":           {0, 0, 1, 21},
		"of a prefix":    {5, 1, 6, 21},
		"of another log": {5, 2, 6, 6},
		"beyond the log": {30, 1, 31, 31},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, dir := t.Context(), t.TempDir()
			wal := must(openRaftLog(ctx, dir, 0, 0))
			wal.SetConfig(log.Config{SegmentBytes: 16 << 10})
			var entries []raftEntry
			for i := range int64(20) {
				entries = append(entries, raftEntry{i + 1, 1, strings.Repeat("x", 1<<10)})
			}
			check(wal.store(ctx, entries...))
			must(wal.Close(ctx))
			wal = must(openRaftLog(ctx, dir, c.index, c.term))
			check(wal.followSnapshot(ctx, 0, 0)) // An older snapshot changes nothing.
			if f := wal.Frontiers(); f.LogStart != c.start || f.LogEnd != c.end {
				t.Errorf("the log has [%d, %d), want [%d, %d)", f.LogStart, f.LogEnd, c.start, c.end)
			}
			must(wal.Close(ctx))
		})
	}
}
