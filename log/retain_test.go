package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// bases returns the base offsets of the segments.
func bases(l *Log) (all []int64) {
	for s := range l.Segments() {
		all = append(all, s.Base)
	}
	return all
}

// fixed returns a log with segments of two batches with one record each, at the given times
// (ms). A batch has four hundred bytes.
func fixed(t *testing.T, c Config, times ...int64) *bed {
	one := at400(0)
	c.SegmentBytes = int64(2 * len(one))
	b := newBed(t, c)
	for _, ms := range times {
		b.append(at400(ms))
	}
	return b
}

func at400(ms int64) batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(ms, []byte("k"), []byte(strings.Repeat("v", 400-71)))
	b, err := w.Finish()
	if err != nil {
		panic(err)
	}
	return b
}

// TestRetain checks the rules of Kafka: segments below the log start are removed, then by size
// (what is left is never below the limit), then by age (strictly older). Each rule removes the
// oldest segments up to the first that does not qualify.
func TestRetain(t *testing.T) {
	one := int64(len(at400(epoch2023)))
	now := int64(epoch2023 + 1_000_000)
	ago := func(ages ...int64) (times []int64) {
		for _, a := range ages {
			times = append(times, now-a)
		}
		return times
	}
	same := func(n int) []int64 { return ago(make([]int64, n)...) }
	for _, c := range []struct {
		name   string
		config Config
		times  []int64
		start  int64 // log start after an earlier DeleteRecords
		want   []int64
	}{
		{"no policy", Config{RetentionBytes: 1, RetentionAge: 1}, ago(9000, 9000, 9000, 9000, 0), 0, []int64{0, 2, 4}},
		{"size, exactly", Config{Delete: true, RetentionBytes: 4 * one}, same(8), 0, []int64{4, 6}},
		{"size, one byte more stays", Config{Delete: true, RetentionBytes: 4*one + 1}, same(8), 0, []int64{2, 4, 6}},
		{"size, one byte less", Config{Delete: true, RetentionBytes: 4*one - 1}, same(8), 0, []int64{4, 6}},
		{"size, all", Config{Delete: true, RetentionBytes: 1}, same(8), 0, []int64{6}},
		{"age", Config{Delete: true, RetentionAge: time.Second}, ago(5000, 1001, 1002, 1001, 900, 0, 0), 0, []int64{4, 6}},
		{"age, the limit itself stays", Config{Delete: true, RetentionAge: time.Second}, ago(5000, 1001, 1000, 5000, 0), 0, []int64{2, 4}},
		{"age, a young one holds up older ones", Config{Delete: true, RetentionAge: time.Second}, ago(5000, 0, 5000, 5000, 0), 0, []int64{0, 2, 4}},
		{"age, all: the log rolls", Config{Delete: true, RetentionAge: time.Second}, ago(5000, 5000, 5000), 0, []int64{3}},
		{"both", Config{Delete: true, RetentionAge: time.Second, RetentionBytes: 6 * one}, ago(0, 0, 5000, 5000, 0, 0, 0, 0), 0, []int64{4, 6}},
		{"below the log start, compacted too", Config{Compact: true}, same(7), 5, []int64{4, 6}},
	} {
		b := fixed(t, c.config, c.times...)
		b.now = time.UnixMilli(now)
		if c.start > 0 {
			b.l.front.SetStart(c.start)
		}
		before := len(bases(b.l))
		n, err := b.l.Retain(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		rolled := 0
		if c.want[len(c.want)-1] > int64(len(c.times)-1) {
			rolled = 1
		}
		if got := bases(b.l); !slices.Equal(got, c.want) || n != before+rolled-len(c.want) {
			t.Errorf("%s: segments %v, %d removed, want %v", c.name, got, n, c.want)
		}
		if f := b.l.Frontiers(); f.LogStart != max(c.want[0], c.start) || f.LogEnd != int64(len(c.times)) || f.LastStable < f.LogStart {
			t.Errorf("%s: %+v", c.name, f)
		}
		if n, err := b.l.Retain(t.Context()); n != 0 || err != nil {
			t.Errorf("%s: a second sweep removes %d, %v", c.name, n, err)
		}
		b.reopen()
		if got := bases(b.l); !slices.Equal(got, c.want) {
			t.Errorf("%s: segments %v after reopening", c.name, got)
		}
	}
}

// TestRetain_FutureTimestamp: a timestamp in the future does not show when its segment was
// written, so the time of the file counts. If appends go straight into the file, that is the
// time of the last append. Later segments can be removed too.
func TestRetain_FutureTimestamp(t *testing.T) {
	const second, year = 1000, 365 * 24 * 3600 * 1000
	for _, future := range []int64{epoch2023 + 10*year, epoch2023 * 1_000_000, epoch2023 + 61*second} {
		b := newDirectBed(t, Config{SegmentBytes: int64(2 * len(at400(0))), Delete: true, RetentionAge: time.Minute})
		mem := b.fs.(*vfs.Mem)
		mem.SetClock(func() time.Time { return b.now })
		for _, ms := range []int64{epoch2023, future, epoch2023, epoch2023} {
			b.append(at400(ms))
		}
		for _, after := range []struct {
			seconds int64
			start   int64
		}{{0, 0}, {60, 0}, {61, 4}} {
			b.now = time.UnixMilli(epoch2023 + after.seconds*second)
			if after.start > 0 && future <= b.now.UnixMilli() {
				after.start = 0 // the time has passed, so it is used
			}
			if _, err := b.l.Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
			if f := b.l.Frontiers(); f.LogStart != after.start {
				t.Errorf("timestamp %d, %d s after it was written: log start %d, want %d", future, after.seconds, f.LogStart, after.start)
			}
		}
	}
}

// TestRetain_StopsAtHighWatermark checks that retention removes nothing that a truncation can
// remove.
func TestRetain_StopsAtHighWatermark(t *testing.T) {
	m := newMachine(t, Config{SegmentBytes: 1400, Delete: true, RetentionBytes: 1})
	m.o.Replicated = true
	m.ok(m.close())
	m.ok(m.open())
	early := m.data(99, 2, false) // a producer that is known only from the start of the log
	early.Stamp(0, 0)
	_, err := m.l.AppendReplica(t.Context(), early, ReplicaOptions{})
	m.ok(err)
	m.batches = append(m.batches, early)
	m.ok(m.replicate(40))
	high := m.batches[17].NextOffset()
	m.l.AdvanceHighWatermark(high)
	_, err = m.l.Retain(t.Context())
	m.ok(err)
	segments := bases(m.l)
	if segments[0] == 0 || segments[0] > high || segments[1] <= high {
		t.Errorf("segments %v with a high watermark of %d", segments, high)
	}
	m.start = [2]int64{segments[0], segments[0]}
	m.compare()
	// The producer state at the high watermark is kept, though the start of the log and older
	// snapshots are removed.
	for range 10 {
		m.ok(m.replicate(6))
	}
	if names := m.names(".snapshot"); len(names) > 4 {
		t.Errorf("snapshots %v", names)
	}
	m.ok(m.truncate(18))
	m.compare()
	m.ok(m.replicate(3))
	m.compare()
}

// TestDeleteRecords_HeadOfOngoingTransaction checks that the last stable offset is the log
// start then, and that the transaction can still be committed or aborted.
func TestDeleteRecords_HeadOfOngoingTransaction(t *testing.T) {
	for _, commit := range []bool{true, false} {
		b := newBed(t, Config{SegmentBytes: 500, Delete: true, RetentionBytes: 600})
		p := batch.Producer{ID: 5}
		b.append(transactional(p, 0, 3))
		for range 20 {
			b.append(plain(2, "value"))
		}
		if f := b.l.Frontiers(); f.LastStable != 0 {
			t.Fatalf("%+v", f)
		}
		if _, err := b.l.DeleteRecords(t.Context(), 30); err != nil {
			t.Fatal(err)
		}
		f := b.l.Frontiers()
		if f.LogStart == 0 || f.LastStable != f.LogStart {
			t.Errorf("%+v: want the last stable offset at the log start", f)
		}
		b.reopen()
		if again := b.l.Frontiers(); again != f {
			t.Errorf("%+v, after reopening %+v", f, again)
		}
		b.mark(p, commit)
		if f := b.l.Frontiers(); f.LastStable != f.LogEnd {
			t.Errorf("after the end: %+v", f)
		}
		b.append(transactional(p, 3, 1))
		b.mark(p, commit)
	}
}

// TestRetain_RecordAppendedDuringRoll checks that retention keeps a record that is appended
// between its decision and the roll.
func TestRetain_RecordAppendedDuringRoll(t *testing.T) {
	m := newMachine(t, Config{Delete: true, RetentionAge: time.Hour})
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(m.now.Add(-2*time.Hour).UnixMilli(), nil, []byte("old"))
	old, err := w.Finish()
	m.ok(err)
	_, err = m.l.Append(t.Context(), old, AppendOptions{})
	m.ok(err)
	calls := 0
	m.l.o.Now = func() time.Time { // called for the decision, and then for the roll
		if calls++; calls == 2 {
			_, err := m.l.Append(t.Context(), at(m.now.UnixMilli()), AppendOptions{NoWait: true})
			m.ok(err)
		}
		return m.now
	}
	_, err = m.l.Retain(t.Context())
	m.ok(err)
	if f := m.l.Frontiers(); calls < 3 || f.LogStart > 1 || f.LogEnd != 2 {
		t.Errorf("%+v: the record at 1 is gone", f)
	}
}

// TestDeleteRecords deletes up to offsets inside a batch, an ongoing and an aborted
// transaction, and checks which offsets are refused.
func TestDeleteRecords(t *testing.T) {
	b := newBed(t, Config{SegmentBytes: 600})
	p, q := batch.Producer{ID: 1}, batch.Producer{ID: 2}
	b.append(plain(4, "a"))          // 0–3
	b.append(transactional(p, 0, 5)) // 4–8
	b.append(transactional(q, 0, 5)) // 9–13
	b.mark(p, false)                 // 14
	b.append(plain(4, "b"))          // 15–18
	b.append(idempotent(p, 5, 3))    // 19–21
	for _, bad := range []int64{23, 1 << 40, -2} {
		e := (*OffsetError)(nil)
		if _, err := b.l.DeleteRecords(t.Context(), bad); !errors.As(err, &e) || !errors.Is(err, ErrOffsetOutOfRange) {
			t.Errorf("delete up to %d: %v", bad, err)
		}
	}
	for _, c := range []struct {
		offset, want, stable int64
		aborted              int
	}{{2, 2, 9, 1}, {1, 2, 9, 1}, {6, 6, 9, 1}, {11, 11, 11, 1}, {14, 14, 14, 1}, {15, 15, 15, 0}, {20, 20, 20, 0}} {
		start, err := b.l.DeleteRecords(t.Context(), c.offset)
		if err != nil || start != c.want {
			t.Errorf("delete up to %d: %d, %v, want %d", c.offset, start, err, c.want)
		}
		for range 2 {
			f := b.l.Frontiers()
			aborted, err := b.l.Aborted(f.LogStart, f.LogEnd)
			if f.LogStart != c.want || f.LastStable != c.stable || err != nil || len(aborted) != c.aborted {
				t.Errorf("deleted up to %d: %+v, aborted %+v, %v", c.offset, f, aborted, err)
			}
			if c.aborted == 1 && aborted[0].First != 4 {
				t.Errorf("aborted %+v: it began at 4", aborted)
			}
			if got := b.read(c.want, ReadOptions{}); len(got) == 0 || got[0] > c.want {
				t.Errorf("deleted up to %d: read %v", c.want, got)
			}
			if _, err := b.l.Read(c.want-1, ReadOptions{}); !errors.Is(err, ErrOffsetOutOfRange) {
				t.Errorf("read before the log start: %v", err)
			}
			b.reopen()
		}
	}
	// All data of both producers is below the log start. They continue.
	if start, err := b.l.DeleteRecords(t.Context(), -1); err != nil || start != 22 {
		t.Errorf("delete all: %d, %v", start, err)
	}
	b.reopen()
	b.append(idempotent(p, 8, 1))
	b.append(transactional(q, 5, 1))
	b.mark(q, true)
	if f := b.l.Frontiers(); f.LastStable != f.LogEnd || f.LogEnd != 25 {
		t.Errorf("%+v", f)
	}
	c := b.l.Config()
	c.Compact, c.Delete = true, false
	b.l.SetConfig(c)
	if _, err := b.l.DeleteRecords(t.Context(), 24); !errors.Is(err, ErrNotDeletable) {
		t.Errorf("delete from a compacted topic: %v", err)
	}
}

// recorder implements Checkpoints. It can fail, and calls a function first.
type recorder struct {
	err  error
	last Points
	each func(Points)
}

func (r *recorder) Record(_ context.Context, _ topic.Partition, p Points) error {
	if r.err != nil {
		return r.err
	}
	if r.last = p; r.each != nil {
		r.each(p)
	}
	return nil
}

// TestDeleteRecords_RecordsStartFirst checks that no reader and no file sees the new log start
// before it is recorded. If it cannot be recorded, nothing is deleted, and the error is
// returned again on the next try.
func TestDeleteRecords_RecordsStartFirst(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(40))
	m.ok(m.checkpoint())
	r := &recorder{err: errors.New("no catalog")}
	m.l.o.host.Checkpoints = r
	before, segments := m.l.Frontiers(), bases(m.l)
	for range 2 {
		if _, err := m.l.DeleteRecords(t.Context(), m.end()); !errors.Is(err, r.err) {
			t.Errorf("deleted with %v", err)
		}
		if f := m.l.Frontiers(); f != before || !slices.Equal(bases(m.l), segments) {
			t.Errorf("%+v with segments %v", f, bases(m.l))
		}
	}
	m.compare()
	r.err = nil
	r.each = func(p Points) {
		if p.LogStart == m.end() && len(m.names(".log")) != len(segments) {
			t.Error("segments went before the log start was recorded")
		}
	}
	m.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		names := m.names(".snapshot")
		if strings.HasSuffix(op.To, ".log.deleted") && names[len(names)-1] < fmt.Sprintf("%020d", segments[len(segments)-1]) {
			t.Errorf("segments go with the snapshots %v", names)
		}
		return nil
	}})
	_, err := m.l.DeleteRecords(t.Context(), m.end())
	m.ok(err)
	if r.last.LogStart != m.end() {
		t.Errorf("recorded %+v", r.last)
	}
}

