package log

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// bed has a log under test on a file system in memory.
type bed struct {
	t      testing.TB
	fs     vfs.FS
	o      Options
	l      *Log
	now    time.Time
	events []Event
}

// newBed returns an open log. With the flag -backed it has a write buffer and a journal.
func newBed(t testing.TB, c Config) *bed {
	t.Helper()
	b := newDirectBed(t, c)
	if *backed {
		b.back()
	}
	return b
}

var backed = flag.Bool("backed", false, "appends land in memory, with a journal behind")

// newDirectBed returns a log whose appends go straight into the segments, for tests of that,
// and for tests that set up the write buffer themselves.
func newDirectBed(t testing.TB, c Config) *bed {
	t.Helper()
	mem := vfs.NewMem()
	b := &bed{t: t, fs: mem, now: time.UnixMilli(1_700_000_000_000)}
	if err := mem.Mkdir("d", 0o755); err != nil {
		t.Fatal(err)
	}
	b.o = Options{FS: mem, Dir: "d", Partition: topic.Partition{Topic: "t"}, Config: c, Now: func() time.Time { return b.now }, Events: func(e Event) { b.events = append(b.events, e) },
		host: loghost.Options{OwnOnly: true}}
	b.open()
	return b
}

func (b *bed) open() {
	b.t.Helper()
	l, err := loadLog(b.o)
	if err != nil {
		b.t.Fatal(err)
	}
	if !b.o.ReadOnly {
		if _, err := owner.Inside(l).Recover(b.t.Context()); err != nil {
			b.t.Fatal(err)
		}
	}
	b.l = l
}

// reopen closes the log cleanly and opens it again.
func (b *bed) reopen() {
	b.t.Helper()
	p, err := b.l.Close(context.Background())
	if err != nil {
		b.t.Fatal(err)
	}
	b.o.host.Points, b.o.host.Clean = p, true
	b.open()
}

// plain returns a batch of n records without a producer.
func plain(n int, value string) batch.Batch {
	return build(batch.Plain, n, value)
}

func build(o batch.BuilderOptions, n int, value string) batch.Batch {
	var w batch.Builder
	w.Reset(nil, o)
	for i := range n {
		w.Add(1_700_000_000_000+int64(i), fmt.Appendf(nil, "k%d", i), []byte(value))
	}
	b, err := w.Finish()
	if err != nil {
		panic(err)
	}
	return b
}

func idempotent(p batch.Producer, sequence int32, n int) batch.Batch {
	o := batch.Plain
	o.Producer, o.BaseSequence = p, sequence
	return build(o, n, "idempotent")
}

func transactional(p batch.Producer, sequence int32, n int) batch.Batch {
	o := batch.Plain
	o.Producer, o.BaseSequence, o.Transactional = p, sequence, true
	return build(o, n, "transactional")
}

func (b *bed) append(v batch.Batch) Appended {
	b.t.Helper()
	o := AppendOptions{}
	if v.IsTransactional() {
		g, _, err := b.l.Guard(v.Producer(), v.BaseSequence(), false)
		if err != nil {
			b.t.Fatal(err)
		}
		o.Guard = g
	}
	a, err := b.l.Append(b.t.Context(), v, o)
	if err != nil {
		b.t.Fatal(err)
	}
	return a
}

func (b *bed) mark(p batch.Producer, commit bool) Appended {
	b.t.Helper()
	a, err := b.l.AppendMarker(b.t.Context(), batch.Marker{Producer: p, Commit: commit, Timestamp: b.now.UnixMilli()}, MarkerOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	return a
}

// read returns the base offsets of all batches that a reader sees, following NextOffset.
func (b *bed) read(from int64, o ReadOptions) (bases []int64) {
	b.t.Helper()
	for {
		f, err := b.l.Read(from, o)
		if err != nil {
			b.t.Fatal(err)
		}
		for v := range f.Batches() {
			bases = append(bases, v.BaseOffset())
		}
		next := f.NextOffset()
		f.Close()
		if next == from {
			return bases
		}
		from = next
	}
}

func TestLog_AppendReadReopen(t *testing.T) {
	for _, level := range []Durability{DurabilityFsync, DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			b := newBed(t, Config{Durability: level, SegmentBytes: 4096, IndexIntervalBytes: 200})
			var want []int64
			next := int64(0)
			for i := range 60 {
				n := i%7 + 1
				if a := b.append(plain(n, "value")); a.BaseOffset != next || a.LastOffset != next+int64(n)-1 {
					t.Fatalf("append %d: got %+v, want base %d", i, a, next)
				}
				want = append(want, next)
				next += int64(n)
			}
			for range 2 {
				if got := b.read(0, ReadOptions{BytesMax: 700}); !slices.Equal(got, want) {
					t.Fatalf("read %v, want %v", got, want)
				}
				if f := b.l.Frontiers(); f.HighWatermark != next || f.LogEnd != next || f.LastStable != next {
					t.Fatalf("frontiers %+v, want all %d", f, next)
				}
				b.reopen()
			}
		})
	}
}

