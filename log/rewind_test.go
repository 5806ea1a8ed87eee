package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// cuts has the two calls that remove records which readers can see.
var cuts = map[string]func(*Log, context.Context, int64) error{"Rewind": (*Log).Rewind, "Reset": (*Log).Reset}

func TestRewind_Refusals(t *testing.T) {
	ctx, l := t.Context(), openWAL(t, vfs.NewMem(), Config{})
	appendDrafts(t, l, 2, "value")
	succeed(t, second(l.Append(ctx, idempotent(batch.Producer{ID: 7}, 0, 1), AppendOptions{})))
	succeed(t, second(l.Append(ctx, plain(2, "value"), AppendOptions{})))
	succeed(t, second(l.DeleteRecords(ctx, 1)))
	before := l.Frontiers()

	wantErr(t, "a rewind below the start", l.Rewind(ctx, 0), ErrOffsetOutOfRange)
	wantErr(t, "a rewind over a producer's batch", l.Rewind(ctx, 1), ErrBelowHighWatermark)
	wantErr(t, "a rewind into a batch", l.Rewind(ctx, 4), ErrNotBatchBoundary)
	wantErr(t, "a rewind beyond the end", l.Rewind(ctx, 6), nil)
	wantErr(t, "a truncation of visible records", l.Truncate(ctx, 3), ErrBelowHighWatermark)
	wantErr(t, "a reset to a negative offset", l.Reset(ctx, -1), ErrOffsetOutOfRange)
	if now := l.Frontiers(); now != before {
		t.Errorf("the frontiers are %+v, want %+v", now, before)
	}
}

// Points outside of the log's directory would contradict a log that has become shorter.
func TestRewindAndReset_PointsKeptElsewhere(t *testing.T) {
	for name, cut := range cuts {
		mem := vfs.NewMem()
		succeed(t, vfs.Replace(mem, checkpoint.MetaFile, nil))
		inKafka, err := Open("orders-0", Options{FS: mem, Workers: ManualWorkers()})
		succeed(t, err)
		wantErr(t, name+" in a data directory", cut(inKafka, t.Context(), 0), ErrOwned)
		succeed(t, inKafka.Abandon())

		kept, err := loadAndRecover("d", Options{FS: mem, host: loghost.Options{Clean: true}})
		succeed(t, err)
		wantErr(t, name+" with the program's points", cut(kept, t.Context(), 0), ErrInvalidOptions)
		succeed(t, kept.Abandon())

		reader, err := Open("d", Options{FS: mem, ReadOnly: true})
		succeed(t, err)
		wantErr(t, name+" of a read-only log", cut(reader, t.Context(), 0), ErrReadOnly)
		succeed(t, reader.Abandon())
	}
}

func TestRewind_SparesLinkedBackup(t *testing.T) {
	dir := t.TempDir()
	l, err := Open(filepath.Join(dir, "wal"), Options{})
	succeed(t, err)
	defer l.Abandon()
	appendDrafts(t, l, 2, "value")
	backup := filepath.Join(dir, "backup")
	for s := range l.Segments() {
		succeed(t, os.Link(s.Path, backup))
	}
	wantErr(t, "a rewind of a linked segment", l.Rewind(t.Context(), 1), ErrBelowHighWatermark)
	succeed(t, os.Remove(backup))
	succeed(t, l.Rewind(t.Context(), 1))
}

func TestRewind_KeepsProducersOfDeletedBatches(t *testing.T) {
	ctx, mem, config := t.Context(), vfs.NewMem(), Config{SegmentBytes: 1000}
	l, sent := openWAL(t, mem, config), idempotent(batch.Producer{ID: 7}, 0, 1)
	succeed(t, second(l.Append(ctx, sent, AppendOptions{})))
	for range 5 {
		succeed(t, l.Roll())
		appendDrafts(t, l, 5, "value")
		succeed(t, second(l.Checkpoint(ctx)))
	}
	succeed(t, second(l.DeleteRecords(ctx, 1)))
	succeed(t, l.Rewind(ctx, 2))
	for _, l := range []*Log{openWAL(t, mem.CrashClone(vfs.CrashOptions{}), config), l} {
		if a, err := l.Append(ctx, sent, AppendOptions{}); err != nil || !a.Duplicate {
			t.Errorf("a retry returns %+v, %v", a, err)
		}
	}
}