// TestDeleteRecords_PinnedSegment checks that a reader with a pinned segment can read it after
// the deletion, and that a new segment with the same name is not deleted.
func TestDeleteRecords_PinnedSegment(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(40))
	m.ok(m.maintain())
	regions, err := pin(m.l.view.Load().segments, 0)
	m.ok(err)
	whole := m.names(".log")
	content := m.read(whole[0])
	m.ok(m.deleteRecords(m.end()))
	got := make([]byte, len(content))
	if _, err := regions[0].ReadAt(got, 0); err != nil || string(got) != string(content) {
		t.Errorf("a deleted segment that is held reads %v", err)
	}
	for _, r := range regions {
		m.ok(r.Release())
	}
	if left := m.names(".deleted"); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
	count := m.fs.Count(faultfs.Rename)
	m.ok(m.deleteRecords(m.end()))
	if m.fs.Count(faultfs.Rename) != count {
		t.Error("the same deletion again writes")
	}
}

func TestRetain_BeginsNothingAfterContextEnds(t *testing.T) {
	b := newBed(t, Config{Delete: true, RetentionAge: time.Second})
	b.append(timed(1, 1))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.l.Retain(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Retain returns %v", err)
	}
	if segments := slices.Collect(b.l.Segments()); len(segments) != 1 || b.l.Frontiers().LogStart != 0 {
		t.Errorf("the log has changed to %+v", segments)
	}
	if removed, err := b.l.Retain(t.Context()); removed != 1 || err != nil {
		t.Errorf("the next call returns %d, %v", removed, err)
	}
}

