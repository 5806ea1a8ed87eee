package log

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A power loss during a rebuild with another interval has left a dense offset index and a sparse time index.
func TestTruncate_IndexesOfTwoBuilds(t *testing.T) {
	const epoch = 4e12
	for name, cuts := range map[string][]int64{"one cut": {4}, "two cuts": {4, 3}, "a later cut first": {6, 4}} {
		t.Run(name, func(t *testing.T) {
			ctx, mem := t.Context(), vfs.NewMem()
			open := func() *Log {
				l, err := Open("d", Options{FS: mem, Replicated: true, Config: Config{IndexIntervalBytes: 1}})
				succeed(t, err)
				t.Cleanup(func() { _ = l.Abandon() })
				return l
			}
			appendAt := func(l *Log, times ...int64) {
				for _, at := range times {
					b, err := (&batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Timestamp: epoch + at}}}).Build(nil)
					succeed(t, err)
					succeed(t, second(l.Append(ctx, b, AppendOptions{})))
				}
			}
			check := func(l *Log) {
				t.Helper()
				l.AdvanceHighWatermark(l.Frontiers().LogEnd)
				if found, err := l.OffsetForTime(epoch+400, ReadUncommitted); err != nil || found.Offset != 1 {
					t.Errorf("the search finds %+v, %v; want offset 1", found, err)
				}
			}
			l := open()
			appendAt(l, 100, 500, 100, 100, 900)
			succeed(t, second(l.Close(ctx)))
			const file = "d/00000000000000000000.timeindex"
			entries, err := vfs.ReadFile(mem, file, 1<<20)
			succeed(t, err)
			succeed(t, vfs.Replace(mem, file, entries[len(entries)-index.TimeEntrySize:]))

			l = open()
			appendAt(l, 100, 100)
			for _, offset := range cuts {
				succeed(t, l.Truncate(ctx, offset))
			}
			check(l)
			succeed(t, second(l.Close(ctx)))
			l = open()
			check(l)
			succeed(t, l.Check(ctx))
		})
	}
}

// All batches have the same timestamp, so the first truncation after Open reads them all. Later ones must not.
func TestRewind_ReadsLoadedBatchesOnce(t *testing.T) {
	const batches = 5_000
	read := int64(0)
	count := func(op faultfs.Op) error {
		if op.Kind == faultfs.Read {
			read += op.Size
		}
		return nil
	}
	files, config := faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: count}), Config{IndexIntervalBytes: 1}
	l := openWAL(t, files, config)
	for range batches {
		succeed(t, second(l.Append(t.Context(), numbered(0), AppendOptions{})))
	}
	succeed(t, second(l.Close(t.Context())))
	l = openWAL(t, files, config)
	succeed(t, l.Rewind(t.Context(), batches-1))
	read = 0
	succeed(t, l.Rewind(t.Context(), batches-2))
	succeed(t, l.Rewind(t.Context(), batches-3))
	if read > 10_000 {
		t.Errorf("two more calls read %d bytes", read)
	}
}
