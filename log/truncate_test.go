package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// follower is a log whose high watermark is moved from outside: 0.
func follower(t *testing.T, c Config, n int) *machine {
	m := newMachine(t, c)
	m.o.Replicated = true
	m.ok(m.close())
	m.ok(m.open())
	m.ok(m.replicate(n))
	return m
}

// TestTruncateEverywhere truncates at every batch, appends, and reopens: state,
// indexes and files are those of the batches that are left.
func TestTruncateEverywhere(t *testing.T) {
	sample.Slow(t)
	for n := range 38 {
		for _, how := range []string{"close", "kill", "go on"} {
			m := follower(t, small, 37)
			if n%2 == 0 {
				m.ok(m.checkpoint())
			}
			m.ok(m.truncate(n))
			m.l.AdvanceHighWatermark(m.end())
			m.compare()
			if n%3 == 0 {
				m.ok(m.replicate(9))
			}
			switch how {
			case "close":
				m.ok(m.close())
				m.sound(true)
				m.ok(m.open())
			case "kill":
				m.kill()
				m.ok(m.open())
				m.sound(false)
			}
			m.compare()
			m.ok(m.replicate(5))
			m.l.AdvanceHighWatermark(m.end())
			m.compare()
			m.sound(false)
			if t.Failed() {
				t.Fatalf("truncated to batch %d, %s", n, how)
			}
		}
	}
}

// TestTruncateRefused: inside a batch, below what readers saw, below the log
// start; behind the end it does nothing.
func TestTruncateRefused(t *testing.T) {
	m := follower(t, small, 30)
	m.l.AdvanceHighWatermark(m.batches[9].NextOffset())
	m.ok(m.deleteRecords(m.batches[3].BaseOffset()))
	inside := 12
	for m.batches[inside].BaseOffset() == m.batches[inside].LastOffset() {
		inside++
	}
	offsetError := (*OffsetError)(nil)
	if err := m.l.Truncate(t.Context(), m.batches[inside].BaseOffset()+1); !errors.Is(err, ErrNotBatchBoundary) {
		t.Errorf("inside a batch: %v", err)
	}
	if err := m.l.Truncate(t.Context(), m.batches[8].BaseOffset()); !errors.Is(err, ErrBelowHighWatermark) {
		t.Errorf("below the high watermark: %v", err)
	}
	if err := m.l.Truncate(t.Context(), m.batches[1].BaseOffset()); !errors.As(err, &offsetError) {
		t.Errorf("below the log start: %v", err)
	}
	for _, beyond := range []int64{m.end(), m.end() + 100} {
		m.ok(m.l.Truncate(t.Context(), beyond))
	}
	m.compare()
	if m.l.Failed() != nil {
		t.Error("a caller's mistake latched the log")
	}
}

// TestTruncateToSegmentBase leaves an empty active segment, to which appends
// go on over many rolls.
func TestTruncateToSegmentBase(t *testing.T) {
	m := follower(t, small, 60)
	segments := bases(m.l)
	base := segments[2]
	n := 0
	for m.batches[n].BaseOffset() != base {
		n++
	}
	m.ok(m.truncate(n))
	if got := bases(m.l); !slices.Equal(got, segments[:3]) {
		t.Errorf("segments %v, want %v", got, segments[:3])
	}
	m.ok(m.replicate(200))
	if got := bases(m.l); !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
		t.Errorf("segments %v", got)
	}
	m.compare()
	m.goOn()
}

// TestTruncateTransactions: the last stable offset is right at once, at each
// step back through open and ended transactions.
func TestTruncateTransactions(t *testing.T) {
	m := follower(t, small, 30)
	for n := 29; n >= 0; n-- {
		m.ok(m.truncate(n))
		var want fold
		for _, b := range m.batches {
			want.apply(b)
		}
		f := m.l.Frontiers()
		if f.LogEnd != m.end() || f.LastStable > f.HighWatermark {
			t.Errorf("%+v at %d", f, m.end())
		}
		ongoing := m.l.Ongoing()
		if first := want.firstOpen(); len(ongoing) == 0 && first < m.end() || len(ongoing) > 0 && ongoing[0].First != first {
			t.Errorf("after %d batches open %+v, want from %d", n, ongoing, first)
		}
	}
	m.ok(m.replicate(30))
	m.l.AdvanceHighWatermark(m.end())
	m.compare()
}