// A log with the default segment size of 1 GiB serves as a queue on a small disk.
func TestDeleteRecords_SpaceFollowsRecords(t *testing.T) {
	for _, kept := range []int64{0, 1, 10} {
		mem := vfs.NewMem()
		mem.SetCapacity(4 << 20)
		l := openWAL(t, mem, Config{})
		for range 200 {
			appendDrafts(t, l, 1, strings.Repeat("a", 50<<10))
			succeed(t, second(l.DeleteRecords(t.Context(), max(l.Frontiers().LogEnd-kept, 0))))
			l.o.Workers.Run()
		}
	}
}

func TestRetain_FreesSmallDeletedSegment(t *testing.T) {
	l := openWAL(t, vfs.NewMem(), Config{})
	appendDrafts(t, l, 3, "value")
	succeed(t, second(l.DeleteRecords(t.Context(), 3)))
	succeed(t, second(l.Retain(t.Context())))
	for s := range l.Segments() {
		if s.Bytes > 0 {
			t.Errorf("the log still has %+v", s)
		}
	}
}

// fillUp appends until the disk is full.
func fillUp(t *testing.T, l *Log) {
	t.Helper()
	for {
		_, err := l.AppendRecords(t.Context(), drafts(4, strings.Repeat("a", 1000)), AppendOptions{})
		if errors.Is(err, ErrNoSpace) {
			return
		}
		succeed(t, err)
	}
}

