package store

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// openWithApples opens a store on the machine's disk, with one record in the topic "t".
func openWithApples(t *testing.T, dir string, o oncelog.Options) *oncelog.Store {
	t.Helper()
	s, err := oncelog.Open(dir, o)
	check(err)
	check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
	mustAppend(t, s, partition(0), "apples")
	return s
}

// cover puts an empty directory at a path, as a mount does. It returns a function that undoes that.
func cover(path string) (uncover func()) {
	check(errors.Join(os.Rename(path, path+".hidden"), os.Mkdir(path, 0o755)))
	return func() { check(errors.Join(os.Remove(path), os.Rename(path+".hidden", path))) }
}

func TestHiddenStore_RefusesAppends(t *testing.T) {
	for name, c := range map[string]struct {
		opened, covered string
		o               oncelog.Options
	}{
		"its directory":        {"disk/data", "disk/data", oncelog.Options{}},
		"its parent":           {"disk/data", "disk", oncelog.Options{}},
		"the parent of a link": {"link", "disk", oncelog.Options{}},
		"os durability":        {"disk/data", "disk/data", oncelog.Options{Durability: oncelog.DurabilityOS}},
		"direct":               {"disk/data", "disk/data", oncelog.Options{Direct: true}},
		"manual":               {"disk/data", "disk/data", oncelog.Options{Manual: true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, root := t.Context(), t.TempDir()
				check(errors.Join(os.MkdirAll(filepath.Join(root, "disk/data"), 0o755), os.Symlink("disk/data", filepath.Join(root, "link"))))
				dir := filepath.Join(root, c.opened)
				s := openWithApples(t, dir, c.o)
				defer s.Close(context.Background())
				uncover := cover(filepath.Join(root, c.covered))
				time.Sleep(1500 * time.Millisecond)
				if c.o.Manual {
					s.Work(ctx)
				}
				_, err := s.Append(ctx, partition(0), recordsOf(batch.Plain, "pears"), oncelog.AppendOptions{})
				wantIs(t, err, oncelog.ErrLatched)
				wantIs(t, s.Metrics().JournalErr, vfs.ErrPathTaken)

				wantIs(t, s.Reopen(ctx, partition(0)), oncelog.ErrLatched)
				wantIs(t, s.CreateTopic(ctx, "u", oncelog.TopicConfig{}), oncelog.ErrLatched)
				time.Sleep(2 * time.Minute) // Checkpoints are due meanwhile.
				if entries := must(os.ReadDir(filepath.Join(root, c.covered))); len(entries) > 0 {
					t.Errorf("the store has written %s into the other directory", entries[0].Name())
				}

				uncover()
				time.Sleep(1500 * time.Millisecond)
				if c.o.Manual {
					s.Work(ctx)
				}
				mustAppend(t, s, partition(0), "plums")
				check(errors.Join(s.Metrics().JournalErr, s.CreateTopic(ctx, "u", oncelog.TopicConfig{}), s.Close(ctx)))
				wantInDirectory(t, dir, "apples", "plums")
			})
		})
	}
}

// wantInDirectory opens a store, and checks the values of the topic "t".
func wantInDirectory(t *testing.T, dir string, want ...string) {
	t.Helper()
	s := must(oncelog.Open(dir, oncelog.Options{}))
	wantValues(t, s, want...)
	check(s.Close(t.Context()))
}

// A producer and its transactions go on after a symbolic link has led elsewhere.
func TestHiddenStore_ServesAfterLinkIsBack(t *testing.T) {
	for _, durability := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		synctest.Test(t, func(t *testing.T) {
			ctx, root := t.Context(), t.TempDir()
			link := filepath.Join(root, "current")
			point := func(release string) {
				check(os.MkdirAll(filepath.Join(root, release), 0o755))
				check(errors.Join(os.Symlink(release, link+".new"), os.Rename(link+".new", link)))
			}
			point("one")
			dir := filepath.Join(link, "data")
			s := openWithApples(t, dir, oncelog.Options{Durability: durability})
			defer s.Close(context.Background())
			p := must(s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "shop"}))
			commit := func(value string) {
				check(p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
					_, err := tx.Send(ctx, "t", oncelog.Message{Value: []byte(value)})
					return err
				}))
			}
			commit("pears")
			point("two")
			time.Sleep(1500 * time.Millisecond)
			wantIs(t, s.Metrics().JournalErr, vfs.ErrPathTaken)
			point("one")
			time.Sleep(1500 * time.Millisecond)
			commit("plums")
			check(s.Close(ctx))
			wantInDirectory(t, dir, "apples", "pears", "plums")
		})
	}
}