func TestLog_Transactions(t *testing.T) {
	b := newBed(t, Config{SegmentBytes: 2048, IndexIntervalBytes: 200})
	p1, p2 := batch.Producer{ID: 1}, batch.Producer{ID: 2}
	b.append(transactional(p1, 0, 5)) // 0–4
	b.append(plain(3, "plain"))       // 5–7
	b.append(transactional(p2, 0, 2)) // 8–9
	if f := b.l.Frontiers(); f.LastStable != 0 || f.HighWatermark != 10 {
		t.Fatalf("open transactions: %+v", f)
	}
	b.mark(p1, false) // 10
	if f := b.l.Frontiers(); f.LastStable != 8 {
		t.Fatalf("last stable %d, want 8", f.LastStable)
	}
	b.reopen()
	if f := b.l.Frontiers(); f.LastStable != 8 || f.HighWatermark != 11 {
		t.Fatalf("after reopening: %+v", f)
	}
	b.mark(p2, true) // 11
	f, err := b.l.Read(0, ReadOptions{Isolation: ReadCommitted})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.LastStable != 12 || len(f.Aborted) != 1 || f.Aborted[0].First != 0 || f.Aborted[0].Last != 10 || f.Aborted[0].ProducerID != 1 || f.Aborted[0].LastStable != 8 {
		t.Fatalf("aborted %+v, last stable %d", f.Aborted, f.LastStable)
	}
}

// loadLog loads a log without recovering it.
func loadLog(o Options) (*Log, error) { return owner.Inside(&o).Load() }

// TestLog_Concurrent runs writers, readers and maintenance on one log. Every reader must see
// every batch once, in order, and only when it is durable.
func TestLog_Concurrent(t *testing.T) {
	for _, level := range []Durability{DurabilityOS, DurabilityFsync} {
		t.Run(level.String(), func(t *testing.T) {
			b := newDirectBed(t, Config{Durability: level, SegmentBytes: 8 << 10, IndexIntervalBytes: 512})
			b.o.Workers, b.o.host.Files = NewWorkers(2), segment.NewFiles(3, 2)
			b.o.Events = nil
			b.reopen()
			const writers, each, records = 8, 150, 3
			const total = writers * each * records
			var group, keepers sync.WaitGroup
			for w := range writers {
				group.Go(func() {
					p := batch.Producer{ID: int64(w)}
					for i := range each {
						v := idempotent(p, int32(i*records), records)
						a, err := b.l.Append(t.Context(), v, AppendOptions{NoWait: i%3 == 0})
						if err != nil {
							t.Errorf("writer %d: %v", w, err)
							return
						}
						if f := b.l.Frontiers(); i%3 != 0 && f.HighWatermark <= a.LastOffset {
							t.Errorf("acknowledged %d at high watermark %d", a.LastOffset, f.HighWatermark)
						}
						if again, err := b.l.Append(t.Context(), v, AppendOptions{}); err != nil || !again.Duplicate || again.BaseOffset != a.BaseOffset {
							t.Errorf("duplicate of %d: %+v, %v", a.BaseOffset, again, err)
						}
					}
				})
			}
			for range 4 {
				group.Go(func() { readThrough(t, b.l, total) })
			}
			stop := make(chan struct{})
			keepers.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					if _, err := b.l.Checkpoint(t.Context()); err != nil {
						t.Error(err)
					}
					if _, err := b.l.OffsetForTime(1_700_000_000_001, ReadUncommitted); err != nil {
						t.Error(err)
					}
					b.l.Metrics()
				}
			})
			group.Wait()
			close(stop)
			keepers.Wait()
			if err := b.l.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
			b.reopen()
			if f := b.l.Frontiers(); f.HighWatermark != total {
				t.Fatalf("reopened: %+v, want %d", f, total)
			}
			readThrough(t, b.l, total)
			b.o.Workers.Close()
		})
	}
}

