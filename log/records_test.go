package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// openWAL opens a log without background work in the directory "d".
func openWAL(t *testing.T, fsys vfs.FS, c Config) *Log {
	t.Helper()
	l, err := Open("d", Options{FS: fsys, Config: c, Workers: ManualWorkers()})
	succeed(t, err)
	t.Cleanup(func() { _ = l.Abandon() })
	return l
}

// drafts returns n records with the same value and timestamp.
func drafts(n int, value string) []batch.DraftRecord {
	records := make([]batch.DraftRecord, n)
	for i := range records {
		records[i] = batch.DraftRecord{Timestamp: 1, Value: []byte(value)}
	}
	return records
}

func appendDrafts(t *testing.T, l *Log, n int, value string) {
	t.Helper()
	succeed(t, second(l.AppendRecords(t.Context(), drafts(n, value), AppendOptions{})))
}

func wantErr(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s returns %v, want %v", what, got, want)
	}
}

func TestAppendRecords_RoundTrip(t *testing.T) {
	l := openWAL(t, vfs.NewMem(), Config{})
	succeed(t, l.BeginEpoch(4))
	records := []batch.DraftRecord{
		{Timestamp: 7, Key: []byte("key"), Value: bytes.Repeat([]byte("long"), 100), Headers: []batch.RecordHeader{{Key: "h", Value: []byte("v")}}},
		{Timestamp: batch.None},
		{Timestamp: 5, Key: []byte{}, Value: []byte{}},
	}
	succeed(t, second(l.AppendRecords(t.Context(), records, AppendOptions{})))
	for _, size := range []int{0, 10, 1000} {
		var found []batch.Record
		for offset := range int64(len(records)) {
			r, err := l.ReadRecord(offset, make([]byte, size))
			succeed(t, err)
			found = append(found, r)
		}
		for i, r := range found {
			got := batch.DraftRecord{Timestamp: r.Timestamp, Key: r.Key, Value: r.Value, Headers: r.Headers.Append(nil)}
			if !reflect.DeepEqual(got, records[i]) || l.EpochFor(r.Offset) != 4 {
				t.Errorf("with a buffer of %d bytes, record %d is %+v in epoch %d", size, i, got, l.EpochFor(r.Offset))
			}
		}
	}
	succeed(t, l.Check(t.Context()))
}

func TestAppendRecords_AppendTime(t *testing.T) {
	l := openWAL(t, vfs.NewMem(), Config{Timestamps: batch.LogAppendTime})
	a, err := l.AppendRecords(t.Context(), drafts(2, "value"), AppendOptions{})
	succeed(t, err)
	if r, err := l.ReadRecord(1, nil); err != nil || r.Timestamp != a.Timestamp || a.Timestamp <= 1 {
		t.Errorf("the record has the time %d, %v; the append has %d", r.Timestamp, err, a.Timestamp)
	}
}

func TestAppendRecords_RefusesAllOrNone(t *testing.T) {
	good := batch.DraftRecord{Timestamp: time.Now().UnixMilli(), Key: []byte("key"), Value: make([]byte, 300)}
	for name, c := range map[string]struct {
		config  Config
		last    batch.DraftRecord
		options AppendOptions
		want    error
	}{
		"large record":   {config: Config{BatchBytesMax: 500}, last: batch.DraftRecord{Value: make([]byte, 500)}, want: batch.ErrTooLarge},
		"large total":    {config: Config{SegmentBytes: 500}, last: good, want: ErrBatchTooLarge},
		"no key":         {config: Config{Compact: true}, want: batch.ErrInvalidRecord},
		"earliest time":  {last: batch.DraftRecord{Timestamp: math.MinInt64}, want: batch.ErrInvalidTimestamp},
		"forgotten time": {config: Config{Delete: true, RetentionAge: time.Hour}, want: batch.ErrInvalidTimestamp},
		"other end":      {options: AppendOptions{Expect: ExpectOffset(1)}, want: ErrUnexpectedEnd},
		"reserve":        {options: AppendOptions{Reserve: ReserveAll}, want: ErrInvalidOptions},
		"durability":     {options: AppendOptions{Durability: 9}, want: ErrInvalidOptions},
	} {
		l := openWAL(t, vfs.NewMem(), c.config)
		wantErr(t, name, second(l.AppendRecords(t.Context(), []batch.DraftRecord{good, c.last}, c.options)), c.want)
		if end := l.Frontiers().LogEnd; end != 0 {
			t.Errorf("%s: the log ends at %d", name, end)
		}
	}
}

