package raftlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const segmentName = "segment"

// bulkBed is a log beside a segment, and the entries that it should have.
type bulkBed struct {
	t       *testing.T
	mem     *vfs.Mem
	disk    *faultfs.FS
	log     *Log
	store   vfs.FS
	segment vfs.File
	end     int64 // of the segment
	entries []*pb.Entry
	failure error
}

func newBulkBed(t *testing.T) *bulkBed {
	mem := vfs.NewMem()
	must(t, errors.Join(begin(t, mem).Close(), vfs.WriteTemp(mem, segmentName, nil), mem.SyncDir(".")))
	b := &bulkBed{t: t}
	must(t, b.load(mem))
	return b
}

func (b *bulkBed) load(mem *vfs.Mem) (err error) {
	b.mem, b.disk = mem, faultfs.New(mem, faultfs.Plan{})
	b.log = newLog(b.disk, dir, 4*fileBytes)
	b.store = b.log.StoreFS(func(err error) { b.failure = err })
	if err := b.log.Load(origin); err != nil {
		return err
	}
	b.segment, err = b.store.OpenFile(segmentName, os.O_RDWR|os.O_CREATE, 0o644)
	return err
}

// start starts a write of a small entry and two large ones, whose middles are a portion.
func (b *bulkBed) start() (*Flight, *Bulk, quorum.Portion) {
	next := b.log.Tail() + 1
	entries := []*pb.Entry{entry(next, 3, 70), entry(next+1, 3, 5000), entry(next+2, 3, 9000)}
	p := quorum.Portion{Path: segmentName, Pos: b.end}
	for _, f := range [][3]int{{1, 30, 2000}, {1, 2030, 4900}, {2, 10, 9000}} {
		p.Frames = append(p.Frames, quorum.Frame{Entry: f[0], At: f[1], Batches: entries[f[0]].Data[f[1]:f[2]]})
		p.Size += int64(f[2] - f[1])
	}
	b.end += p.Size
	plan := b.log.PlanBulk(entries, []quorum.Portion{p})
	w := b.log.StartBulk(plan, nil, b.log.Progress())
	if w == nil {
		must(b.t, b.log.MakeRoom(plan))
		w = b.log.StartBulk(plan, nil, b.log.Progress())
	}
	b.entries = append(b.entries, entries...)
	return w, plan, p
}

// put writes a portion into the page cache.
func (b *bulkBed) put(p quorum.Portion) {
	var parts [][]byte
	for _, f := range p.Frames {
		parts = append(parts, f.Batches)
	}
	_, err := b.segment.WriteVAt(parts, p.Pos)
	must(b.t, err)
}

// write makes a whole bulk write.
func (b *bulkBed) write() {
	w, plan, p := b.start()
	b.put(p)
	must(b.t, b.segment.Datasync())
	plan.Stored(0)
	w.Flush()
	w.Complete()
	must(b.t, b.log.Finish())
}

// wantEntries checks what the files have.
func (b *bulkBed) wantEntries() {
	b.t.Helper()
	b.log.Evict(b.log.Tail(), 0)
	if !equals(b.t, b.log, b.entries, 1<<20) {
		b.t.Fatalf("the log does not have its %d entries", len(b.entries))
	}
}

// wantEntriesAfterPowerLoss checks what the disk has.
func (b *bulkBed) wantEntriesAfterPowerLoss() {
	b.t.Helper()
	must(b.t, b.load(b.mem.CrashClone(vfs.CrashOptions{})))
	b.wantEntries()
}

// hasCopy reports whether a file of the log has the bulk of the last entry.
func (b *bulkBed) hasCopy() bool {
	names, err := b.log.names()
	must(b.t, err)
	return slices.ContainsFunc(slices.DeleteFunc(names, isLink), func(name string) bool {
		content, err := vfs.ReadFile(b.mem, name, 1<<20)
		must(b.t, err)
		return bytes.Contains(content, b.entries[len(b.entries)-1].Data[:6000])
	})
}