// TestTruncateEpochs: epochs that began in what is cut never were.
func TestTruncateEpochs(t *testing.T) {
	m := follower(t, small, 10)
	m.epoch = 3
	m.ok(m.replicate(6))
	m.epoch = 5
	m.ok(m.replicate(6))
	at := func(n int) int64 { return nextOf(m.batches[:n]) }
	want := []checkpoint.EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 3, Start: at(10)}, {Epoch: 5, Start: at(16)}}
	for _, c := range []struct{ n, epochs int }{{20, 3}, {17, 3}, {16, 2}, {11, 2}, {10, 1}, {1, 1}, {0, 0}} {
		m.ok(m.truncate(c.n))
		if got := m.l.Epochs(); !slices.Equal(got, want[:c.epochs]) {
			t.Errorf("truncated to %d: epochs %v, want %v", c.n, got, want[:c.epochs])
		}
		m.kill()
		m.ok(m.open())
		if got := m.l.Epochs(); !slices.Equal(got, want[:c.epochs]) {
			t.Errorf("truncated to %d and opened: epochs %v, want %v", c.n, got, want[:c.epochs])
		}
	}
}

// TestTruncateHoldsTheHighWatermark: a leader that moves the high watermark
// while a truncation begins does not move it behind the new end.
func TestTruncateHoldsTheHighWatermark(t *testing.T) {
	for _, room := range []error{nil, ErrNoSpace} {
		m := follower(t, small, 30)
		at, end := m.batches[20].BaseOffset(), m.end()
		m.l.AdvanceHighWatermark(m.batches[10].BaseOffset())
		m.l.o.host.Checkpoints = points(func() error {
			m.l.AdvanceHighWatermark(end)
			if f := m.l.Frontiers(); f.HighWatermark > at || f.LastStable > f.HighWatermark {
				t.Errorf("meanwhile: %+v", f)
			}
			return room
		})
		if err := m.l.Truncate(t.Context(), at); !errors.Is(err, room) {
			t.Fatal(err)
		}
		want := Frontiers{HighWatermark: at, LogEnd: at}
		if room != nil { // nothing was cut
			want.LogEnd = end
		}
		if f := m.l.Frontiers(); f.HighWatermark != want.HighWatermark || f.LogEnd != want.LogEnd {
			t.Errorf("%v: %+v, want %+v", room, f, want)
		}
		m.l.AdvanceHighWatermark(end)
		if f := m.l.Frontiers(); f.HighWatermark != f.LogEnd {
			t.Errorf("%v: held for ever: %+v", room, f)
		}
	}
}

// points are Checkpoints that do something while they record.
type points func() error

func (p points) Record(context.Context, topic.Partition, Points) error { return p() }

// TestTruncateKeepsTheLastStableOffset: a truncation removes the marker of a transaction,
// and everything derived from the marker is rebuilt. Meanwhile readers do not get past the
// start of the transaction.
func TestTruncateKeepsTheLastStableOffset(t *testing.T) {
	m := follower(t, Config{}, 0)
	p := batch.Producer{ID: 7, Epoch: 1}
	history := []batch.Batch{
		plain(1, "x"),          // 0
		transactional(p, 0, 2), // 1, 2
		plain(3, "x"),          // 3–5
		batch.AppendMarker(nil, batch.Marker{Producer: p, Timestamp: epoch2023}), // 6
	}
	for _, v := range history {
		v.Stamp(m.l.Frontiers().LogEnd, 0)
		_, err := m.l.AppendReplica(t.Context(), v, ReplicaOptions{})
		m.ok(err)
	}
	m.ok(m.checkpoint())
	looked := 0
	m.fs.SetPlan(faultfs.Plan{Hook: func(faultfs.Op) error {
		m.l.AdvanceHighWatermark(6)
		looked++
		if f := m.l.Frontiers(); f.LastStable > 1 {
			t.Errorf("last stable %d, a transaction is open from 1", f.LastStable)
		}
		return nil
	}})
	m.ok(m.l.Truncate(t.Context(), 6))
	m.fs.SetPlan(faultfs.Plan{})
	if f := m.l.Frontiers(); looked == 0 || f.LastStable != 1 || f.HighWatermark != 6 {
		t.Errorf("looked %d times; %+v", looked, f)
	}
}