func TestAppendRecords_None(t *testing.T) {
	l := openWAL(t, vfs.NewMem(), Config{})
	appendDrafts(t, l, 2, "value")
	a, err := l.AppendRecords(t.Context(), nil, AppendOptions{Expect: ExpectOffset(2)})
	if err != nil || a.BaseOffset != 2 || a.LastOffset != 1 {
		t.Errorf("an append without records returns %+v, %v", a, err)
	}
	wantErr(t, "another expectation", second(l.AppendRecords(t.Context(), nil, AppendOptions{Expect: ExpectOffset(3)})), ErrUnexpectedEnd)
}

func TestAppendRecords_OneWriteAndOneSync(t *testing.T) {
	counts := map[faultfs.Kind]int{}
	count := func(op faultfs.Op) error { counts[op.Kind]++; return nil }
	l := openWAL(t, faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: count}), Config{})
	appendDrafts(t, l, 1, "first")
	clear(counts)
	appendDrafts(t, l, 50, "value")
	if want := (map[faultfs.Kind]int{faultfs.Write: 1, faultfs.Sync: 1}); !reflect.DeepEqual(counts, want) {
		t.Errorf("the operations are %v, want %v", counts, want)
	}
}

func TestAppendRecords_FailedWrite(t *testing.T) {
	var failure error
	failWrites := func(op faultfs.Op) error {
		if op.Kind == faultfs.Write {
			return failure
		}
		return nil
	}
	l := openWAL(t, faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: failWrites}), Config{})
	failure = errDead
	wantErr(t, "the append", second(l.AppendRecords(t.Context(), drafts(2, "value"), AppendOptions{})), ErrOutcomeUnknown)
	wantErr(t, "the next one", second(l.AppendRecords(t.Context(), drafts(2, "value"), AppendOptions{})), ErrLatched)
}

func TestRecords_NoAllocations(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector makes pools drop their items")
	}
	l, err := Open(t.TempDir(), Options{Config: Config{Durability: DurabilityOS}, Workers: ManualWorkers()})
	succeed(t, err)
	defer l.Abandon()
	records, buffer := drafts(3, "value"), make([]byte, 10)
	allocations := testing.AllocsPerRun(100, func() {
		a, err := l.AppendRecords(t.Context(), records, AppendOptions{})
		succeed(t, err)
		succeed(t, second(l.ReadRecord(a.LastOffset, buffer)))
	})
	if allocations != 0 {
		t.Errorf("an append and a read allocate %v times", allocations)
	}
}

func TestReadRecord_AnyBatch(t *testing.T) {
	b := newDirectBed(t, Config{})
	compressed := batch.Draft{BuilderOptions: batch.Plain}
	compressed.Codec = batch.CodecZstd
	for i := range 3 {
		compressed.Records = append(compressed.Records, batch.DraftRecord{Timestamp: 1, Value: fmt.Append(nil, i)})
	}
	built, err := compressed.Build(nil)
	succeed(t, err)
	b.append(built)
	marker := b.mark(batch.Producer{ID: 1}, true).BaseOffset

	if r, err := b.l.ReadRecord(1, nil); err != nil || string(r.Value) != "1" {
		t.Errorf("the middle of a batch is %q, %v", r.Value, err)
	}
	wantErr(t, "a marker", second(b.l.ReadRecord(marker, nil)), ErrNoRecord)
	for _, offset := range []int64{-1, marker + 1, marker + 2} {
		wantErr(t, fmt.Sprint("offset ", offset), second(b.l.ReadRecord(offset, nil)), ErrOffsetOutOfRange)
	}
}