// The records that take the place of committed ones are not committed, also after a power loss.
func TestRewind_LowersRecordedHighWatermark(t *testing.T) {
	mem := vfs.NewMem()
	l, err := Open("d", Options{FS: mem, Replicated: true, Workers: ManualWorkers()})
	succeed(t, err)
	defer l.Abandon()
	appendDrafts(t, l, 10, "committed")
	l.AdvanceHighWatermark(10)
	succeed(t, second(l.Checkpoint(t.Context())))
	succeed(t, l.Rewind(t.Context(), 4))
	appendDrafts(t, l, 10, "not committed")

	recovered, err := Open("d", Options{FS: mem.CrashClone(vfs.CrashOptions{}), Replicated: true, ReadOnly: true})
	succeed(t, err)
	defer recovered.Abandon()
	if f := recovered.Frontiers(); f.HighWatermark != 4 || f.LogEnd != 14 {
		t.Errorf("the frontiers are %+v", f)
	}
}

// A rewind leaves entries in the index files. A checkpoint that cannot replace them must not make them count.
func TestRewind_OutdatedIndexesOnFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	l := openWAL(t, mem, Config{IndexIntervalBytes: 1})
	appendDrafts(t, l, 10, "short")
	succeed(t, second(l.Checkpoint(t.Context())))
	succeed(t, l.Rewind(t.Context(), 4))
	appendDrafts(t, l, 10, "a longer value")
	mem.SetCapacity(1)
	succeed(t, second(l.Checkpoint(t.Context())))
	report, err := Verify(t.Context(), Options{FS: mem.KillClone(), Dir: "d"}, VerifyOptions{})
	if err != nil || report.Damage > 0 {
		t.Errorf("Verify returns %+v, %v", report.Findings, err)
	}
}

// The checkpoints of a log with a journal usually leave the index files alone, but not after a truncation.
func TestTruncate_OutdatedIndexesWithJournal(t *testing.T) {
	b := newDirectBed(t, Config{IndexIntervalBytes: 1})
	b.o.Replicated = true
	b.back()
	for range 10 {
		b.append(plain(1, "short"))
	}
	b.l.maintainMu.Lock()
	_, err := b.l.checkpointIndexes(b.l.active, true)
	b.l.maintainMu.Unlock()
	succeed(t, err)
	succeed(t, b.l.Truncate(t.Context(), 4))
	for range 10 {
		b.append(plain(1, "a longer value"))
	}
	succeed(t, second(b.l.Checkpoint(t.Context())))
	filed, err := vfs.ReadFile(b.l.o.FS, b.l.active.Path(segment.KindOffsetIndex), 1<<20)
	succeed(t, err)
	h, err := b.l.active.Acquire()
	succeed(t, err)
	defer h.Release()
	if want := h.Offsets.AppendTo(nil, 0); !bytes.HasPrefix(want, filed) {
		t.Errorf("the index file has %x, want %x", filed, want)
	}
}

func TestReset_ForgetsProducersAndEpochs(t *testing.T) {
	ctx, mem := t.Context(), vfs.NewMem()
	l := openWAL(t, mem, Config{})
	succeed(t, l.BeginEpoch(9))
	succeed(t, second(l.Append(ctx, idempotent(batch.Producer{ID: 7}, 0, 3), AppendOptions{})))
	succeed(t, second(l.Checkpoint(ctx)))
	succeed(t, l.Reset(ctx, 2))
	for _, l := range []*Log{openWAL(t, mem.CrashClone(vfs.CrashOptions{}), Config{}), l} {
		if len(l.Producers()) > 0 || len(l.Epochs()) > 0 || l.Frontiers() != (Frontiers{2, 2, 2, 2, 2}) {
			t.Errorf("the log has %+v, %+v and %+v", l.Producers(), l.Epochs(), l.Frontiers())
		}
		succeed(t, l.BeginEpoch(1))
		succeed(t, l.Check(ctx))
	}
}

