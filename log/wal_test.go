package log

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// portionBed is a log whose journal flushes only when a caller waits.
type portionBed struct {
	*bed
	mem     *vfs.Mem
	journal func() *wal.Journal
	offsets []int64 // of the appended batches
	bytes   int64

	mu   sync.Mutex
	ops  []faultfs.Op
	fail func(faultfs.Op) error
}

func newPortionBed(t *testing.T, memory int64) *portionBed {
	b := &portionBed{bed: newDirectBed(t, Config{})}
	b.mem = b.fs.(*vfs.Mem)
	b.mem.SetWindows()
	b.o.FS = faultfs.New(b.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.ops = append(b.ops, op); b.fail != nil {
			return b.fail(op)
		}
		return nil
	}})
	r := newRoom(t, b.o.FS, memory, 16<<20, true)
	b.backBy(r)
	b.o.host.Files.WithWindows(segment.WindowLimits{Count: 4, Stride: segment.WindowStride, ReadMin: segment.WindowReadMin})
	b.journal = r.Journal
	if err := b.mem.SyncDir("."); err != nil {
		t.Fatal(err)
	}
	return b
}

// queue appends batches without flushing them.
func (b *portionBed) queue(batches, size int) {
	b.t.Helper()
	for range batches {
		v := valueOf(size)
		a, err := b.l.Append(b.t.Context(), v, AppendOptions{NoWait: true})
		if err != nil {
			b.t.Fatal(err)
		}
		b.offsets, b.bytes = append(b.offsets, a.BaseOffset), b.bytes+int64(len(v))
	}
}

func (b *portionBed) flush() {
	b.t.Helper()
	if err := b.journal().Flush(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
}

// takeOps returns the operations since the last call, and sets the function that fails later ones.
func (b *portionBed) takeOps(fail func(faultfs.Op) error) []faultfs.Op {
	b.mu.Lock()
	defer b.mu.Unlock()
	ops := b.ops
	b.ops, b.fail = nil, fail
	return ops
}

// checkPowerLoss checks that all batches survive a power loss that keeps nothing unsynced.
func (b *portionBed) checkPowerLoss() {
	b.t.Helper()
	after := &bed{t: b.t, o: Options{Dir: b.o.Dir, Partition: b.o.Partition, host: loghost.Options{OwnOnly: true, Journaled: true}}}
	after.o.FS = b.mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepNone})
	r, err := wal.ReadRecovery(after.o.FS, "room", wal.State{Journal: true}, false)
	if err != nil {
		b.t.Fatal(err)
	}
	defer r.Close()
	after.o.host.Pieces, after.o.host.JournalEnd = r.Pieces(wal.Key{}), r.End(wal.Key{})
	for _, f := range r.References(wal.Key{}) {
		after.o.host.References = append(after.o.host.References, storage.Reference{Segment: f.Segment, Pos: f.Pos, First: f.First, CRC: f.CRC})
	}
	after.open()
	defer after.l.Abandon()
	if got := after.read(0, ReadOptions{}); !slices.Equal(got, b.offsets) {
		b.t.Errorf("after a power loss the log has the batches %v, want %v", got, b.offsets)
	}
}

func isSegment(op faultfs.Op, kind faultfs.Kind) bool {
	return op.Kind == kind && strings.HasSuffix(op.Name, ".log")
}

func TestPortion_WrittenOnce(t *testing.T) {
	b := newPortionBed(t, 64<<20)
	b.queue(1, 100)
	b.flush()
	b.l.unsyncedNames.Add(1) // as after a roll
	b.takeOps(nil)

	b.queue(10, 64<<10)
	b.flush()
	ops := b.takeOps(nil)
	var order []string
	for _, op := range ops {
		if op.Kind == faultfs.Write || op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
			order = append(order, op.Kind.String()+filepath.Ext(op.Name))
		}
	}
	want := []string{"write.log", "sync.log", "syncdir", "write.journal", "sync.journal"}
	if order = slices.Compact(order); !slices.Equal(order, want) {
		t.Errorf("the flush made the operations %v, want %v", order, want)
	}
	b.checkPowerLoss()

	b.queue(40, 64<<10)
	b.flush()
	if err := b.l.writeBack(false); err != nil {
		t.Fatal(err)
	}
	for _, o := range []ReadOptions{{}, {InPlace: true, BytesMax: 200 << 10}} {
		if got := b.read(0, o); !slices.Equal(got, b.offsets) {
			t.Errorf("read the batches %v, want %v", got, b.offsets)
		}
	}
	b.checkPowerLoss()
	if err := b.l.flush(); err != nil {
		t.Fatal(err)
	}
	var written int64
	for _, op := range append(ops, b.takeOps(nil)...) {
		if op.Kind == faultfs.Write {
			written += op.Size
		}
	}
	if written > b.bytes+b.bytes/100 {
		t.Errorf("%d bytes were written for %d", written, b.bytes)
	}
}