// readThrough reads a log from its first offset to end, and waits for more if necessary.
func readThrough(t *testing.T, l *Log, end int64) {
	for at := int64(0); at < end; {
		if err := l.Wait(t.Context(), FrontierHighWatermark, at+1); err != nil {
			t.Error(err)
			return
		}
		f, err := l.Read(at, ReadOptions{BytesMax: 2000})
		if err != nil {
			t.Error(err)
			return
		}
		for v := range f.Batches() {
			if v.BaseOffset() != at {
				t.Errorf("read offset %d, want %d", v.BaseOffset(), at)
			}
			at = v.NextOffset()
		}
		if at > f.HighWatermark {
			t.Errorf("read up to %d, above the high watermark %d", at, f.HighWatermark)
		}
		f.Close()
	}
}

// TestFlush_Shared checks that appends that wait at the same time share flushes.
func TestFlush_Shared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Config{})
		b.fs = faultfs.New(b.fs, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync {
				time.Sleep(time.Millisecond)
			}
			return nil
		}})
		b.o.FS = b.fs
		b.reopen()
		before := b.l.Metrics().Flushes
		var group sync.WaitGroup
		const writers, each = 64, 10
		for range writers {
			group.Go(func() {
				for range each {
					if _, err := b.l.Append(t.Context(), plain(1, "x"), AppendOptions{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		group.Wait()
		// One flush covers all waiting appends, and those that arrive meanwhile share the next.
		// So there are at most two flushes per round of appends.
		if n := b.l.Metrics().Flushes - before; n > 2*each+1 {
			t.Errorf("%d flushes for %d appends of %d writers", n, writers*each, writers)
		}
	})
}

// TestFlush_NoWaiter checks that an append whose caller does not wait becomes visible.
func TestFlush_NoWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Config{})
		b.o.Workers = NewWorkers(1)
		b.reopen()
		a, err := b.l.Append(t.Context(), plain(3, "x"), AppendOptions{NoWait: true})
		if err != nil {
			t.Fatal(err)
		}
		if f := b.l.Frontiers(); f.HighWatermark != 0 || f.LogEnd != 3 {
			t.Fatalf("published: %+v", f)
		}
		start := time.Now()
		if err := b.l.Wait(t.Context(), FrontierHighWatermark, a.LastOffset+1); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > wal.FlushInterval {
			t.Errorf("visible after %v, due after %v", took, wal.FlushInterval)
		}
		b.o.Workers.Close()
	})
}

// TestAppend_ContextEndsDuringFlush checks that the error is ErrOutcomeUnknown, because the
// append may be in the log, and that the log continues.
func TestAppend_ContextEndsDuringFlush(t *testing.T) {
	b := newDirectBed(t, Config{})
	release := make(chan struct{})
	var slow atomic.Bool
	b.o.FS = faultfs.New(b.fs, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync && slow.Load() {
			<-release
		}
		return nil
	}})
	b.reopen()
	slow.Store(true)
	done := make(chan error)
	go func() {
		_, err := b.l.Append(context.Background(), plain(1, "leads the flush"), AppendOptions{})
		done <- err
	}()
	for b.l.Frontiers().LogEnd == 0 {
		time.Sleep(time.Millisecond)
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for b.l.Frontiers().LogEnd < 2 {
			time.Sleep(time.Millisecond)
		}
		cancel()
	}()
	_, err := b.l.Append(ctx, plain(1, "gives up"), AppendOptions{})
	if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	slow.Store(false)
	close(release)
	if err := <-done; err != nil {
		t.Error(err)
	}
	if a := b.append(plain(1, "after")); a.BaseOffset != 2 {
		t.Errorf("next append at %d, want 2", a.BaseOffset)
	}
}

// TestAppend_GivesUpDuringFlush checks that an append whose caller stops waiting for the flush
// of another goroutine becomes visible.
func TestAppend_GivesUpDuringFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		release := make(chan struct{})
		var slow atomic.Bool
		b.o.FS = faultfs.New(b.fs, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync && slow.Load() {
				<-release
			}
			return nil
		}})
		b.o.Workers = NewWorkers(1)
		b.reopen()
		slow.Store(true)
		var group sync.WaitGroup
		group.Go(func() {
			if _, err := b.l.Append(t.Context(), plain(1, "leads the flush"), AppendOptions{}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		group.Go(func() {
			if _, err := b.l.Append(ctx, plain(1, "gives up"), AppendOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("got %v", err)
			}
		})
		synctest.Wait()
		cancel()
		synctest.Wait()
		slow.Store(false)
		close(release)
		group.Wait()
		if err := b.l.Wait(t.Context(), FrontierHighWatermark, 2); err != nil {
			t.Error(err)
		}
		b.o.Workers.Close()
	})
}