// A batch without a leader epoch contradicts no other, wherever it is.
func TestAppendReplica_WithoutEpochAfterAppend(t *testing.T) {
	mem := vfs.NewMem()
	l := openWAL(t, mem, Config{})
	for epoch := range int32(2) {
		succeed(t, l.BeginEpoch(epoch))
		appendDrafts(t, l, 1, "with an epoch")
		copied := plain(1, "without")
		copied.Stamp(l.Frontiers().LogEnd, batch.None)
		succeed(t, second(l.AppendReplica(t.Context(), copied, ReplicaOptions{})))
	}
	succeed(t, l.Check(t.Context()))
	crashed := mem.CrashClone(vfs.CrashOptions{})
	succeed(t, second(l.Close(t.Context())))
	for _, fsys := range []*vfs.Mem{mem, crashed} {
		o := Options{FS: fsys, Dir: "d"}
		if report, err := Verify(t.Context(), o, VerifyOptions{}); err != nil || report.Damage > 0 {
			t.Errorf("Verify returns %+v, %v", report.Findings, err)
		}
		if plan, err := PlanRepair(t.Context(), o, RepairOptions{}); err != nil || plan.Needed() {
			t.Errorf("PlanRepair returns %+v, %v", plan, err)
		}
		succeed(t, openWAL(t, fsys, Config{}).Check(t.Context()))
	}
}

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

// walModel is a naive write-ahead log.
type walModel struct {
	start, durable, end int64
	committed           int64                       // the high watermark
	records             map[int64]batch.DraftRecord // by offset; it may have entries outside the log
}

// walOutcome is one of the states that a crash may leave: the log has a start, and ends within a range.
type walOutcome struct {
	start, endMin, endMax int64
	committedMax          int64
	records               map[int64]batch.DraftRecord
}

func (m walModel) outcome() walOutcome {
	return walOutcome{start: m.start, endMin: m.durable, endMax: m.end, committedMax: m.committed, records: m.records}
}

// walHistory runs random calls on a log and on the model. It cuts the power during and after each of them.
type walHistory struct {
	*testing.T
	random  *rand.Rand
	options Options
	mem     *vfs.Mem
	log     *Log
	model   walModel
	crashes []left // what the crashes during the current call have left

	// fillsDisk makes another program take all free space before some calls and recoveries. Producer snapshots may
	// then be missing, which is reported although the log has no producers.
	fillsDisk bool
}

// TestWriteAheadLog_PowerLoss checks the promises of AppendRecords, Rewind, DeleteRecords and Reset after crashes.
func TestWriteAheadLog_PowerLoss(t *testing.T) {
	sample.Slow(t)
	for seed := range uint64(sample.Size(120, 24)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := &walHistory{T: t, random: rand.New(rand.NewPCG(seed, 75)), mem: vfs.NewMem()}
			h.fillsDisk = seed%5 >= 3
			h.options.Replicated = seed%4 == 3
			h.options.Config = Config{
				Durability:         []Durability{DurabilityFsync, DurabilityOS}[seed/4%2],
				SegmentBytes:       []int64{3 << 10, 8 << 10, 1 << 20}[seed%3],
				IndexIntervalBytes: 256,
			}
			h.model.records = map[int64]batch.DraftRecord{}
			h.open()
			for range 40 {
				h.step()
			}
			succeed(t, second(h.log.Close(t.Context())))
		})
	}
}

func (h *walHistory) open() {
	o := h.options
	o.Workers = ManualWorkers()
	o.FS = faultfs.New(h.mem, faultfs.Plan{Hook: func(faultfs.Op) error {
		if h.random.IntN(12) == 0 {
			all := leaves(h.mem, h.random, 2)
			h.crashes = append(h.crashes, all[h.random.IntN(len(all))])
		}
		return nil
	}})
	var err error
	h.log, err = Open("wal", o)
	succeed(h.T, err)
}