func TestRewindAndReset_InPlaceResultFails(t *testing.T) {
	for name, cut := range cuts {
		mem := vfs.NewMem()
		mem.SetWindows()
		l := openWAL(t, mem, Config{})
		appendDrafts(t, l, 600, strings.Repeat("a", 1000))
		f, err := l.Read(0, ReadOptions{InPlace: true})
		if err != nil || f.window == nil {
			t.Fatalf("the read is not in place: %v", err)
		}
		succeed(t, cut(l, t.Context(), 599))
		appendDrafts(t, l, 1, "b"+strings.Repeat("a", 999)) // The last byte of the result is the same again.
		wantErr(t, "View after "+name, f.View(func() error { return nil }), ErrFault)
		f.Close()
	}
}

// After an I/O error at any step, the log opens again, and the same call succeeds.
func TestRewindAndReset_FailedOperation(t *testing.T) {
	for name, cut := range cuts {
		for n, hasFailed := 0, true; hasFailed; n++ {
			mem, config, left := vfs.NewMem(), Config{SegmentBytes: 1000}, -1
			failNth := func(faultfs.Op) error {
				left--
				if left == -1 {
					return errDead
				}
				return nil
			}
			l := openWAL(t, faultfs.New(mem, faultfs.Plan{Hook: failNth}), config)
			for range 3 {
				appendDrafts(t, l, 10, "value")
				succeed(t, second(l.Checkpoint(t.Context())))
			}
			left = n
			err := cut(l, t.Context(), 5)
			hasFailed, left = left < 0, -1
			_, _ = l.Close(t.Context()) // It repeats the error that has disabled appends.
			l = openWAL(t, mem, config)
			if err != nil {
				succeed(t, cut(l, t.Context(), 5))
			}
			if end := l.Frontiers().LogEnd; end != 5 {
				t.Fatalf("%s with a failure of operation %d returns %v, and the log ends at %d", name, n, err, end)
			}
			succeed(t, l.Check(t.Context()))
		}
	}
}

// Cutting one record from either end reads and writes the same, whatever the size of the segment.
func TestRewindAndDelete_CostIndependentOfSize(t *testing.T) {
	cost := func(records int) (bytes int64) {
		count := func(op faultfs.Op) error {
			if op.Kind == faultfs.Read || op.Kind == faultfs.Write {
				bytes += op.Size
			}
			return nil
		}
		l := openWAL(t, faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: count}), Config{IndexIntervalBytes: 1})
		appendDrafts(t, l, records, "value")
		bytes = 0
		succeed(t, second(l.DeleteRecords(t.Context(), 1)))
		succeed(t, l.Rewind(t.Context(), int64(records-1)))
		withoutCheckpoint := bytes
		succeed(t, second(l.Checkpoint(t.Context())))
		bytes = withoutCheckpoint
		succeed(t, l.Rewind(t.Context(), int64(records-2)))
		return bytes
	}
	if small, large := cost(5_000), cost(50_000); large > small {
		t.Errorf("the cuts read and write %d bytes in a large segment, and %d in a small one", large, small)
	}
}