// TestFlush_FailureDisablesAppends checks that every waiting append gets the error of a failed
// flush, that nothing is acknowledged after it even though a second flush would succeed, and
// that reads continue below the high watermark.
func TestFlush_FailureDisablesAppends(t *testing.T) {
	b := newDirectBed(t, Config{})
	fault := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = fault
	b.reopen()
	b.append(plain(2, "safe"))
	fault.SetPlan(faultfs.FailNth(0, syscall.EIO, faultfs.Sync))
	var group sync.WaitGroup
	for i := range 16 {
		group.Go(func() {
			if _, err := b.l.Append(t.Context(), plain(1, fmt.Sprint(i)), AppendOptions{}); !errors.Is(err, ErrLatched) || !errors.Is(err, syscall.EIO) {
				t.Errorf("append %d: %v", i, err)
			}
		})
	}
	group.Wait()
	if _, err := b.l.Append(t.Context(), plain(1, "later"), AppendOptions{}); !errors.Is(err, ErrLatched) {
		t.Errorf("later append: %v", err)
	}
	if err := b.l.Sync(t.Context()); !errors.Is(err, ErrLatched) {
		t.Errorf("sync: %v", err)
	}
	if f := b.l.Frontiers(); f.HighWatermark != 2 || f.Durable != 2 {
		t.Errorf("frontiers %+v", f)
	}
	if got := b.read(0, ReadOptions{}); len(got) != 1 {
		t.Errorf("read %v", got)
	}
}

// TestWait_Ends checks that closing the log or cancelling the context ends a wait.
func TestWait_Ends(t *testing.T) {
	b := newBed(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	errs := make(chan error, 2)
	go func() { errs <- b.l.Wait(ctx, FrontierLastStable, 1) }()
	cancel()
	if err := <-errs; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	for _, f := range []Frontier{FrontierHighWatermark, FrontierLogStart} {
		go func() { errs <- b.l.Wait(context.Background(), f, 1) }()
	}
	if _, err := b.l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := <-errs; !errors.Is(err, ErrClosed) {
			t.Errorf("got %v", err)
		}
	}
}

func TestCalls_UnknownOptionValues(t *testing.T) {
	ctx, b := t.Context(), newBed(t, Config{})
	errs := map[string]error{}
	_, errs["Durability"] = b.l.Append(ctx, plain(1, "a"), AppendOptions{Durability: 255})
	_, errs["Origin"] = b.l.Append(ctx, plain(1, "a"), AppendOptions{Origin: OriginCoordinator + 1})
	_, errs["Reserve"] = b.l.Append(ctx, plain(1, "a"), AppendOptions{Reserve: ReserveAll + 1})
	_, errs["AppendMarker"] = b.l.AppendMarker(ctx, batch.Marker{}, MarkerOptions{Durability: 255})
	_, errs["Measure"] = b.l.Measure(0, ReadUncommitted+1)
	_, errs["OffsetForTime"] = b.l.OffsetForTime(0, ReadUncommitted+1)
	_, errs["MaxTimestamp"] = b.l.MaxTimestamp(ReadUncommitted + 1)
	for name, err := range errs {
		if !errors.Is(err, ErrInvalidOptions) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if end := b.l.Frontiers().LogEnd; end != 0 {
		t.Errorf("%d records were stored", end)
	}
}

func TestFetched_SecondCloseLeavesLaterReads(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(1, "first"))
	b.append(plain(1, "other"))
	read := func(offset int64) *Fetched {
		f, err := b.l.Read(offset, ReadOptions{BytesMax: -1})
		b.ok(err)
		return f
	}
	for name, firstClose := range map[string]func(*Fetched){
		"Close":      (*Fetched).Close,
		"CloseLease": func(f *Fetched) { f.closeLease(f.currentLease()) },
	} {
		closedTwice.Store(false)
		old := read(0)
		firstClose(old)
		for i := range 3 * handlesMax {
			later := read(0)
			if old.Len() != 0 || old.Bytes() != nil {
				t.Fatalf("%s: the closed result shows the bytes of read %d", name, i)
			}
			old.Close()
			other := read(1)
			if !bytes.Contains(later.Bytes(), []byte("first")) {
				t.Fatalf("%s: read %d has %q", name, i, later.Bytes())
			}
			other.Close()
			later.Close()
		}
	}
	closedTwice.Store(false)
}