// Another program takes every free block before each step. The log still opens, reads and deletes.
func TestFullDisk_OpensReadsAndDeletes(t *testing.T) {
	sample.Slow(t)
	const capacity = 1 << 20
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			ctx, random, mem := t.Context(), rand.New(rand.NewPCG(seed, 0)), vfs.NewMem()
			config := Config{SegmentBytes: []int64{0, 200 << 10}[seed%2], Durability: []Durability{DurabilityFsync, DurabilityOS}[seed/2%2]}
			mem.SetCapacity(capacity)
			l := openWAL(t, mem, config)
			if random.IntN(2) == 0 {
				appendDrafts(t, l, 1, "value")
				succeed(t, second(l.Checkpoint(ctx)))
			}
			fillUp(t, l)
			succeed(t, l.Sync(ctx))
			for range 6 {
				mem.SetCapacity(mem.Used())
				want := l.Frontiers()
				step := random.IntN(4)
				t.Log("step", step)
				switch step {
				case 0:
					want.LogStart += random.Int64N(1 + (want.LogEnd-want.LogStart)/2)
					succeed(t, second(l.DeleteRecords(ctx, want.LogStart)))
				case 1:
					if err := l.Rewind(ctx, want.LogEnd-2); !isTemporary(err) {
						succeed(t, err)
						want.LogEnd -= 2
					}
				case 2:
					succeed(t, second(l.Close(ctx)))
					mem.SetCapacity(mem.Used())
					l = openWAL(t, mem, config)
				case 3:
					mem = mem.CrashClone(vfs.CrashOptions{})
					mem.SetCapacity(mem.Used())
					l = openWAL(t, mem, config)
				}
				if got := l.Frontiers(); got.LogStart != want.LogStart || got.LogEnd != want.LogEnd {
					t.Fatalf("the frontiers are %+v, want %+v", got, want)
				}
				succeed(t, second(l.ReadRecord(want.LogStart, nil)))
			}
			mem.SetCapacity(mem.Used())
			if random.IntN(2) == 0 {
				succeed(t, l.Reset(ctx, 7))
			} else {
				succeed(t, second(l.DeleteRecords(ctx, -1)))
				succeed(t, second(l.Retain(ctx)))
			}
			if used := mem.Used(); used > 64<<10 {
				t.Errorf("a log without records takes %d bytes", used)
			}
			succeed(t, second(l.AppendRecords(ctx, drafts(1, "value"), AppendOptions{})))
			succeed(t, l.Check(ctx))
		})
	}
}