// TestTruncateLeavesNoWaiter: an append that came for a flush while a truncation
// held the lock for it is flushed afterwards.
func TestTruncateLeavesNoWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		b.l.flushMu.Lock() // as a truncation does
		done := make(chan error, 1)
		go func() {
			_, err := b.l.Append(context.Background(), plain(1, "x"), AppendOptions{})
			done <- err
		}()
		synctest.Wait()
		b.l.flushMu.Unlock()
		if err := b.l.Truncate(t.Context(), math.MaxInt64); err != nil { // cuts nothing
			t.Fatal(err)
		}
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Error("waits for ever")
		}
	})
}

// withoutDescriptor fails n operations that need a descriptor, from the first-th on.
func withoutDescriptor(first, n int) faultfs.Plan {
	var p faultfs.Plan
	for i := range n {
		p = p.And(faultfs.FailNth(first+i, syscall.EMFILE, faultfs.Open, faultfs.SyncDir))
	}
	return p
}

// TestTruncate_NoDescriptorLeft makes descriptors run out for a while, from each operation
// of a truncation on. The truncation either fails and changes nothing, or completes once a
// descriptor is free.
func TestTruncate_NoDescriptorLeft(t *testing.T) {
	sample.Slow(t)
	for _, to := range []int{0, 5, 20, 36} { // in the first segment, and in the last
		refused, waited := 0, 0
		for first, more := 0, true; more; first++ {
			synctest.Test(t, func(t *testing.T) {
				m := follower(t, small, 37)
				m.fs.SetPlan(withoutDescriptor(first, 4))
				err := m.l.Truncate(t.Context(), nextOf(m.batches[:to]))
				more = m.fs.Fired()
				m.fs.SetPlan(faultfs.Plan{})
				switch {
				case errors.Is(err, syscall.EMFILE) && m.l.Failed() == nil:
					refused++
					m.compare()
				case err != nil:
					t.Fatalf("to batch %d, without a descriptor at operation %d: %v", to, first, err)
				default:
					waited++
				}
				m.ok(m.truncate(to)) // after success this only updates the model
				m.l.AdvanceHighWatermark(m.end())
				m.compare()
				m.ok(m.replicate(9))
				m.l.AdvanceHighWatermark(m.end())
				m.compare()
				m.kill()
				m.ok(m.open())
				m.sound(false)
				m.compare()
				m.ok(m.close())
			})
			if t.Failed() {
				t.Fatalf("to batch %d, without a descriptor at operation %d", to, first)
			}
		}
		if refused == 0 || waited < 4 {
			t.Errorf("to batch %d: %d refused, %d completed", to, refused, waited)
		}
	}
}

// TestTruncate_NoDescriptorLeftWithJournal does the same for a log with a write buffer and
// a journal, whose idle files are closed to free descriptors.
func TestTruncate_NoDescriptorLeftWithJournal(t *testing.T) {
	const to, end = 11, 30
	for first, more := 0, true; more; first++ {
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			b := newDirectBed(t, Config{SegmentBytes: 1000})
			faults := faultfs.New(b.fs, faultfs.Plan{})
			b.o.FS, b.o.Replicated = faults, true
			b.back()
			for range end {
				b.append(plain(1, "a value of some length"))
			}
			faults.SetPlan(withoutDescriptor(first, 4))
			err := b.l.Truncate(t.Context(), to)
			more = faults.Fired()
			faults.SetPlan(faultfs.Plan{})
			if errors.Is(err, syscall.EMFILE) && b.l.Failed() == nil {
				if f := b.l.Frontiers(); f.LogEnd != end {
					t.Errorf("refused, and the log ends at %d", f.LogEnd)
				}
				err = b.l.Truncate(t.Context(), to)
			}
			succeed(t, err)
			for range end - to {
				b.append(plain(1, "another value"))
			}
			succeed(t, b.l.Sync(t.Context()))
			b.reopen()
			if got := b.read(0, ReadOptions{Replica: true}); len(got) != end || got[end-1] != end-1 {
				t.Errorf("stored are %v", got)
			}
		})
	}
}