func TestRegion_SecondRelease(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(1, "a"))
	regions, err := pin(b.l.view.Load().segments, 0)
	b.ok(err)
	r, copied := regions[0], *regions[0]
	b.ok(errors.Join(r.Release(), r.Release(), copied.Release()))
	if _, err := r.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrClosed) {
		t.Errorf("ReadAt after Release: %v", err)
	}
	b.append(plain(1, "b"))
	if bases := b.read(0, ReadOptions{}); len(bases) != 2 {
		t.Errorf("the log has the batches %v", bases)
	}
}

func TestAssertions_OfProducersFail(t *testing.T) {
	if !invariant.Enabled {
		t.Skip("assertions need the build tag invariants")
	}
	l, err := Open("t-0", Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	p := batch.Producer{ID: 7, Epoch: 1}
	d := batch.Draft{Producer: p, Transactional: true, Records: []batch.DraftRecord{{Timestamp: 1}}}
	b, _ := d.Build(nil)
	guard, _, _ := l.Guard(p, 0, false)
	if _, err := l.Append(t.Context(), b, AppendOptions{Guard: guard}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.AppendMarker(t.Context(), batch.Marker{Producer: p}, MarkerOptions{}); err != nil {
		t.Fatal(err)
	}
	var marker batch.Header
	marker.Decode(batch.AppendMarker(nil, batch.Marker{Producer: p}))
	marker.BaseOffset = 1
	l.assertIndexed(&marker, 0)
	accept := func(epoch int16, sequence int32) {
		l.assertInSequence(&producerstate.Request{Header: &batch.Header{Producer: batch.Producer{ID: p.ID, Epoch: epoch}, BaseSequence: sequence}})
	}
	for _, c := range []struct {
		rule string
		call func()
	}{
		{"out of sequence", func() { accept(1, 2) }},
		{"out of sequence", func() { accept(2, 1) }},
		{"out of sequence", func() { accept(0, 0) }},
		{"aborts nothing", func() { l.assertIndexed(&marker, batch.None) }},
		{"for a marker that aborts {", func() { l.assertIndexed(&marker, 1) }},
	} {
		t.Run(c.rule, func(t *testing.T) {
			defer invariant.AllowRecover()()
			defer func() {
				if text, _ := recover().(string); !strings.Contains(text, c.rule) {
					t.Errorf("the panic is %q", text)
				}
			}()
			c.call()
		})
	}
}

// TestPublish_AfterFlush checks an append whose flush ends before it is published. That is
// possible because it is queued in the journal first. Publishing has to move the durable
// frontier then, because no flush will.
func TestPublish_AfterFlush(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.back()
	b.append(plain(1, "a")) // looks up the journal
	next := plain(1, "b")
	s := b.l.active
	journalClient{log: b.l}.Durable(s.Base, s.Size()+int64(len(next)), 2)
	if d := b.l.Frontiers().Durable; d != 1 {
		t.Fatalf("durable is %d, and nothing more is published", d)
	}
	if _, err := b.l.Append(t.Context(), next, AppendOptions{NoWait: true}); err != nil {
		t.Fatal(err)
	}
	if f := b.l.Frontiers(); f.Durable != 2 || f.HighWatermark != 2 || f.LastStable != 2 {
		t.Errorf("frontiers are %+v, want all at 2", f)
	}
}

// isLog matches operations on segment files.
func isLog(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") }

// TestLatch_FailedWrite lets many concurrent appends meet one write that fails half way. Every
// later append must fail, the acknowledged ones must be a prefix, and the reopened log must
// contain them and at most one more batch.
func TestLatch_FailedWrite(t *testing.T) {
	m := newMachine(t, withOS(Config{SegmentBytes: 20_000}))
	m.fs.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Match: isLog, N: 1000, Effect: faultfs.Short, Err: syscall.EIO}}})
	var group sync.WaitGroup
	var mu sync.Mutex
	var acknowledged []int64
	var latched atomic.Bool
	for w := range 16 {
		group.Go(func() {
			p := batch.Producer{ID: int64(w)}
			for i := range int32(1000) {
				after := latched.Load()
				a, err := m.l.Append(t.Context(), idempotent(p, i, 1), AppendOptions{})
				if err != nil {
					latched.Store(true)
					if !errors.Is(err, ErrLatched) || !errors.Is(err, syscall.EIO) {
						t.Errorf("append: %v", err)
					}
					return
				}
				if after {
					t.Error("acknowledged after a failure")
				}
				mu.Lock()
				acknowledged = append(acknowledged, a.BaseOffset)
				mu.Unlock()
			}
		})
	}
	group.Wait()
	slices.Sort(acknowledged)
	for i, offset := range acknowledged {
		if offset != int64(i) {
			t.Fatalf("acknowledged %d where %d was due", offset, i)
		}
	}
	if len(acknowledged) != 1000 {
		t.Errorf("%d acknowledged", len(acknowledged))
	}
	if f := m.l.Frontiers(); f.LogEnd != 1000 || f.HighWatermark != 1000 {
		t.Errorf("%+v", f)
	}
	for name, err := range map[string]error{
		"marker":         second(m.l.AppendMarker(t.Context(), batch.Marker{}, MarkerOptions{})),
		"replica":        second(m.l.AppendReplica(t.Context(), m.placed(1000, plain(1, "x")), ReplicaOptions{})),
		"roll":           m.l.Roll(),
		"checkpoint":     second(m.l.Checkpoint(t.Context())),
		"delete records": second(m.l.DeleteRecords(t.Context(), 5)),
		"retention":      second(m.l.Retain(t.Context())),
		"truncation":     m.l.Truncate(t.Context(), 5),
		"epoch":          m.l.BeginEpoch(5),
		"sync":           m.l.Sync(t.Context()),
		"close":          second(m.l.Close(t.Context())),
	} {
		if name != "close" && !errors.Is(err, ErrLatched) && !errors.Is(err, ErrClosed) || err == nil {
			t.Errorf("%s of a latched log: %v", name, err)
		}
	}
	m.fs.SetPlan(faultfs.Plan{})
	m.kill()
	m.ok(m.open())
	if f := m.l.Frontiers(); f.LogEnd != 1000 {
		t.Errorf("comes up with %+v", f)
	}
}