// step makes one call, and recovers from the crashes during it and after it.
func (h *walHistory) step() {
	h.crashes = nil
	before := h.model.outcome()
	h.model.records = maps.Clone(h.model.records)
	h.mayFill(h.mem)
	name, between := h.call(before)
	h.mem.SetCapacity(0)
	during := h.crashes
	after := h.model.outcome()
	h.Logf("%s: %d to %d", name, h.model.start, h.model.end)
	if got := h.log.Frontiers(); got.LogStart != h.model.start || got.LogEnd != h.model.end || got.HighWatermark != h.model.committed {
		h.Fatalf("the frontiers are %+v, and %d is committed", got, h.model.committed)
	}
	h.compare(h.log, h.model.records)
	for _, crashed := range during {
		h.recover(crashed.mem, before, between, after)
	}
	crashed := h.mem.CrashClone(vfs.CrashOptions{Rand: h.random, KeepUnsynced: float64(h.random.IntN(3)) / 2, Tear: true})
	h.recover(crashed.KillClone(), after)
	if h.random.IntN(10) == 0 {
		succeed(h.T, h.log.Abandon())
		h.mem = crashed
		h.open()
		f := h.log.Frontiers()
		h.model.durable, h.model.end, h.model.committed = f.LogEnd, f.LogEnd, f.HighWatermark
	}
}

func (h *walHistory) mayFill(mem *vfs.Mem) {
	mem.SetCapacity(0)
	if h.fillsDisk && h.random.IntN(2) == 0 {
		mem.SetCapacity(mem.Used())
	}
}

// call makes a random call. It returns the states that a crash may leave besides those before and after the call.
func (h *walHistory) call(before walOutcome) (name string, between walOutcome) {
	ctx, m := h.Context(), &h.model
	between = before
	switch h.random.IntN(12) {
	case 0, 1:
		offset := max(m.start, m.end-h.random.Int64N(1<<h.random.IntN(7)))
		err := h.log.Rewind(ctx, offset)
		if h.fillsDisk && isTemporary(err) {
			return "refused rewind", between
		}
		succeed(h.T, err)
		m.end, m.durable, m.committed = offset, min(m.durable, offset), min(m.committed, offset)
		between.endMin = m.durable
		return "rewind", between
	case 2:
		offset := h.random.Int64N(2*m.end + 10)
		succeed(h.T, h.log.Reset(ctx, offset))
		m.start, m.durable, m.end, m.committed = offset, offset, offset, offset
		between.endMin = before.start
		return "reset", between
	case 3, 4:
		offset := min(m.committed, m.start+h.random.Int64N(1<<h.random.IntN(7)))
		succeed(h.T, second(h.log.DeleteRecords(ctx, offset)))
		m.start, m.durable = offset, max(m.durable, offset)
		return "delete", between
	case 5:
		if _, err := h.log.Checkpoint(ctx); !h.fillsDisk || !isTemporary(err) {
			succeed(h.T, err)
			m.durable = m.end
		}
		succeed(h.T, second(h.log.Retain(ctx)))
		return "checkpoint", between
	case 6:
		succeed(h.T, second(h.log.Close(ctx)))
		h.open()
		m.durable = m.end
		return "reopen", between
	}
	h.mem.SetCapacity(0)
	h.append()
	between.endMax, between.records = m.end, m.records
	return "append", between
}