// Without another directory at the path, only a partition that needs a new file fails.
func TestHiddenStore_ServesAfterFailedRoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "data")
		s := openWithApples(t, dir, oncelog.Options{})
		defer s.Close(context.Background())
		check(os.Rename(dir, dir+".away"))
		wantIs(t, must(owner.Inside(s).Log(partition(0))).Roll(), oncelog.ErrLatched)
		time.Sleep(5 * time.Second)
		check(os.Rename(dir+".away", dir))
		time.Sleep(1500 * time.Millisecond)
		mustAppend(t, s, partition(0), "plums")
		check(s.Close(t.Context()))
		wantInDirectory(t, dir, "apples", "plums")
	})
}

// Another writer may have changed the directory, so the removal of its lock file must not end the failure.
func TestHiddenStore_StaysFailedAfterOtherWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s := openWithApples(t, dir, oncelog.Options{})
		defer s.Close(context.Background())
		lock := filepath.Join(dir, ".lock")
		check(errors.Join(os.Remove(lock), os.WriteFile(lock, nil, 0o644)))
		time.Sleep(1500 * time.Millisecond)
		check(os.Remove(lock))
		time.Sleep(5 * time.Second)
		wantIs(t, s.Metrics().JournalErr, vfs.ErrPathTaken)
		wantIs(t, s.Reopen(t.Context(), partition(0)), oncelog.ErrLatched)
	})
}

// In these accidents, no other directory is at the store's path. Each function begins one, and returns its end.
func TestHiddenStore_SurvivesWhatProvesNothing(t *testing.T) {
	onStat := func(disk *faultfs.FS, do func() error) {
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Stat {
				return do()
			}
			return nil
		}})
	}
	for name, begin := range map[string]func(t *testing.T, root string, disk *faultfs.FS) (end func()){
		"renamed parent": func(_ *testing.T, root string, _ *faultfs.FS) func() {
			check(os.Rename(root, root+".new"))
			return func() { check(os.Rename(root+".new", root)) }
		},
		"relative path": func(t *testing.T, root string, _ *faultfs.FS) func() {
			other := t.TempDir()
			check(errors.Join(os.Mkdir(filepath.Join(other, "data"), 0o755), os.Chdir(other)))
			return func() { check(os.Chdir(root)) }
		},
		"removed lock file": func(_ *testing.T, root string, _ *faultfs.FS) func() {
			check(os.Remove(filepath.Join(root, "data", ".lock")))
			return func() {}
		},
		"failing stat": func(_ *testing.T, _ string, disk *faultfs.FS) func() {
			onStat(disk, func() error { return syscall.EIO })
			return func() { disk.SetPlan(faultfs.Plan{}) }
		},
		"hanging stat": func(_ *testing.T, _ string, disk *faultfs.FS) func() {
			resume := make(chan struct{})
			onStat(disk, func() error { <-resume; return nil })
			return func() { close(resume) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			dir := filepath.Join(root, "data")
			if name == "relative path" {
				t.Chdir(root)
				dir = "data"
			}
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New(vfs.Machine(), faultfs.Plan{})
				s := openWithApples(t, dir, oncelog.Options{FS: disk})
				time.Sleep(time.Minute) // The background work of the first append ends.
				end := begin(t, root, disk)
				time.Sleep(5 * time.Second)
				mustAppend(t, s, partition(0), "pears")
				end()
				time.Sleep(5 * time.Second)
				mustAppend(t, s, partition(0), "plums")
				wantIs(t, errors.Join(s.Metrics().JournalErr, s.Close(t.Context())), nil)
			})
		})
	}
}

func TestHiddenStore_CostsOneStatEachSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats atomic.Int64
		disk := faultfs.New(vfs.Machine(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Stat {
				stats.Add(1)
			}
			return nil
		}})
		s := openWithApples(t, t.TempDir(), oncelog.Options{FS: disk})
		defer s.Close(context.Background())
		time.Sleep(90*time.Second + time.Millisecond)
		stats.Store(0)
		time.Sleep(10 * time.Second)
		if n := stats.Load(); n > 10 {
			t.Errorf("ten idle seconds take %d calls of Stat", n)
		}
	})
}