func second[T any](_ T, err error) error { return err }

// TestLatch_FailedSync fails one sync; the next one would succeed. Every waiting append must
// get the error, nothing may be acknowledged afterwards, readers keep what they could read, and
// what was synced survives a power loss.
func TestLatch_FailedSync(t *testing.T) {
	m := newMachine(t, Config{})
	m.ok(m.appendMany(5))
	before := m.l.Frontiers()
	var a [4]error
	m.fs.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Match: isLog, Effect: faultfs.Lose}}})
	m.l.flushMu.Lock() // A sync that fails may still store what is written while it runs, so all appends come first.
	var group sync.WaitGroup
	for i := range a {
		group.Go(func() { _, a[i] = m.l.Append(t.Context(), plain(1, "late"), AppendOptions{}) })
	}
	m.ok(m.l.Wait(t.Context(), FrontierLogEnd, before.LogEnd+int64(len(a))))
	m.l.flushMu.Unlock()
	group.Wait()
	for _, err := range a {
		if !errors.Is(err, ErrLatched) || !errors.Is(err, syscall.EIO) {
			t.Errorf("append: %v", err)
		}
	}
	if f := m.l.Frontiers(); f.HighWatermark != before.HighWatermark || f.Durable != before.Durable {
		t.Errorf("%+v, was %+v", f, before)
	}
	syncs := m.fs.Count(faultfs.Sync)
	if err := m.l.Sync(t.Context()); !errors.Is(err, ErrLatched) {
		t.Errorf("sync: %v", err)
	}
	if m.fs.Count(faultfs.Sync) != syncs {
		t.Error("a failed flush was tried again")
	}
	if events := m.eventsOf(EventLatched); len(events) != 1 {
		t.Errorf("events %+v", events)
	}
	n := m.on(m.mem.CrashClone(vfsNone))
	n.ok(n.open())
	n.compare()
}