// TestRetain_OngoingTransaction checks that retention keeps the records of an ongoing
// transaction, whatever their age and size, so that it is complete when it is committed.
func TestRetain_OngoingTransaction(t *testing.T) {
	for name, c := range map[string]Config{
		"age":  {SegmentBytes: 400, Delete: true, RetentionAge: time.Second},
		"size": {SegmentBytes: 400, Delete: true, RetentionBytes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, c)
			p := batch.Producer{ID: 1}
			old := func(o batch.BuilderOptions) batch.Batch {
				var w batch.Builder
				w.Reset(nil, o)
				w.Add(0, nil, make([]byte, 200)) // with timestamps of 1970
				v, err := w.Finish()
				if err != nil {
					t.Fatal(err)
				}
				return v
			}
			o := batch.Plain
			o.Producer, o.Transactional = p, true
			for range 4 {
				b.append(old(batch.Plain)) // 0–3
			}
			for i := range int32(4) {
				o.BaseSequence = i
				b.append(old(o)) // 4–7
			}
			if _, err := b.l.Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
			if f := b.l.Frontiers(); f.LogStart == 0 || f.LogStart > 4 {
				t.Errorf("log start %d while a transaction is open since 4", f.LogStart)
			}
			b.mark(p, true)
			if got := b.read(4, ReadOptions{Isolation: ReadCommitted}); !slices.Equal(got, []int64{4, 5, 6, 7, 8}) {
				t.Errorf("after the commit: batches at %v", got)
			}
			if _, err := b.l.Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
			if f := b.l.Frontiers(); f.LogStart <= 4 {
				t.Errorf("log start %d after the commit", f.LogStart)
			}
		})
	}
}