func (h *walHistory) append() {
	m := &h.model
	records := make([]batch.DraftRecord, 1+h.random.IntN(12))
	for i := range records {
		value := fmt.Appendf(nil, "%-*d", h.random.IntN(150), h.random.Uint32())
		records[i] = batch.DraftRecord{Timestamp: 1 + m.end + h.random.Int64N(50), Value: value}
		m.records[m.end] = records[i]
		m.end++
	}
	a, err := h.log.AppendRecords(h.Context(), records, AppendOptions{})
	if err != nil || a.BaseOffset != m.end-int64(len(records)) || a.LastOffset != m.end-1 {
		h.Fatalf("an append of %d records up to %d returns %+v, %v", len(records), m.end, a, err)
	}
	if h.options.Config.Durability == DurabilityFsync {
		m.durable = m.end
	}
	if !h.options.Replicated {
		m.committed = m.end
	} else if h.random.IntN(2) == 0 {
		m.committed = max(m.committed, m.end-h.random.Int64N(5))
		h.log.AdvanceHighWatermark(m.committed)
	}
	h.log.o.Workers.Run()
}

// recover opens a crashed log, checks that it is in one of the allowed states, and uses it further.
func (h *walHistory) recover(mem *vfs.Mem, allowed ...walOutcome) {
	h.Helper()
	o := h.options
	o.FS, o.Workers = mem, ManualWorkers()
	o.Events = func(e Event) {
		if e.Kind == EventPointBeyondEnd || (e.Kind == EventProducerStateLost && !h.fillsDisk) {
			h.Errorf("recovery reports %v", e)
		}
	}
	h.verify(mem)
	h.mayFill(mem)
	l, err := Open("wal", o)
	mem.SetCapacity(0)
	if errors.Is(err, ErrNoSpace) && strings.Contains(err.Error(), "whole batches follow") {
		l, err = Open("wal", o)
	}
	succeed(h.T, err)
	f := l.Frontiers()
	var records map[int64]batch.DraftRecord
	for _, a := range allowed {
		isTooCommitted := o.Replicated && f.HighWatermark > a.committedMax
		if f.LogStart == a.start && a.endMin <= f.LogEnd && f.LogEnd <= a.endMax && !isTooCommitted {
			records = a.records
		}
	}
	if records == nil {
		h.Fatalf("after a crash the frontiers are %+v", f)
	}
	succeed(h.T, second(l.AppendRecords(h.Context(), []batch.DraftRecord{{Timestamp: 1, Value: []byte("next")}}, AppendOptions{})))
	records = maps.Clone(records)
	records[f.LogEnd] = batch.DraftRecord{Timestamp: 1, Value: []byte("next")}
	l.AdvanceHighWatermark(f.LogEnd + 1)
	h.compare(l, records)
	succeed(h.T, second(l.Close(h.Context())))
	h.verify(mem)
}

func (h *walHistory) verify(mem *vfs.Mem) {
	h.Helper()
	report, err := Verify(h.Context(), Options{FS: mem, Dir: "wal"}, VerifyOptions{})
	succeed(h.T, err)
	for _, f := range report.Findings {
		if f.Severity == storage.SeverityDamage && (f.Kind != storage.FindingSnapshot || !h.fillsDisk) {
			h.Fatalf("Verify finds %+v", f)
		}
	}
}

// compare reads the visible records by their offsets, and searches for the one with the greatest timestamp.
func (h *walHistory) compare(l *Log, records map[int64]batch.DraftRecord) {
	h.Helper()
	f := l.Frontiers()
	newest := TimeOffset{Timestamp: -1, Offset: -1}
	for offset := f.LogStart; offset < f.HighWatermark; offset++ {
		got, err := l.ReadRecord(offset, nil)
		want := records[offset]
		if err != nil || got.Offset != offset || got.Timestamp != want.Timestamp || !bytes.Equal(got.Value, want.Value) {
			h.Fatalf("offset %d has %q, %v; want %q", offset, got.Value, err, want.Value)
		}
		if want.Timestamp > newest.Timestamp {
			newest = TimeOffset{Timestamp: want.Timestamp, Offset: offset}
		}
	}
	if got, err := l.OffsetForTime(max(newest.Timestamp, 0), ReadUncommitted); err != nil || got != newest {
		h.Fatalf("the search by time returns %+v, %v; want %+v", got, err, newest)
	}
}

