package log

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// filled returns a batch of one record with a value of n bytes.
func filled(n int) batch.Batch { return plain(1, strings.Repeat("x", n)) }

// TestRoll_Size checks that a segment never exceeds its maximum size, can be filled exactly,
// and that an empty one accepts any batch that fits into a segment.
func TestRoll_Size(t *testing.T) {
	one := int64(len(filled(100)))
	for _, c := range []struct {
		segmentBytes int64
		want         int64 // batches per segment
	}{{3 * one, 3}, {3*one - 1, 2}, {3*one + 1, 3}, {one, 1}} {
		b := newBed(t, Config{SegmentBytes: c.segmentBytes})
		for range 10 {
			b.append(filled(100))
		}
		for s := range b.l.Segments() {
			if n := s.Bytes / one; n != c.want && s.Sealed || s.Base%c.want != 0 {
				t.Errorf("segments of %d bytes: %d batches from %d, want %d", c.segmentBytes, n, s.Base, c.want)
			}
		}
		if _, err := b.l.Append(t.Context(), filled(int(c.segmentBytes)), AppendOptions{}); !errors.Is(err, ErrBatchTooLarge) {
			t.Errorf("a batch larger than a segment: %v", err)
		}
		b.append(filled(100))
	}
}

// TestRoll_Age checks that the age of a segment is measured by the timestamps of its records,
// from the greatest timestamp of the first batch, or by the clock if records have none.
func TestRoll_Age(t *testing.T) {
	stamped := func(ms int64) batch.Batch { return at(ms) }
	for _, c := range []struct {
		name  string
		times []int64 // of records, ms
		clock []time.Duration
		want  []int64 // bases
	}{
		{"record time", []int64{5000, 6000, 6001, 7001, 9000}, nil, []int64{0, 2, 4}},
		{"older records do not count", []int64{5000, 1000, 2000, 6001}, nil, []int64{0, 3}},
		{"not by the clock", []int64{5000, 5000, 5000}, []time.Duration{time.Hour, time.Hour, time.Hour}, []int64{0}},
		{"nanoseconds", []int64{1_700_000_000_000_000_000, 1_700_000_001_000_000_000, 1_700_000_002_000_000_000}, nil, []int64{0}},
		{"far future, now and 1970 in turn", []int64{4_000_000_000_000, 1_700_000_000_000, 0, 4_100_000_000_000, 1_700_000_000_000, 0, 4_200_000_000_000}, nil, []int64{0}},
		{"by the clock", []int64{-1, -1, -1}, []time.Duration{0, time.Second, time.Millisecond}, []int64{0, 2}},
	} {
		b := newBed(t, Config{SegmentAge: time.Second})
		for i, ms := range c.times {
			if c.clock != nil {
				b.now = b.now.Add(c.clock[i])
			}
			b.append(stamped(ms))
		}
		var bases []int64
		for s := range b.l.Segments() {
			bases = append(bases, s.Base)
		}
		if !slices.Equal(bases, c.want) {
			t.Errorf("%s: segments at %v, want %v", c.name, bases, c.want)
		}
	}
}