// TestDeleteRecords_OngoingTransaction checks that records of an ongoing transaction can be
// deleted up to the high watermark, as in Kafka, and that an event reports it.
func TestDeleteRecords_OngoingTransaction(t *testing.T) {
	b := newDirectBed(t, Config{})                       // it collects events
	b.append(plain(2, "a"))                              // 0, 1
	b.append(transactional(batch.Producer{ID: 1}, 0, 2)) // 2, 3
	b.append(transactional(batch.Producer{ID: 2}, 0, 2)) // 4, 5
	for _, offset := range []int64{2, 5} {
		if _, err := b.l.DeleteRecords(t.Context(), offset); err != nil {
			t.Fatal(err)
		}
	}
	cut := slices.DeleteFunc(slices.Clone(b.events), func(e Event) bool { return e.Kind != EventTransactionCut })
	if len(cut) != 1 || cut[0].From != 2 || cut[0].To != 5 || cut[0].Count != 2 {
		t.Errorf("events %+v", cut)
	}
}

// timelessFS refuses to set the time of a file, and counts the attempts.
type timelessFS struct {
	vfs.Wrapper
	refused *int
}

type timelessFile struct {
	vfs.FileWrapper
	refused *int
}

func (w timelessFS) OpenFile(name string, flag int, mode fs.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, mode)
	if err != nil {
		return nil, err
	}
	return timelessFile{vfs.FileWrapper{File: f}, w.refused}, nil
}

func (f timelessFile) SetModified(time.Time) error {
	*f.refused++
	return syscall.EACCES
}

func TestRestoreModified_RefusalFailsNothing(t *testing.T) {
	mem, refused := vfs.NewMem(), 0
	files := timelessFS{vfs.Wrapper{FS: mem}, &refused}
	survives := func(step string, err error) {
		t.Helper()
		if err != nil || refused == 0 {
			t.Fatalf("%s returns %v after %d refusals", step, err, refused)
		}
		refused = 0
	}
	l, err := Open("d", Options{FS: files})
	succeed(t, err)
	succeed(t, second(l.Append(t.Context(), numbered(0), AppendOptions{})))
	survives("Close", second(l.Close(t.Context())))

	l, err = Open("d", Options{FS: files})
	survives("Open", err)
	succeed(t, l.Abandon())

	cleaned, err := segment.CreateCleaned(&segment.Environment{FS: files, Dir: "d"}, 0, 4096)
	succeed(t, err)
	survives("a compaction", cleaned.Finish(time.Now()))
}