// TestAppend_RetryAfterFailedWrite checks that a batch whose write failed is not remembered as
// a duplicate, so that it is stored when it is sent again, also if the segment was rolled for
// it.
func TestAppend_RetryAfterFailedWrite(t *testing.T) {
	for _, rolls := range []bool{false, true} {
		m := newMachine(t, Config{SegmentBytes: 1000})
		p := batch.Producer{ID: 1}
		first, next := idempotent(p, 0, 5), idempotent(p, 5, 5)
		_, err := m.l.Append(t.Context(), first, AppendOptions{})
		m.ok(err)
		if rolls {
			for m.l.active.Size()+int64(len(next)) <= 1000 {
				_, err := m.l.Append(t.Context(), plain(1, "fill"), AppendOptions{})
				m.ok(err)
			}
		}
		end := m.l.Frontiers().LogEnd
		m.fs.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Match: isLog, Effect: faultfs.Torn}}})
		if _, err := m.l.Append(t.Context(), next, AppendOptions{}); !errors.Is(err, ErrLatched) {
			t.Fatalf("append: %v", err)
		}
		if i, _ := m.l.Producer(1); i.LastSequence != 4 {
			t.Errorf("the failed batch is remembered: %+v", i)
		}
		m.fs.SetPlan(faultfs.Plan{})
		m.kill()
		m.ok(m.open())
		for _, name := range m.names(".snapshot") {
			infos, err := producerstate.ReadSnapshot(m.read(name))
			m.ok(err)
			for _, i := range infos {
				if i.LastSequence > 4 {
					t.Errorf("%s: %+v", name, i)
				}
			}
		}
		a, err := m.l.Append(t.Context(), next, AppendOptions{})
		if err != nil || a.Duplicate || a.BaseOffset != end {
			t.Errorf("sent again: %+v, %v, want %d", a, err, end)
		}
	}
}

// TestLatch_InvalidAppends checks that invalid appends change nothing and do not disable
// appends.
func TestLatch_InvalidAppends(t *testing.T) {
	m := newMachine(t, Config{SegmentBytes: 4000, BatchBytesMax: 2000})
	m.ok(m.append())
	good := plain(1, "good")
	bent := slices.Clone(good)
	bent[len(bent)-1] ^= 1
	p := batch.Producer{ID: 9}
	for name, err := range map[string]error{
		"too large":          second(m.l.Append(t.Context(), plain(1, strings.Repeat("x", 3000)), AppendOptions{})),
		"checksum":           second(m.l.Append(t.Context(), bent, AppendOptions{})),
		"short":              second(m.l.Append(t.Context(), good[:20], AppendOptions{})),
		"empty":              second(m.l.Append(t.Context(), nil, AppendOptions{})),
		"trailing bytes":     second(m.l.Append(t.Context(), append(slices.Clone(good), 0), AppendOptions{})),
		"no guard":           second(m.l.Append(t.Context(), transactional(p, 0, 1), AppendOptions{})),
		"replica, gap":       second(m.l.AppendReplica(t.Context(), m.placed(m.end()+1, good), ReplicaOptions{})),
		"replica, behind":    second(m.l.AppendReplica(t.Context(), m.placed(0, good), ReplicaOptions{})),
		"replica, second":    second(m.l.AppendReplica(t.Context(), slices.Concat(m.placed(m.end(), good), m.placed(m.end()+2, good)), ReplicaOptions{})),
		"replica, torn":      second(m.l.AppendReplica(t.Context(), slices.Concat(m.placed(m.end(), good), good[:30]), ReplicaOptions{})),
		"replica, too large": second(m.l.AppendReplica(t.Context(), make([]byte, 5000), ReplicaOptions{})),
		"replica, nothing":   second(m.l.AppendReplica(t.Context(), nil, ReplicaOptions{})),
		"delete":             second(m.l.DeleteRecords(t.Context(), 100)),
	} {
		if err == nil || errors.Is(err, ErrLatched) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if m.l.Failed() != nil {
		t.Errorf("latched: %v", m.l.Failed())
	}
	m.compare()
	m.ok(m.appendMany(3))
	m.compare()
	m.goOn()
}

// faults are the ways in which the n-th operation can fail.
var faults = []struct {
	name   string
	stride int
	plan   func(n int, r *rand.Rand) faultfs.Plan
}{
	{"EIO", 1, func(n int, _ *rand.Rand) faultfs.Plan { return faultfs.FailNth(n, syscall.EIO) }},
	{"ENOSPC", 2, func(n int, _ *rand.Rand) faultfs.Plan { return faultfs.FailNth(n, syscall.ENOSPC) }},
	{"short write", 1, func(n int, _ *rand.Rand) faultfs.Plan { return faultfs.ShortWriteNth(n) }},
	{"torn write", 1, faultfs.TornWriteNth},
	{"lost sync", 1, func(n int, r *rand.Rand) faultfs.Plan {
		return faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, N: n, Effect: faultfs.Lose, Rand: r}}}
	}},
	{"disk gone", 5, func(n int, _ *rand.Rand) faultfs.Plan { return faultfs.FailFrom(n, syscall.EIO) }},
}