// TestRoll_FullIndex checks that a full index ends a segment, and that the time index reserves
// its last entry for the end.
func TestRoll_FullIndex(t *testing.T) {
	for _, c := range []struct{ bytes, entries int }{{8 * 5, 2}, {8 * 9, 5}, {12 * 20, 19}} {
		b := newBed(t, Config{IndexBytesMax: c.bytes, IndexIntervalBytes: 1})
		for i := range 50 {
			b.append(at(epoch2023 + int64(i)))
		}
		if err := b.l.maintain(); err != nil {
			t.Fatal(err)
		}
		for _, s := range b.l.view.Load().segments {
			h, err := s.Acquire()
			if err != nil {
				t.Fatal(err)
			}
			n, times := h.Offsets.Len(), h.Times.Len()
			if !s.Unsealed() && n != c.entries || times*12 > c.bytes {
				t.Errorf("index of %d bytes: %d entries, %d of time", c.bytes, n, times)
			}
			if err := h.Release(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestLoad_EmptyActiveSegment checks that an active segment without an index, with an empty or
// with an allocated one is used, and that the log never creates a second segment with the same
// base.
func TestLoad_EmptyActiveSegment(t *testing.T) {
	for _, index := range [][]byte{nil, {}, make([]byte, 800)} {
		m := newMachine(t, small)
		m.ok(m.appendMany(20))
		m.ok(m.l.Roll())
		m.ok(m.l.Roll())
		m.ok(m.close())
		base := fmt.Sprintf("%020d", m.end())
		for _, ext := range []string{".index", ".timeindex"} {
			if index == nil {
				m.remove(base + ext)
			} else {
				m.write(base+ext, index)
			}
		}
		m.ok(m.open())
		n := len(m.names(".log"))
		m.ok(m.append())
		if got := len(m.names(".log")); got != n {
			t.Errorf("%d segments, then %d", n, got)
		}
		m.compare()
		m.goOn()
	}
}

// TestSnapshots checks that the newest two snapshots are kept, that none is ahead of the synced
// log, and that each has the state of a replay up to its offset.
func TestSnapshots(t *testing.T) {
	m := newMachine(t, withOS(small))
	synced := int64(0)
	m.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if n, ok := segment.ParseName(strings.TrimSuffix(op.To, ".tmp")[max(len(op.To)-29, 0):]); op.Kind == faultfs.Rename && ok && n.Kind == segment.KindSnapshot {
			if n.Offset > m.l.Frontiers().Durable {
				t.Errorf("snapshot at %d, the log is durable to %d", n.Offset, m.l.Frontiers().Durable)
			}
			synced++
		}
		return nil
	}})
	for range 30 {
		m.ok(m.appendMany(4))
		m.ok(m.maintain())
		names := m.names(".snapshot")
		if len(names) > 3 {
			t.Errorf("snapshots %v", names)
		}
		for _, name := range names {
			n, _ := segment.ParseName(name)
			table, err := producerstate.LoadSnapshot(producerstate.Options{}, m.read(name), 0, 0)
			m.ok(err)
			var want fold
			for _, b := range m.batches {
				if b.LastOffset() < n.Offset {
					want.apply(b)
				}
			}
			have := &machine{l: &Log{table: table}}
			if got := have.producers(); !slices.Equal(got, want.sorted()) {
				t.Errorf("%s says\n%+v, want\n%+v", name, got, want.sorted())
			}
		}
	}
	if synced < 5 {
		t.Errorf("%d snapshots", synced)
	}
	m.ok(m.close())
	if names := m.names(".snapshot"); len(names) != 2 || names[1] != fmt.Sprintf("%020d.snapshot", m.end()) {
		t.Errorf("after closing: %v", names)
	}
}

// TestRoll_FailureDisablesAppends: a file of the new segment may exist, so appends to the old
// one must not continue beyond its base.
func TestRoll_FailureDisablesAppends(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(30))
	active := m.l.active.Path(segment.KindLog)
	m.fs.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Allocate, faultfs.Remove}, Forever: true,
		Match: func(op faultfs.Op) bool { return op.Name != active }}}})
	var err error
	for err == nil {
		err = m.append()
	}
	if !errors.Is(err, ErrLatched) || !errors.Is(err, syscall.EIO) {
		t.Errorf("append: %v", err)
	}
	m.fs.SetPlan(faultfs.Plan{})
	m.kill()
	m.ok(m.open())
	m.follow(true)
	m.compare()
	m.goOn()
}

// TestPrepare checks that the next segment is created in advance, and that nothing is left of
// it after a crash or a clean close.
func TestPrepare(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(30))
	m.ok(m.maintain())
	prepared := func() bool {
		_, err := m.mem.Stat("/d/" + segment.PreparedName)
		return !errors.Is(err, os.ErrNotExist)
	}
	if !prepared() {
		t.Error("no segment is prepared")
	}
	m.kill()
	m.ok(m.open())
	if prepared() {
		t.Error("recovery left a prepared segment")
	}
	m.ok(m.appendMany(30))
	m.ok(m.maintain())
	m.compare()
	m.ok(m.close())
	if prepared() {
		t.Error("a clean close left a prepared segment")
	}
}

// TestRoll_LimitsUnsealedSegments checks that only a limited number of segments wait to be
// sealed, however fast the log rolls.
func TestRoll_LimitsUnsealedSegments(t *testing.T) {
	c := Config{SegmentBytes: 1000, IndexIntervalBytes: 100}
	eitherWay(t, c, func(t *testing.T, b *bed) {
		var group sync.WaitGroup
		for range 4 {
			group.Go(func() {
				for i := range 100 {
					if _, err := b.l.Append(context.Background(), plain(2, "fills a segment soon"), AppendOptions{NoWait: i%5 > 0}); err != nil {
						t.Error(err)
						return
					}
					if n := b.l.unsealed.Load(); n > sealingMax {
						t.Errorf("%d segments wait", n)
					}
				}
			})
		}
		group.Wait()
		for range 2 * sealingMax {
			b.append(plain(2, "x"))
			if err := b.l.Roll(); err != nil {
				t.Fatal(err)
			}
			if n := b.l.unsealed.Load(); n > sealingMax {
				t.Errorf("%d segments wait", n)
			}
		}
		if n := len(bases(b.l)); n < 4*sealingMax {
			t.Errorf("only %d segments", n)
		}
		b.reopen()
		if got := len(b.read(0, ReadOptions{})); got != 400+2*sealingMax {
			t.Errorf("%d batches", got)
		}
	})
}

