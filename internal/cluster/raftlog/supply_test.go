package raftlog

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Only Supply and Tidy change the directory while a log grows, is trimmed, is erased and begins again.
func TestTidy_AloneChangesTheDirectory(t *testing.T) {
	mem := vfs.NewMem()
	fsys := faultfs.New(mem, faultfs.Plan{})
	l := begin(t, fsys)
	add(t, l, 1, 1000)
	tidying, changes := false, 0
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Remove || op.Kind == faultfs.Open && op.Flag&os.O_CREATE != 0 || op.Kind == faultfs.SyncDir {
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
		if names, err := l.names(); err != nil || len(l.files) != 1 || len(names) != 1+emptyFiles {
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
	must(t, l.Retire())
	_, last := l.Bounds()
	must(t, l.Mark(Progress{last.Index, last.Index}))
	must(t, l.Trim(last.Index, 100*fileBytes))
	tidy()
	wantFiles("after an erasure")
	grow()
	next := Origin{origin.Replica, ID{1000, 3}}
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
	if names, err := l.names(); err != nil || len(names) != emptyFiles {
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