// A deletion releases its lock between choosing, recording and showing the new start.
func TestRewindAndReset_DuringDeletion(t *testing.T) {
	for _, c := range []struct {
		cut            string
		isRecorded     bool
		cutErr, delErr error
		start, end     int64
	}{
		{cut: "Rewind", delErr: ErrOffsetOutOfRange, start: 0, end: 3},
		{cut: "Rewind", isRecorded: true, cutErr: ErrOffsetOutOfRange, start: 8, end: 10},
		{cut: "Reset", delErr: ErrOffsetOutOfRange, start: 3, end: 3},
		{cut: "Reset", isRecorded: true, delErr: ErrOffsetOutOfRange, start: 3, end: 3},
	} {
		mem := vfs.NewMem()
		l := openWAL(t, mem, Config{})
		appendDrafts(t, l, 10, "value")
		cut := func() { wantErr(t, c.cut, cuts[c.cut](l, t.Context(), 3), c.cutErr) }
		steps := 0
		pass := startPass{choose: func(_ int, m *startMove) (int64, error) { return m.deleteBelow(8, false) }}
		pass.each = func(_ int, do func(int)) { // It is called to choose, and then to finish.
			steps++
			if steps == 2 && c.isRecorded {
				cut()
			}
			do(0)
			if steps == 1 && !c.isRecorded {
				cut()
			}
		}
		wantErr(t, "the deletion", pass.run(t.Context(), []*Log{l})[0].err, c.delErr)
		succeed(t, second(l.Checkpoint(t.Context())))
		for _, l := range []*Log{l, openWAL(t, mem.CrashClone(vfs.CrashOptions{}), Config{})} {
			if f := l.Frontiers(); f.LogStart != c.start || f.LogEnd != c.end {
				t.Errorf("%+v: the frontiers are %+v", c, f)
			}
		}
	}
}

// Readers, a search and deletions run while the writer appends, rewinds and resets.
func TestRewindAndReset_Concurrent(t *testing.T) {
	ctx, mem, config := t.Context(), vfs.NewMem(), Config{SegmentBytes: 2000, IndexIntervalBytes: 200}
	l, err := Open("d", Options{FS: mem, Config: config})
	succeed(t, err)
	writing, stop := context.WithCancel(ctx)
	var others sync.WaitGroup
	repeat := func(do func(Frontiers) error) {
		others.Go(func() {
			for writing.Err() == nil {
				f := l.Frontiers()
				if f.LogStart > f.LastStable || f.LastStable > f.HighWatermark || f.HighWatermark > f.LogEnd || f.LogEnd > f.LogStart+5000 {
					t.Errorf("the frontiers are %+v", f)
				}
				if err := do(f); err != nil && !errors.Is(err, ErrOffsetOutOfRange) {
					t.Error(err)
					return
				}
				runtime.Gosched()
			}
		})
	}
	repeat(func(f Frontiers) error {
		r, err := l.ReadRecord(f.HighWatermark-1, nil)
		if err == nil && strings.TrimSpace(string(r.Value)) != strconv.FormatInt(r.Offset, 10) {
			return fmt.Errorf("offset %d has %q", r.Offset, r.Value)
		}
		return err
	})
	repeat(func(Frontiers) error { return second(l.OffsetForTime(1, ReadUncommitted)) })
	repeat(func(f Frontiers) error { return second(l.DeleteRecords(ctx, max(f.HighWatermark-3, 0))) })

	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		end := l.Frontiers().LogEnd
		switch random.IntN(5) {
		case 0:
			err = l.Reset(ctx, random.Int64N(3)*10_000+random.Int64N(20))
		case 1:
			err = l.Rewind(ctx, end-random.Int64N(8))
		default:
			records := drafts(8, "")
			for i := range records {
				records[i].Value = fmt.Appendf(nil, "%-*d", random.IntN(50), end+int64(i))
			}
			_, err = l.AppendRecords(ctx, records, AppendOptions{})
		}
		if err != nil && !errors.Is(err, ErrOffsetOutOfRange) {
			t.Error(err)
			break
		}
	}
	stop()
	others.Wait()
	succeed(t, l.Check(ctx))
	want := l.Frontiers()
	succeed(t, second(l.Close(ctx)))
	if got := openWAL(t, mem, config).Frontiers(); got != want {
		t.Errorf("after a restart the frontiers are %+v, want %+v", got, want)
	}
}