func TestOpen_SmallDiskHasSeveralSegments(t *testing.T) {
	ctx, mem := t.Context(), vfs.NewMem()
	mem.SetCapacity(8 << 20)
	l, value := openWAL(t, mem, Config{}), strings.Repeat("a", 100_000)
	appendDrafts(t, l, 20, value) // An append may be larger than the share of a segment.
	var err error
	for err == nil {
		_, err = l.AppendRecords(ctx, drafts(1, value), AppendOptions{})
		l.o.Workers.Run()
	}
	wantErr(t, "the last append", err, ErrNoSpace)
	succeed(t, second(l.DeleteRecords(ctx, l.Frontiers().LogEnd-5)))
	appendDrafts(t, l, 5, value)
}

func TestRewind_FullDiskThatCopiesOnWrite(t *testing.T) {
	mem := vfs.NewMem()
	mem.SetCopyOnWrite(true)
	l := openWAL(t, mem, Config{})
	for epoch := range int32(2) {
		succeed(t, l.BeginEpoch(epoch))
		appendDrafts(t, l, 5, strings.Repeat("a", 3000))
	}
	for _, offset := range []int64{9, 5} { // The second one removes a leader epoch.
		mem.SetCapacity(mem.Used())
		succeed(t, l.Rewind(t.Context(), offset))
	}
	mem.SetCapacity(0)
	appendDrafts(t, l, 1, "next")
	succeed(t, l.Check(t.Context()))
}

func TestRewind_NothingOnFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	l := openWAL(t, mem, Config{})
	appendDrafts(t, l, 5, "value")
	mem.SetCapacity(mem.Used())
	succeed(t, l.Rewind(t.Context(), 5))
}

func TestRewindAndReset_EndedContext(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, cut := range cuts {
		l := openWAL(t, vfs.NewMem(), Config{})
		appendDrafts(t, l, 5, "value")
		before := l.Frontiers()
		wantErr(t, name, cut(l, ended, 2), context.Canceled)
		if now := l.Frontiers(); now != before {
			t.Errorf("after %s the frontiers are %+v", name, now)
		}
	}
}

func TestRewindAndReset_ForgetRemovedDamage(t *testing.T) {
	for name, cut := range cuts {
		l := openWAL(t, vfs.NewMem(), Config{})
		appendDrafts(t, l, 10, "value")
		for _, offset := range []int64{7, 3} {
			wantErr(t, "the read", l.readFailed(offset, &CorruptionError{Offset: offset}), ErrCorrupt)
		}
		succeed(t, l.Rewind(t.Context(), 5))
		wantErr(t, "Metrics with damage below the cut", l.Metrics().Damage, ErrCorrupt)
		succeed(t, cut(l, t.Context(), 3))
		wantErr(t, "Metrics after "+name, l.Metrics().Damage, nil)
	}
}

// These are the steps of a Rewind and a Reset that Close has overtaken after their first check.
func TestRewindAndReset_OvertakenByClose(t *testing.T) {
	ctx := t.Context()
	l, err := Open(t.TempDir(), Options{})
	succeed(t, err)
	succeed(t, second(l.Close(ctx)))
	for _, err := range []error{second(l.beginTruncation(ctx, &truncation{isRewind: true})), l.reset(ctx, 0)} {
		if err != ErrClosed {
			t.Errorf("the step returns %v, want %v", err, ErrClosed)
		}
	}
}

func TestRewind_BesideReadOnlyLog(t *testing.T) {
	mem := vfs.NewMem()
	l := openWAL(t, mem, Config{})
	appendDrafts(t, l, 100, strings.Repeat("a", 200))
	reader, err := Open("d", Options{FS: mem, ReadOnly: true})
	succeed(t, err)
	defer reader.Abandon()
	succeed(t, l.Rewind(t.Context(), 50))
	wantErr(t, "a read of a removed record", second(reader.ReadRecord(70, nil)), fs.ErrNotExist)
}
