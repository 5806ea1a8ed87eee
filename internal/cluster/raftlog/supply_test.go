package raftlog

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Only Supply and Tidy change the directory or allocate space while a log grows, is trimmed, is erased and begins again.
func TestTidy_AloneChangesTheDirectory(t *testing.T) {
	mem := vfs.NewMem()
	fsys := faultfs.New(mem, faultfs.Plan{})
	l := begin(t, fsys)
	add(t, l, 1, 1000)
	tidying, changes := false, 0
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Remove || op.Kind == faultfs.Open && op.Flag&os.O_CREATE != 0 || op.Kind == faultfs.SyncDir || op.Kind == faultfs.Allocate {
			if changes++; !tidying {
				t.Errorf("the writer of the log does %v of %s", op.Kind, op.Name)
			}
		}
		return nil
	}})
	tidy := func() {
		tidying = true
		for len(l.SupplyDue())+len(l.TidyDue()) > 0 {
			select {
			case <-l.SupplyDue():
				must(t, l.Supply())
			case <-l.TidyDue():
				must(t, l.Tidy())
			}
		}
		tidying = false
	}
	wantFiles := func(when string) {
		if names, err := l.names(); err != nil || len(l.files) != 1 || len(names) != 1+spareFiles {
			t.Errorf("%s, the log has %d files and the directory %v: %v", when, len(l.files), names, err)
		}
	}
	grow := func() {
		for range 30 {
			tidy()
			add(t, l, 1, 3000)
		}
	}
	grow()
	must(t, l.Trim(l.Within(fileBytes), 0))
	grow()
	prepareRetire(t, l, tidy)
	must(t, l.Retire())
	_, last := l.Bounds()
	must(t, l.Mark(Progress{last.Index, last.Index}))
	must(t, l.Trim(last.Index, 100*fileBytes))
	tidy()
	wantFiles("after an erasure")
	grow()
	next := Origin{origin.Replica, ID{1000, 3}}
	prepareRetire(t, l, tidy) // A write that finds no file ready waits for Supply, which this test does not allow.
	must(t, l.Begin(next))
	must(t, newLog(mem.KillClone(), dir, fileBytes).Load(next))
	tidy()
	if wantFiles("after a snapshot"); changes < 10 {
		t.Errorf("the directory has changed only %d times", changes)
	}
}

// A node waits for Supply when it closes, so Supply must return while the directory cannot be synced.
func TestSupply_EndsWithoutRoom(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	l := begin(t, fsys)
	created := 0
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Open && op.Flag&os.O_CREATE != 0 {
			if created++; created > 100 {
				t.Fatal("Supply creates files without end")
			}
		}
		if op.Kind == faultfs.SyncDir {
			return syscall.ENOSPC
		}
		return nil
	}})
	if err := errors.Join(l.Supply(), l.Tidy()); !errors.Is(err, ErrNoRoom) {
		t.Fatalf("Supply returns %v, want ErrNoRoom", err)
	}
	if names, err := l.names(); err != nil || len(names) != spareFiles {
		t.Errorf("the directory has %v: %v", names, err)
	}
}

// A log of an older release has no record of its end.
func TestSupply_ReplacesMissingEnd(t *testing.T) {
	mem := vfs.NewMem()
	must(t, begin(t, mem).Close())
	must(t, mem.Remove("raft/end"))
	l := newLog(mem, dir, fileBytes)
	must(t, l.Load(origin))
	add(t, l, 1, 70)
	must(t, l.Supply())
	add(t, l, 1, 70)
	if content, err := vfs.ReadFile(mem, "raft/end", blockBytes); len(content) != endBytes {
		t.Errorf("the record has %d bytes: %v", len(content), err)
	}
}

// prepareRetire calls supply until a spare file is ready.
func prepareRetire(t *testing.T, l *Log, supply func()) {
	t.Helper()
	for range 2 {
		ready, err := l.PrepareRetire()
		if must(t, err); ready {
			return
		}
		supply()
	}
	t.Fatal("Supply has not prepared a file")
}

// Files grow to their full size whether or not old ones are trimmed, and no write waits for its file.
func TestSupply_IsAheadOfAGrowingLog(t *testing.T) {
	const fullBytes = 16 * firstFileBytes
	for _, trims := range []bool{false, true} {
		l := newLog(vfs.NewMem(), dir, fullBytes)
		prepareAndBegin(t, l)
		must(t, l.Supply())
		if l.hasSpare(1) {
			t.Error("a quiet log has space in a spare file")
		}
		l.supply.wait = func(<-chan struct{}) bool { return false }
		var sizes []int64
		for sequence := uint64(0); len(sizes) < 4; add(t, l, 1, 200<<10) {
			if f := l.files[len(l.files)-1]; f.sequence != sequence {
				sequence, sizes = f.sequence, append(sizes, f.size/firstFileBytes)
			}
			if _, last := l.Bounds(); trims {
				must(t, l.Trim(last.Index, 4*fullBytes))
			}
			must(t, errors.Join(l.Supply(), l.Tidy()))
		}
		if want := []int64{1, 4, 16, 16}; !slices.Equal(sizes, want) {
			t.Errorf("trims %v: the files have %v MiB, want %v", trims, sizes, want)
		}
		must(t, l.Close())
		must(t, l.Load(origin))
	}
}

