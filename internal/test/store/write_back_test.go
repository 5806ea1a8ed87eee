package store

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// startingFS has files that implement vfs.StartSync.
type startingFS struct {
	oncelog.FS
	ends []int64 // of the ranges
	err  error
}

type startingFile struct {
	vfs.File
	fs *startingFS
}

func (s *startingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return startingFile{f, s}, nil
}

func (f startingFile) StartSync(pos, n int64) error {
	f.fs.ends = append(f.fs.ends, pos+n)
	return f.fs.err
}

// TestWriteBack_StartsSync: at level fsync pieces start for the device soon after they are written,
// so that no checkpoint has much to write: two together, or each if many partitions are written.
func TestWriteBack_StartsSync(t *testing.T) {
	for _, c := range []struct {
		level               oncelog.Durability
		partitions, appends int
		want                []int64
	}{
		{oncelog.DurabilityFsync, 1, 12, []int64{512 << 10, 1 << 20}},
		{oncelog.DurabilityFsync, 8, 10, []int64{256 << 10, 512 << 10, 768 << 10}},
		{oncelog.DurabilityOS, 1, 25, nil},
	} {
		fsys := &startingFS{FS: oncelog.NewMemFS()}
		s := newStore(t, c.partitions, oncelog.Options{FS: fsys, Manual: true, Durability: c.level, JournalBytes: 16 << 20})
		for i := range c.partitions {
			mustAppend(t, s, partition(i), "x")
		}
		for range c.appends {
			mustAppend(t, s, partition(0), strings.Repeat("x", 100<<10))
			s.Work(t.Context())
		}
		if !slices.Equal(slices.Compact(fsys.ends), c.want) {
			t.Errorf("%+v: started up to %v", c, fsys.ends)
		}
	}
}

// TestWriteBack_StartSyncFails fails the start of a second copy, and that of a portion which is written once. Even on a
// full disk the kernel may have dropped the bytes, so the partition fails and the journal keeps them.
func TestWriteBack_StartSyncFails(t *testing.T) {
	const appends = 8
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		for name, once := range map[string]bool{"second copy": false, "portion": true} {
			t.Run(name+"/"+cause.Error(), func(t *testing.T) {
				fsys := &startingFS{FS: oncelog.NewMemFS(), err: cause}
				s := newStore(t, 1, oncelog.Options{FS: fsys, Manual: true, JournalBytes: 16 << 20})
				b := recordOf(t, strings.Repeat("x", 100<<10))
				for i := range appends {
					o := oncelog.AppendOptions{NoWait: once && i < appends-1}
					if _, err := s.Append(t.Context(), partition(0), b, o); err != nil && !errors.Is(err, oncelog.ErrOutcomeUnknown) {
						t.Fatal(err)
					}
				}
				if started := len(fsys.ends) > 0; started != once {
					t.Fatalf("the flushes have started the ranges up to %v", fsys.ends)
				}
				s.Work(t.Context())
				fsys.err = nil
				if _, err := s.Append(t.Context(), partition(0), b, oncelog.AppendOptions{}); !errors.Is(err, oncelog.ErrLatched) || !errors.Is(err, cause) {
					t.Errorf("the append after the failure: %v", err)
				}
				if n := s.Metrics().WrittenOnceBytes; n > 0 {
					t.Errorf("the journal has left %d bytes to the segment", n)
				}
				if err := s.Reopen(t.Context(), partition(0)); err != nil {
					t.Fatal(err)
				}
				mustAppend(t, s, partition(0), "next")
				if got := valuesOf(t, s, oncelog.ReadUncommitted); len(got) != appends+1 {
					t.Errorf("%d of %d records are left", len(got), appends+1)
				}
			})
		}
	}
}

func oneRecord(t *testing.T) batch.Batch { return recordOf(t, "value") }

func recordOf(t testing.TB, value string) batch.Batch {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(1_700_000_000_000, nil, []byte(value))
	b, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestWriteBack_MorePartitionsThanSlots: the partitions that have a slot keep it for many appends,
// and one without gets a slot when the others are idle.
func TestWriteBack_MorePartitionsThanSlots(t *testing.T) {
	const partitions, rounds = 20, 100 // 15 slots
	fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s := newStore(t, partitions, oncelog.Options{FS: fsys, Manual: true, Durability: oncelog.DurabilityOS, TailBytes: 1 << 20})
	writes := func(appends int, to func(i int) int) int {
		before := fsys.Count(faultfs.Write)
		for i := range appends {
			mustAppend(t, s, partition(to(i)), "value")
			s.Work(t.Context())
		}
		return fsys.Count(faultfs.Write) - before
	}
	if n := writes(partitions*rounds, func(i int) int { return i % partitions }); n > partitions*rounds/3 {
		t.Errorf("%d writes for %d appends, of which a quarter has no slot", n, partitions*rounds)
	}
	for p := range partitions {
		writes(250, func(int) int { return p })
		if n := writes(10, func(int) int { return p }); n > 0 {
			t.Errorf("partition %d is the only busy one, and made %d writes", p, n)
		}
	}
}

// TestSubscribe_LogEndBeforeFlush: an append that moves no other frontier wakes waiters for the log
// end.
func TestSubscribe_LogEndBeforeFlush(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{FS: oncelog.NewMemFS(), Manual: true, JournalBytes: 1 << 20})
	l, err := owner.Inside(s).Log(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	ready := make(chan int, 1)
	var watch log.Watch
	watch.Start(l, log.FrontierLogEnd, 0, ready, 0)
	defer watch.Stop()
	if _, err := s.Append(t.Context(), partition(0), oneRecord(t), oncelog.AppendOptions{NoWait: true}); err != nil {
		t.Fatal(err)
	}
	if f := l.Frontiers(); len(ready) != 1 || f.Durable != 0 {
		t.Errorf("%d wake-ups at %+v", len(ready), f)
	}
}