// TestPortion_LargeBatchesShareOneSync checks that batches of the size that clients send under load take part in the group commit.
func TestPortion_LargeBatchesShareOneSync(t *testing.T) {
	for memory, want := range map[int64]int{16 << 20: 1, 8 << 20: 5} {
		b := newPortionBed(t, memory)
		b.takeOps(nil)
		b.queue(5, 1_000_000)
		b.flush()
		syncs := slices.DeleteFunc(b.takeOps(nil), func(op faultfs.Op) bool { return !isSegment(op, faultfs.Sync) })
		if copied := b.journal().Stats().Bytes; len(syncs) != want || copied != 0 {
			t.Errorf("with %d bytes of memory, the segment had %d syncs and the journal took %d bytes, want %d and none",
				memory, len(syncs), copied, want)
		}
		b.checkPowerLoss()
	}
}

// TestPortion_LargeBatchNeverWaitsForMemory queues more large batches than the write buffer holds.
func TestPortion_LargeBatchNeverWaitsForMemory(t *testing.T) {
	b := newPortionBed(t, 16<<20)
	b.queue(20, 1_000_000)
	if waits := b.l.Metrics().MemoryWaits; waits > 0 {
		t.Errorf("%d appends waited for memory", waits)
	}
	b.flush()
	b.checkPowerLoss()
}

// TestPortion_AroundUnbufferedBatch writes portions on both sides of a batch that went straight to the segment.
func TestPortion_AroundUnbufferedBatch(t *testing.T) {
	b := newPortionBed(t, 8<<20)
	b.queue(10, 64<<10)
	b.queue(1, 2*wal.LargeBytes)
	b.queue(10, 64<<10)
	b.flush()
	if s := b.journal().Stats(); s.Referred == 0 {
		t.Errorf("nothing was written once: %+v", s)
	}
	b.checkPowerLoss()
}

func TestPortion_FallsBackToJournal(t *testing.T) {
	// Only the portion's own operation fails, and not the write-back that follows it in the background.
	failing := func(kind faultfs.Kind, err error) func(faultfs.Op) error {
		failed := false
		return func(op faultfs.Op) error {
			if isSegment(op, kind) && !failed {
				failed = true
				return err
			}
			return nil
		}
	}
	for _, c := range []struct {
		name          string
		batches, size int
		fail          func(faultfs.Op) error
		fails         bool // the log
	}{
		{name: "small portion", batches: 3, size: 64 << 10},
		{name: "tiny batches", batches: 600, size: 1 << 10},
		{name: "full disk", batches: 10, size: 64 << 10, fail: failing(faultfs.Write, syscall.ENOSPC)},
		{name: "no descriptor", batches: 10, size: 64 << 10, fail: failing(faultfs.Write, syscall.EMFILE)},
		{name: "failed write", batches: 10, size: 64 << 10, fail: failing(faultfs.Write, syscall.EIO), fails: true},
		{name: "failed sync", batches: 10, size: 64 << 10, fail: failing(faultfs.Sync, syscall.EIO), fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newPortionBed(t, 32<<20)
			b.queue(c.batches, c.size)
			queued := b.bytes
			b.takeOps(c.fail)
			b.flush()
			if s := b.journal().Stats(); s.Bytes != queued || s.Referred != 0 {
				t.Errorf("the journal took %d bytes and referred to %d, want %d and none", s.Bytes, s.Referred, queued)
			}
			if err := b.l.Failed(); errors.Is(err, syscall.EIO) != c.fails || err != nil && !c.fails {
				t.Errorf("the failure of the log is %v", err)
			}
			b.checkPowerLoss()
		})
	}
}