// TestTruncate_FlushWhileItBegins flushes the journal after a truncation has checked the high
// watermark, and before it has lowered the log end. The flushed append must be acknowledged only if
// the truncation is refused, and must then become visible without another flush.
func TestTruncate_FlushWhileItBegins(t *testing.T) {
	for name, c := range map[string]struct {
		refusal, awaited error
		end              int64
	}{
		"truncated": {nil, ErrTruncated, 1},
		"refused":   {ErrNoSpace, nil, 2},
	} {
		t.Run(name, func(t *testing.T) {
			b := newDirectBed(t, Config{})
			b.backBy(newRoom(t, b.fs, 8<<20, 8<<20, true)) // only waiters flush this journal
			b.append(plain(1, "kept"))
			_, err := b.l.Append(t.Context(), plain(1, "not flushed"), AppendOptions{NoWait: true})
			succeed(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			awaited := make(chan error, 1)
			b.l.o.host.Checkpoints = points(func() error {
				go func() { awaited <- b.l.Await(ctx, 2, DurabilityDefault) }()
				for !b.l.journal().IsFlushed() {
					runtime.Gosched()
				}
				if f := b.l.Frontiers(); f.Durable != 1 || f.HighWatermark != 1 {
					t.Errorf("the frontiers have passed the offset of the truncation: %+v", f)
				}
				return c.refusal
			})
			if err := b.l.Truncate(t.Context(), 1); !errors.Is(err, c.refusal) {
				t.Fatalf("Truncate returned %v, want %v", err, c.refusal)
			}
			want := Frontiers{LastStable: c.end, HighWatermark: c.end, LogEnd: c.end, Durable: c.end}
			if f := b.l.Frontiers(); f != want {
				t.Fatalf("the frontiers are %+v, want %+v", f, want)
			}
			if err := <-awaited; !errors.Is(err, c.awaited) {
				t.Errorf("Await returned %v, want %v", err, c.awaited)
			}
		})
	}
}

// TestTruncate_CheckpointBeforeItIsDurable makes a checkpoint after a truncation has lowered the log end, and before
// the journal has the truncation. The checkpoint frees only half of the journal, so a recovery may still need the
// truncated records to reach those in the other half.
func TestTruncate_CheckpointBeforeItIsDurable(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.o.Replicated = true
	b.back()
	b.replicate(plain(1, "stays"), ReplicaOptions{})
	succeed(t, second(b.l.Checkpoint(t.Context())))
	b.replicate(plain(1, "only in the journal"), ReplicaOptions{})
	_, err := b.l.beginTruncation(t.Context(), &truncation{offset: 1})
	succeed(t, err)
	if p, err := b.l.Checkpoint(t.Context()); err != nil || p.RecoveryPoint != 1 {
		t.Fatalf("Checkpoint returned %+v, %v", p, err)
	}
	if synced := b.l.syncedOffset.Load(); synced != 2 {
		t.Errorf("the segment is synced up to offset %d, and the journal ends at 2", synced)
	}
}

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

// TestAppend_TruncatedIsNotAcknowledged truncates an append that waits to be durable. Another
// append gets its offset and becomes durable.
func TestAppend_TruncatedIsNotAcknowledged(t *testing.T) {
	eitherWay(t, Config{}, func(t *testing.T, b *bed) {
		b.replicated()
		b.replicate(plain(1, "stays"), ReplicaOptions{})
		b.replicate(plain(1, "goes"), ReplicaOptions{NoWait: true})
		late := b.l.front.EndTarget() // as an append that has been published and will wait a little later
		stays := frontier.Target{Offset: 1, Generation: late.Generation}
		if err := b.l.Truncate(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := b.l.waitDurable(t.Context(), late); !errors.Is(err, ErrTruncated) {
				t.Errorf("truncated: %v", err)
			}
			if err := b.l.waitDurable(t.Context(), stays); err != nil {
				t.Errorf("left in place: %v", err)
			}
			b.replicate(plain(2, "takes its place"), ReplicaOptions{})
		}
		if err := b.l.Sync(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestTruncate_WakesWaiters checks that an append that waits for a flush returns when it is
// truncated, and not only after the flush.
func TestTruncate_WakesWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		b.replicated()
		b.l.flushMu.Lock() // a flush is in progress
		defer b.l.flushMu.Unlock()
		done := make(chan error, 1)
		v := plain(1, "goes")
		v.Stamp(0, 0)
		go func() {
			_, err := b.l.AppendReplica(context.Background(), v, ReplicaOptions{})
			done <- err
		}()
		synctest.Wait()
		b.l.appendMu.Lock()
		b.l.front.Truncate(0)
		b.l.appendMu.Unlock()
		if err := <-done; !errors.Is(err, ErrTruncated) {
			t.Errorf("ended with %v", err)
		}
	})
}

// TestRead_DuringTruncation checks that reads, copies and lookups below the offset of a
// truncation are not disturbed by it.
func TestRead_DuringTruncation(t *testing.T) {
	sample.Slow(t)
	for _, level := range []Durability{DurabilityOS, DurabilityFsync} {
		c := Config{SegmentBytes: 4000, IndexIntervalBytes: 100, Durability: level}
		t.Run(level.String(), func(t *testing.T) {
			eitherWay(t, c, readersBesideTruncation)
		})
	}
}

func readersBesideTruncation(t *testing.T, b *bed) {
	b.o.Events = nil
	b.replicated()
	for range 40 {
		b.replicate(plain(1, "stays"), ReplicaOptions{})
	}
	b.l.AdvanceHighWatermark(40)
	var group sync.WaitGroup
	stop := make(chan struct{})
	loop := func(f func()) {
		group.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					f()
				}
			}
		})
	}
	loop(func() { b.readWhole(0, 40, ReadOptions{Isolation: ReadCommitted}) })
	loop(func() {
		end := b.l.Frontiers().LogEnd
		b.readWhole(end-1, end, ReadOptions{Replica: true, Unchecked: true})
	})
	loop(func() { lookUp(t, b.l) })
	loop(func() {
		if _, err := b.l.Checkpoint(context.Background()); err != nil {
			t.Error(err)
		}
		if f := b.l.Frontiers(); f.LastStable > f.HighWatermark || f.HighWatermark > f.LogEnd {
			t.Errorf("%+v", f)
		}
	})
	for i := range 60 {
		for range 30 {
			b.replicate(plain(1, "goes, after a while, and others come"), ReplicaOptions{NoWait: true})
		}
		if err := b.l.Truncate(context.Background(), 40+int64(i%5)); err != nil {
			t.Error(err)
			break
		}
	}
	close(stop)
	group.Wait()
}

