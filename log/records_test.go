package log

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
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
	if raced {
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