// TestPortion_MemoryIsReleased appends more than the memory holds. No append may have to wait for it.
func TestPortion_MemoryIsReleased(t *testing.T) {
	b := newPortionBed(t, 4<<20)
	for range 12 {
		b.queue(10, 64<<10)
		b.flush()
		if err := b.l.writeBack(false); err != nil {
			t.Fatal(err)
		}
	}
	if waits := b.l.Metrics().MemoryWaits; waits > 0 {
		t.Errorf("%d appends waited for memory", waits)
	}
	if b.journal().Stats().Referred == 0 {
		t.Error("no portion was written once")
	}
	if got := b.read(0, ReadOptions{}); !slices.Equal(got, b.offsets) {
		t.Errorf("read the batches %v, want %v", got, b.offsets)
	}
	b.checkPowerLoss()
}

func TestLoad_SkipsReferencesBelowRecoveryPoint(t *testing.T) {
	o := abandoned(t, plain(3, "x"), plain(3, "y"))
	o.host.Journaled, o.host.JournalEnd, o.host.Points.RecoveryPoint = true, 6, 3
	o.host.References = []storage.Reference{{CRC: plain(3, "other").CRC()}} // a comparison would fail
	l, err := loadLog(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Abandon(); err != nil {
		t.Fatal(err)
	}
}

// abandoned returns the options of a log that was not closed after appends of these
// batches.
func abandoned(t *testing.T, batches ...batch.Batch) Options {
	t.Helper()
	b := newDirectBed(t, Config{})
	for _, v := range batches {
		b.append(v)
	}
	if err := b.l.Abandon(); err != nil {
		t.Fatal(err)
	}
	o := b.o
	o.host.Clean, o.host.Points = false, Points{}
	return o
}

// stamped returns a batch with its offset and leader epoch, as a log stores it.
func stamped(v batch.Batch, offset int64) batch.Batch {
	s := batch.Batch(bytes.Clone(v))
	s.Stamp(offset, 0)
	return s
}

func pieceOf(pos, first int64, batches ...batch.Batch) wal.Piece {
	var all []byte
	next := first
	for _, v := range batches {
		all = append(all, v...)
		next = v.NextOffset()
	}
	return wal.Piece{Pos: pos, Length: int64(len(all)), First: first, Next: next, Source: bytes.NewReader(all), Certain: true}
}

// TestLoad_SegmentsEndBeforeJournal: batches that the journal lists but does not contain
// must be in the segments. If the segments end earlier, the log is damaged, not shorter.
func TestLoad_SegmentsEndBeforeJournal(t *testing.T) {
	o := abandoned(t, plain(3, "x"), plain(2, "y"))
	o.host.Journaled, o.host.JournalEnd = true, 7
	_, err := loadLog(o)
	c, ok := errors.AsType[*CorruptionError](err)
	if !ok || c.Offset != 5 {
		t.Fatalf("got %v, want damage at offset 5", err)
	}
	o.host.JournalEnd = 5
	l, err := loadLog(o)
	if err != nil {
		t.Fatal(err)
	}
	if end := l.Frontiers().LogEnd; end != 5 {
		t.Errorf("the log ends at %d, want 5", end)
	}
	if err := l.Abandon(); err != nil {
		t.Error(err)
	}
}

// TestLoad_BatchesAboveJournalEnd: batches above the end of the journal were never
// acknowledged. Even if they are valid, they are not part of the log; they are saved beside
// it.
func TestLoad_BatchesAboveJournalEnd(t *testing.T) {
	o := abandoned(t, plain(3, "x"), plain(2, "y"))
	o.host.Journaled, o.host.JournalEnd = true, 3
	l, err := loadLog(o)
	if err != nil {
		t.Fatal(err)
	}
	r, err := owner.Inside(l).Recover(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if end := l.Frontiers().LogEnd; end != 3 || len(r.CutFiles) != 1 || !r.ValidAfter {
		t.Errorf("the log ends at %d, recovery %+v", end, r)
	}
	if err := l.Abandon(); err != nil {
		t.Error(err)
	}
}

// TestLoad_BatchOfAnotherProgram: if the segment has a batch of another program where the
// journal has one, Load refuses the log and changes nothing. The same batch, a torn one or
// none is accepted.
func TestLoad_BatchOfAnotherProgram(t *testing.T) {
	first := plain(3, "x")
	second, other := plain(2, "y"), plain(2, "of another program")
	o := abandoned(t, first)
	size := int64(len(first))
	for _, c := range []struct {
		name    string
		there   batch.Batch // in the file, in place of the second
		foreign bool
	}{
		{"nothing", nil, false},
		{"the same", stamped(second, 3), false},
		{"torn", stamped(other, 3)[:len(other)-1], false},
		{"another", stamped(other, 3), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, err := o.FS.OpenFile(o.Dir+"/00000000000000000000.log", 2, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Truncate(size); err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(c.there, size); err != nil {
				t.Fatal(err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			o := o
			o.host.Pieces = []wal.Piece{pieceOf(size, 3, stamped(second, 3))}
			o.host.Journaled, o.host.JournalEnd = true, 5
			l, err := loadLog(o)
			e, foreign := errors.AsType[*storage.ForeignWriterError](err)
			if foreign != c.foreign || foreign && (e.Offset != 3 || e.Pos != size) || !foreign && err != nil {
				t.Fatalf("got %v", err)
			}
			if foreign {
				return
			}
			if end := l.Frontiers().LogEnd; end != 5 {
				t.Errorf("the log ends at %d, want 5", end)
			}
			if err := l.Abandon(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestLoad_EmptySegmentWrittenByAnotherProgram: a failed roll left an empty segment at the
// log end. Another program used it as the active segment; its batch there makes Load refuse
// the log.
func TestLoad_EmptySegmentWrittenByAnotherProgram(t *testing.T) {
	first := plain(3, "x")
	o := abandoned(t, first)
	o.host.Pieces = []wal.Piece{pieceOf(int64(len(first)), 3, stamped(plain(2, "y"), 3))}
	o.host.Journaled, o.host.JournalEnd = true, 5
	other := stamped(plain(2, "of another program"), 3)
	for _, there := range [][]byte{nil, make([]byte, len(other)), other[:len(other)-1], other} {
		f, err := o.FS.OpenFile(o.Dir+"/00000000000000000003.log", os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o644)
		if err == nil {
			_, err = f.WriteAt(there, 0)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		l, err := loadLog(o)
		if e, foreign := errors.AsType[*storage.ForeignWriterError](err); foreign != bytes.Equal(there, other) || foreign && (e.Offset != 3 || e.Pos != 0) || !foreign && err != nil {
			t.Fatalf("with %d bytes there: %v", len(there), err)
		}
		if err != nil {
			continue
		}
		if end := l.Frontiers().LogEnd; end != 5 {
			t.Errorf("with %d bytes there the log ends at %d, want 5", len(there), end)
		}
		if err := l.Abandon(); err != nil {
			t.Error(err)
		}
	}
}

// TestLoad_ReferenceToLargeBatch: the journal has only the position and checksum of a large
// batch. If a different valid batch is there, Load returns a ForeignWriterError; if the
// batch is torn or missing, a CorruptionError with the offset at which the log ends.
func TestLoad_ReferenceToLargeBatch(t *testing.T) {
	large, other := plain(3, "x"), plain(3, "y")
	for _, c := range []struct {
		name    string
		there   []batch.Batch
		foreign bool
		corrupt bool
	}{
		{"the same", []batch.Batch{large}, false, false},
		{"another", []batch.Batch{other}, true, false},
		{"nothing", nil, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := abandoned(t, c.there...)
			o.host.Journaled, o.host.JournalEnd = true, 3
			o.host.References = []storage.Reference{{CRC: large.CRC()}}
			l, err := loadLog(o)
			_, foreign := errors.AsType[*storage.ForeignWriterError](err)
			if foreign != c.foreign || errors.Is(err, ErrCorrupt) != c.corrupt || (err == nil) != (!c.foreign && !c.corrupt) {
				t.Errorf("loads with %v", err)
			}
			if l != nil && err == nil {
				l.Abandon()
			}
		})
	}
}