// replicated opens the log again as a replicated one, whose high watermark the test moves.
func (b *bed) replicated() {
	b.t.Helper()
	b.o.Replicated = true
	b.reopen()
}

// replicate appends a batch as a leader stored it.
func (b *bed) replicate(v batch.Batch, o ReplicaOptions) {
	b.t.Helper()
	v = batch.Batch(bytes.Clone(v))
	v.Stamp(b.l.Frontiers().LogEnd, 0)
	if _, err := b.l.AppendReplica(context.Background(), v, o); err != nil {
		b.t.Fatal(err)
	}
}

// readWhole reads [from, to) in one call, and expects whole batches. For replica reads the log
// end may have been lowered.
func (b *bed) readWhole(from, to int64, o ReadOptions) {
	f, err := b.l.Read(from, o)
	if o.Replica && errors.Is(err, ErrOffsetOutOfRange) {
		return
	}
	if err != nil {
		b.t.Errorf("read from %d: %v", from, err)
		return
	}
	defer f.Close()
	next := from
	for v := range f.Batches() {
		if err := v.Check(); err != nil || v.BaseOffset() != next {
			b.t.Errorf("read from %d: batch at %d, %v", from, v.BaseOffset(), err)
		}
		next = v.NextOffset()
	}
	if next == from && !o.Replica {
		b.t.Errorf("nothing at %d", from)
	}
}