func TestGiveBack_LargeSpare(t *testing.T) {
	mem := vfs.NewMem()
	l := newLog(mem, dir, 16*firstFileBytes)
	prepareAndBegin(t, l)
	add(t, l, 3, 210<<10) // more than half of the first file
	must(t, l.Supply())
	before := mem.Used()
	promised := l.GiveBack()
	must(t, errors.Join(l.Tidy(), l.Supply()))
	if freed := before - mem.Used(); promised != 3*firstFileBytes || freed != promised {
		t.Errorf("GiveBack promised %d bytes and freed %d, want 3 MiB", promised, freed)
	}
	if again := l.GiveBack(); again != 0 {
		t.Errorf("a second call gave back %d bytes", again)
	}
	mem.SetCapacity(mem.Used())
	for range 5 { // The log continues in the small file.
		add(t, l, 1, 210<<10)
	}
	_, want := l.Bounds()
	mem.SetCapacity(0)
	must(t, l.Close())
	must(t, l.Load(origin))
	if _, last := l.Bounds(); last != want {
		t.Errorf("the log ends at %v after Load, want %v", last, want)
	}
}

// On a disk that has no space for a larger file, the log goes on in its old ones. An erasure is refused until there
// is space again.
func TestSupply_FullDisk(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	l := newLog(fsys, dir, 16*firstFileBytes)
	prepareAndBegin(t, l)
	add(t, l, 8, 200<<10)
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Allocate {
			return syscall.ENOSPC
		}
		return nil
	}})
	supply := func() {
		if err := errors.Join(l.Supply(), l.Tidy()); !errors.Is(err, ErrNoRoom) {
			must(t, err)
		}
	}
	for range 60 {
		_, last := l.Bounds()
		must(t, l.Trim(last.Index, 1<<30))
		add(t, l, 1, 200<<10)
		supply()
	}
	if ready, err := l.PrepareRetire(); ready || err != nil {
		t.Fatalf("before its order, PrepareRetire returns %v and %v", ready, err)
	}
	supply()
	if ready, err := l.PrepareRetire(); ready || !errors.Is(err, ErrNoRoom) {
		t.Fatalf("PrepareRetire returns %v and %v, want ErrNoRoom", ready, err)
	}
	fsys.SetPlan(faultfs.Plan{})
	prepareRetire(t, l, supply)
	must(t, l.Retire())
	add(t, l, 1, 70)
	_, want := l.Bounds()
	must(t, l.Close())
	must(t, l.Load(origin))
	if _, last := l.Bounds(); last != want {
		t.Errorf("the log ends at %v after Load, want %v", last, want)
	}
}

// The store on the same disk needs a few blocks to record a deletion, so entries never take the last ones.
func TestSupply_LeavesSpaceForTheStore(t *testing.T) {
	for blocks := range int64(10) {
		mem := vfs.NewMem()
		l := begin(t, mem)
		mem.SetCapacity(mem.Used() + 2*fileBytes + blocks*blockBytes)
		var err error
		for err == nil {
			_, last := l.Bounds()
			err = l.Append([]*pb.Entry{entry(last.Index+1, 3, 70)}, nil, Progress{last.Index, last.Index})
		}
		if free, _ := mem.Space(dir); !errors.Is(err, ErrNoRoom) || free == 0 {
			t.Errorf("the appends end with %v and %d free bytes, want ErrNoRoom before the disk is full", err, free)
		}
	}
}

// The header of a reused file must not name more bytes than the file has, or Load would report damage.
func TestLog_ReusesAShortenedFile(t *testing.T) {
	l := begin(t, vfs.NewMem())
	add(t, l, 10, 3000)
	must(t, l.files[0].Truncate(fileBytes/2))
	_, last := l.Bounds()
	must(t, l.Trim(last.Index, 100*fileBytes))
	old := l.files[0].Name()
	if add(t, l, 6, 3000); l.files[len(l.files)-1].Name() != old {
		t.Fatal("the shortened file was not reused")
	}
	must(t, l.Close())
	must(t, l.Load(origin))
}