// TestFaults runs each scenario with the n-th file operation failing, n = 0, 1, 2 … until
// nothing fails. Every failure must return an error with a type, what readers saw must stay
// readable, and what was acknowledged must survive the end of the process and a power loss.
func TestFaults(t *testing.T) {
	sample.Slow(t)
	for _, s := range scenarios {
		for _, fault := range faults {
			t.Run(s.name+"/"+fault.name, func(t *testing.T) {
				t.Parallel()
				n := 0
				defer func() {
					if t.Failed() {
						t.Logf("operation %d failed, seed %d", n, n)
					}
				}()
				for ; ; n += fault.stride * stride(n) {
					r := rand.New(rand.NewPCG(uint64(n), 7))
					m := s.machine(t)
					m.fs.SetPlan(fault.plan(n, r))
					err := s.run(m)
					fired := m.fs.Fired()
					m.fs.SetPlan(faultfs.Plan{})
					if !fired {
						m.ok(err)
						break
					}
					m.failed(err)
					m.survives(r)
					if t.Failed() {
						t.Fatal(err)
					}
				}
			})
		}
	}
}

// stride returns the step between the operations that are failed or crashed. It is larger in a sample,
// and largest with the race detector, which makes these tests slow and finds nothing in them.
func stride(n int) int {
	if sample.IsRace {
		return 11 + n%7
	}
	return sample.Size(1, 3+n%5)
}

// failed checks a log after a failure, in the same process.
func (m *machine) failed(err error) {
	t := m.t
	t.Helper()
	path := (*fs.PathError)(nil)
	if err != nil && !errors.As(err, &path) && !errors.Is(err, ErrLatched) && !errors.Is(err, ErrNoSpace) {
		t.Errorf("error without a type: %v", err)
	}
	if m.l == nil || m.l.life.is(stageClosed) {
		return
	}
	m.readable(m.l.Frontiers())
	if latched := m.l.Failed(); latched != nil {
		if !errors.Is(latched, ErrLatched) {
			t.Errorf("latched with %v", latched)
		}
		before := m.l.Frontiers()
		if _, err := m.l.Append(t.Context(), plain(1, "late"), AppendOptions{}); !errors.Is(err, ErrLatched) {
			t.Errorf("append to a latched log: %v", err)
		}
		if after := m.l.Frontiers(); after != before {
			t.Errorf("frontiers of a latched log move from %+v to %+v", before, after)
		}
		return
	}
	// Appends are not disabled: the outcome is certain, and the log continues.
	m.follow(true)
	m.compare()
	if m.o.Replicated {
		m.ok(m.replicate(5))
	} else {
		m.ok(m.appendMany(5))
	}
	m.ok(m.checkpoint())
	m.compare()
}

// survives checks the state of the files after the end of the process and after power losses.
func (m *machine) survives(r *rand.Rand) {
	t := m.t
	t.Helper()
	if m.l != nil {
		_ = m.l.Abandon()
	}
	killed := m.mem.KillClone()
	for i, mem := range []*vfs.Mem{killed,
		m.mem.CrashClone(vfs.CrashOptions{}),
		m.mem.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: 0.5, Tear: true}),
	} {
		n := m.on(mem)
		if err := n.open(); err != nil {
			t.Errorf("clone %d: open: %v", i, err)
			continue
		}
		n.follow(i == 0)
		n.compare()
		if r.IntN(3) == 0 {
			n.sound(false)
		}
		if i == 0 {
			// What recovery published survives a power loss, whatever was in the page cache.
			p := n.on(n.mem.CrashClone(vfs.CrashOptions{}))
			n.ok(p.open())
			p.follow(false)
			p.compare()
			n.ok(p.l.Abandon())
		}
		if r.IntN(5) == 0 {
			n.goOn()
		}
		if t.Failed() {
			t.Errorf("clone %d", i)
		}
	}
}