// TestSeal_SharesOneFlush appends during every sync, as a writer does that is faster than the disk. The
// waiting segments must not each flush what it has appended.
func TestSeal_SharesOneFlush(t *testing.T) {
	b := newDirectBed(t, Config{Durability: DurabilityOS})
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS, b.o.Workers = fsys, nil
	b.reopen()
	const rolls = sealingMax / 2
	for range rolls {
		b.append(plain(1, "sealed"))
		if err := b.l.Roll(); err != nil {
			t.Fatal(err)
		}
	}
	b.append(plain(1, "active"))
	if n := b.l.unsealed.Load(); n != rolls {
		t.Fatalf("%d segments wait, want %d", n, rolls)
	}
	active, activeSyncs := b.l.active.Path(segment.KindLog), 0
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			b.append(plain(1, "meanwhile"))
			if op.Name == active {
				activeSyncs++
			}
		}
		return nil
	}})
	err := b.l.maintain()
	fsys.SetPlan(faultfs.Plan{})
	if left := b.l.unsealed.Load(); err != nil || left != 0 || activeSyncs != 1 {
		t.Errorf("got %v, %d unsealed segments and %d syncs of the active one, want only one sync", err, left, activeSyncs)
	}
}

// TestSeal_FullDisk: an append that finds too many unsealed segments, and no space to seal
// them, is refused. The transaction can still end, and appends continue once there is space.
func TestSeal_FullDisk(t *testing.T) {
	m := newMachine(t, Config{SegmentBytes: 1000, IndexIntervalBytes: 100})
	p := batch.Producer{ID: 7, Epoch: 1}
	g, _, err := m.l.Guard(p, 0, false)
	m.ok(err)
	_, err = m.l.Append(t.Context(), transactional(p, 0, 1), AppendOptions{Guard: g})
	m.ok(err)
	m.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if strings.Contains(op.Name, "index") {
			return syscall.ENOSPC
		}
		return nil
	}})
	n := 0
	for err == nil {
		_, err = m.l.Append(t.Context(), plain(2, "fills a segment soon"), AppendOptions{})
		n++
	}
	if !errors.Is(err, ErrNoSpace) || m.l.Failed() != nil {
		t.Fatalf("append %d: %v, %v", n, err, m.l.Failed())
	}
	if waits := m.l.unsealed.Load(); waits != sealingMax {
		t.Errorf("%d segments wait", waits)
	}
	_, err = m.l.AppendMarker(t.Context(), batch.Marker{Producer: p, Commit: true, Timestamp: epoch2023}, MarkerOptions{})
	m.ok(err)
	m.fs.SetPlan(faultfs.Plan{})
	_, err = m.l.Append(t.Context(), plain(2, "there is room again"), AppendOptions{})
	m.ok(err)
	if waits := m.l.unsealed.Load(); waits > 1 {
		t.Errorf("%d segments wait", waits)
	}
}

// TestTruncate_ProducerOfDeletedRecords: records are deleted up to the high watermark, which
// rises while that is recorded, and many segments follow. A producer that only wrote deleted
// records must still be known after a truncation.
func TestTruncate_ProducerOfDeletedRecords(t *testing.T) {
	b := newBed(t, Config{SegmentBytes: 1400, Delete: true})
	b.o.Replicated = true
	hook := func() {}
	b.o.host.Checkpoints = points(func() error { hook(); return nil })
	b.reopen()
	add := func(v batch.Batch) { b.replicate(v, ReplicaOptions{}) }
	settle := func() { b.l.AdvanceHighWatermark(b.l.Frontiers().LogEnd) }
	add(idempotent(batch.Producer{ID: 99, Epoch: 3}, 0, 1))
	for range 20 {
		add(at400(epoch2023))
	}
	settle()
	hook = func() {
		hook = func() {}
		add(at400(epoch2023))
		settle()
	}
	if _, err := b.l.DeleteRecords(t.Context(), -1); err != nil {
		t.Fatal(err)
	}
	highWatermark := b.l.Frontiers().HighWatermark
	for range 12 {
		add(at400(epoch2023))
		if err := b.l.maintain(); err != nil {
			t.Fatal(err)
		}
	}
	want, known := b.l.Producer(99)
	if !known || bases(b.l)[0] == 0 {
		t.Fatalf("producer known %v, segments %v", known, bases(b.l))
	}
	if err := b.l.Truncate(t.Context(), highWatermark); err != nil {
		t.Fatal(err)
	}
	if got, known := b.l.Producer(99); !known || got != want {
		t.Errorf("after the truncation: %+v, want %+v", got, want)
	}
}