func TestBulk_WritesOnceUntilTheSegmentChanges(t *testing.T) {
	b := newBulkBed(t)
	for range 12 { // They take several files.
		b.write()
	}
	b.wantEntries()
	b.wantEntriesAfterPowerLoss()
	b.write()
	if b.hasCopy() {
		t.Fatal("the log has a copy")
	}
	must(t, errors.Join(b.store.Rename(segmentName, "other"), b.store.SyncDir(".")))
	if !b.hasCopy() {
		t.Fatal("the log has no copy")
	}
	b.wantEntries()
	b.wantEntriesAfterPowerLoss()
	must(t, b.segment.Truncate(0)) // It finds that the earlier process has filled the entries.
	b.wantEntries()
}

func TestBulk_WritesTheDataUnlessThePortionIsPinned(t *testing.T) {
	for name, c := range map[string]struct{ before, after func(*bulkBed, *Bulk) }{
		"declined": {},
		"late":     {after: func(_ *bulkBed, plan *Bulk) { plan.Stored(0) }},
		"changed in flight": {before: func(b *bulkBed, plan *Bulk) {
			plan.Stored(0)
			must(b.t, b.segment.Truncate(10_000))
		}},
		"removed first": {before: func(b *bulkBed, plan *Bulk) {
			must(b.t, b.store.Remove(segmentName))
			plan.Stored(0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBulkBed(t)
			w, plan, p := b.start()
			b.put(p)
			if c.before != nil {
				c.before(b, plan)
			}
			w.Flush()
			w.Complete()
			must(t, b.log.Finish())
			if c.after != nil {
				c.after(b, plan)
			}
			must(t, b.log.Mark(b.log.Progress()))
			b.wantEntriesAfterPowerLoss() // The segment was never synced.
		})
	}
}

func TestLoad_OutlineWithoutItsSegmentIsATornTail(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	w, _, p := b.start()
	b.put(p)
	w.Flush()
	killed := b.mem.KillClone()
	all := b.entries
	b.entries = all[:3]
	b.wantEntriesAfterPowerLoss()
	b.write()
	b.wantEntriesAfterPowerLoss()

	// After a kill the page cache has the portion, so the write counts, and Load must make it durable.
	b.entries = all
	must(t, b.load(killed))
	b.wantEntriesAfterPowerLoss()
}

func TestLoad_DamagedSegmentCostsOnlyItsEntry(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	must(t, b.log.Mark(b.log.Progress()))
	edit(t, b.mem, segmentName, flip(100))
	must(t, b.load(b.mem.KillClone()))
	_, err := b.log.Entries(origin.Index+2, origin.Index+3, 1<<20)
	if damage, ok := errors.AsType[*EntryError](err); !ok || damage.Index != origin.Index+2 {
		t.Fatalf("got %v, want damage in the second entry", err)
	}
	// The repair of the segment must not be refused, and makes the entry whole again.
	_, err = b.segment.WriteAt(b.entries[1].Data[130:131], 100)
	must(t, err)
	must(t, b.segment.Truncate(0))
	b.wantEntriesAfterPowerLoss()
}

// Each operation of a filling fails, and the power is lost. The segment must not have changed too early.
func TestFill_InterruptedAtEveryStep(t *testing.T) {
	for n := 0; ; n++ {
		b := newBulkBed(t)
		for range 3 {
			b.write()
		}
		rng := rand.New(rand.NewPCG(uint64(n), 1))
		b.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync}, N: n, Forever: true, Effect: faultfs.Torn, Rand: rng}}})
		err := b.segment.Truncate(0)
		fired := b.disk.Fired()
		if fired != (err != nil) || fired != (b.failure != nil) {
			t.Fatalf("step %d: got %v, and the node learns %v", n, err, b.failure)
		}
		b.disk.SetPlan(faultfs.Plan{})
		if again := b.segment.Truncate(0); fired && again == nil {
			t.Fatalf("step %d: a later sync is trusted", n)
		}
		must(t, b.load(b.mem.CrashClone(vfs.CrashOptions{Rand: rng, KeepUnsynced: 0.5, Tear: true})))
		must(t, errors.Join(b.segment.Truncate(0), b.segment.Sync()))
		b.wantEntriesAfterPowerLoss()
		if !fired {
			return
		}
	}
}

func TestFill_NeedsNoSpaceAndWaitsForDescriptors(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	b.log.Evict(b.log.Tail(), 0)
	b.disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Open && op.Name == segmentName {
			return syscall.EMFILE
		}
		return nil
	}})
	if _, err := b.log.Entries(origin.Index+2, origin.Index+3, 1<<20); !errors.Is(err, ErrNoRoom) {
		t.Errorf("a read gets %v, want ErrNoRoom", err)
	}
	if err := b.segment.Truncate(0); !vfs.IsOutOfFiles(err) || b.failure != nil {
		t.Errorf("a truncation gets %v, and the node learns %v", err, b.failure)
	}
	b.disk.SetPlan(faultfs.Plan{})
	b.mem.SetCapacity(b.mem.Used())
	must(t, errors.Join(b.segment.Truncate(0), b.segment.Sync()))
	b.mem.SetCapacity(1 << 30)
	b.wantEntriesAfterPowerLoss()
}

// The log goes on during a filling, and trims its file. It must not use that file again.
func TestFill_DoesNotHoldUpTheLog(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	var filled string
	b.disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Write || !strings.HasSuffix(op.Name, suffix) || filled != "" {
			return nil
		}
		filled = op.Name
		for range 100 {
			add(t, b.log, 1, 5000)
			b.entries = append(b.entries, entry(b.log.Tail(), 3, 5000))
			must(t, b.log.Trim(b.log.Tail(), 1<<30))
		}
		if slices.ContainsFunc(b.log.files, func(f *file) bool { return f.Name() == filled }) {
			t.Error("the log still has the file, or uses it again")
		}
		return nil
	}})
	must(t, b.segment.Truncate(0))
	if filled == "" {
		t.Fatal("nothing was filled")
	}
	b.wantEntriesAfterPowerLoss()
}

func TestClose_KeepsThePinsAndForgetDoesNot(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	must(t, b.log.Close())
	if b.segment.Truncate(0) == nil {
		t.Fatal("the segment is cut after Close")
	}
	b.wantEntriesAfterPowerLoss()
	must(t, errors.Join(b.log.Forget(), b.segment.Truncate(0)))
}

func FuzzDecodeOutline(f *testing.F) {
	data := []byte("0123456789")
	f.Add(appendOutline(nil, data, 7, []reference{{1, 3, 100, "t-0/0.log"}, {6, 4, 0, "t-1/0.log"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, ok := decodeOutline(b)
		if !ok || d.size > 1<<16 {
			return
		}
		data, rest, done := make([]byte, d.size), d.rest, 0
		for _, r := range d.references {
			rest = rest[copy(data[done:r.at], rest):]
			done = r.at + r.length
		}
		copy(data[done:], rest)
		if again := appendOutline(nil, data, d.sum, d.references); !bytes.Equal(again, b) {
			t.Errorf("%x is encoded again as %x", b, again)
		}
	})
}

func TestFill_FailureKeepsItsCause(t *testing.T) {
	for cause, isKept := range map[error]bool{syscall.EIO: true, syscall.EROFS: true, syscall.ENOSPC: false, syscall.ENOENT: false} {
		err := failureOf(&vfs.FailedSyncError{Cause: cause})
		if errors.Is(err, cause) != isKept || !strings.Contains(err.Error(), cause.Error()) {
			t.Errorf("after %v the error is %q, and wraps its cause: %t", cause, err, !isKept)
		}
		if vfs.IsShortage(vfs.SyncCause(err)) || datadir.ConcernsFile(vfs.SyncCause(err)) {
			t.Errorf("the store would take %q for a shortage, or for damage in a partition", err)
		}
	}
}