// TestRoll_ReleasesWrittenMemory rolls a segment that is already synced. Its memory must not wait for the seal,
// because that can fail on a full disk while appends wait for the memory.
func TestRoll_ReleasesWrittenMemory(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.back()
	b.append(valueOf(10))
	succeed(t, b.l.flush())
	b.l.maintainMu.Lock()
	defer b.l.maintainMu.Unlock()
	rolled := b.l.active
	succeed(t, b.l.Roll())
	succeed(t, b.l.releaseBuffer())
	if held := rolled.Buffer().MemoryBytes(); held != 0 {
		t.Errorf("the rolled segment holds %d bytes of the write buffer", held)
	}
}

// hangRoll starts an append that blocks while it renames the prepared segment. The log has two records before.
// finish lets that append continue, and returns its error.
func hangRoll(t *testing.T, level Durability) (b *bed, finish func() error) {
	b, fsys := newHangingBed(t, Config{Durability: level, SegmentBytes: 64 << 10})
	b.append(valueOf(40 << 10))
	b.append(valueOf(40 << 10))
	succeed(t, b.l.maintain())
	synctest.Wait()
	entered, released, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	hang := sync.OnceFunc(func() { close(entered); <-released })
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Rename {
			hang()
		}
		return nil
	}})
	go func() {
		_, err := b.l.Append(context.Background(), valueOf(40<<10), AppendOptions{})
		result <- err
	}()
	<-entered
	finish = sync.OnceValue(func() error { close(released); return <-result })
	if !b.l.appendMu.TryLock() {
		t.Fatalf("the append lock is held during a roll, which returned %v", finish())
	}
	b.l.appendMu.Unlock()
	return b, finish
}

func TestRoll_OthersCanGiveUpMeanwhile(t *testing.T) {
	for _, level := range []Durability{DurabilityFsync, DurabilityOS} {
		synctest.Test(t, func(t *testing.T) {
			b, finish := hangRoll(t, level)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := b.l.Append(ctx, valueOf(10), AppendOptions{}); !errors.Is(err, ctx.Err()) || err == nil || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("%v: an append during a roll returned %v, want a refusal by its context", level, err)
			}
			succeed(t, finish())
			if a := b.append(valueOf(10)); a.BaseOffset != 3 {
				t.Errorf("%v: the next append got offset %d, want 3", level, a.BaseOffset)
			}
		})
	}
}

func TestRoll_IsAwaitedByAMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		result := make(chan error)
		go func() {
			_, err := b.l.AppendMarker(t.Context(), batch.Marker{Producer: batch.Producer{ID: 1}}, MarkerOptions{Try: true})
			result <- err
		}()
		synctest.Wait()
		succeed(t, finish())
		succeed(t, <-result)
	})
}

func TestRoll_KeepsItsPreparedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		b.l.maintainMu.Lock()
		err := b.l.releasePrepared()
		b.l.maintainMu.Unlock()
		succeed(t, errors.Join(err, finish()))
	})
}

func TestRoll_IsAwaitedByALeaderThatResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		var end atomic.Int64
		go func() {
			inside{b.l}.AwaitAppends()
			end.Store(b.l.Frontiers().LogEnd)
		}()
		synctest.Wait()
		succeed(t, finish())
		if synctest.Wait(); end.Load() != 3 {
			t.Errorf("AwaitAppends returned with the log end at %d, want 3", end.Load())
		}
	})
}

func TestRoll_EndsWithItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		abandoned := make(chan error)
		go func() { abandoned <- b.l.Abandon() }()
		for !b.l.life.is(stageClosed) { // Abandon then waits for a mutex, which synctest.Wait does not notice.
			runtime.Gosched()
		}
		if err := finish(); !errors.Is(err, ErrClosed) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("the append returned %v, want a refusal with ErrClosed", err)
		}
		succeed(t, <-abandoned)
	})
}
