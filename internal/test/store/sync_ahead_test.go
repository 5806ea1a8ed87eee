package store

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// backlog is a store with 40 MiB in one partition, and its file system, which implements vfs.SyncRange.
type backlog struct {
	oncelog.FS
	t       *testing.T
	options oncelog.Options
	store   *oncelog.Store
	during  func() error // runs in each step
	calls   []int64      // the end of each step in MiB, or wholeFile
}

// wholeFile stands for a sync of the segment.
const wholeFile = -1

type backlogFile struct {
	vfs.File
	of *backlog
}

func newBacklog(t *testing.T, mode oncelog.Durability) *backlog {
	b := &backlog{FS: oncelog.NewMemFS(), t: t, during: func() error { return nil }}
	b.options = oncelog.Options{FS: b, Manual: true, Durability: mode, JournalBytes: 96 << 20, TailBytes: 1 << 20}
	b.store = newStore(t, 1, b.options)
	b.grow(40)
	b.calls = nil
	return b
}

func (b *backlog) grow(mebibytes int) {
	value := strings.Repeat("x", 128<<10)
	for range 8 * mebibytes {
		mustAppend(b.t, b.store, partition(0), value)
	}
}

func (b *backlog) checkpoint() error {
	l, err := owner.Inside(b.store).Log(partition(0))
	if err != nil {
		b.t.Fatal(err)
	}
	_, err = l.Checkpoint(b.t.Context())
	return err
}

func (b *backlog) expect(err error, calls ...int64) {
	b.t.Helper()
	if err != nil || !slices.Equal(b.calls, calls) {
		b.t.Errorf("got the calls %v and the error %v, want the calls %v", b.calls, err, calls)
	}
	b.during = func() error { return nil }
}

func (b *backlog) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := b.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return backlogFile{f, b}, nil
}

func (f backlogFile) SyncRange(pos, n int64) error {
	f.of.calls = append(f.of.calls, (pos+n)>>20)
	return f.of.during()
}

func (f backlogFile) Datasync() error {
	f.of.calls = append(f.of.calls, wholeFile)
	return f.File.Datasync()
}

func TestSyncAhead_StepsDoNotReplaceTheSync(t *testing.T) {
	b := newBacklog(t, oncelog.DurabilityOS)
	b.expect(b.checkpoint(), 16, 32, wholeFile)
	b.grow(1)
	b.expect(b.checkpoint(), 16, 32, wholeFile, wholeFile)
}

func TestSyncAhead_NotWithAJournal(t *testing.T) {
	b := newBacklog(t, oncelog.DurabilityFsync)
	b.expect(b.checkpoint(), wholeFile)
}

func TestSyncAhead_FollowsAppendsUntilItHasCaughtUp(t *testing.T) {
	sample.Slow(t)
	b := newBacklog(t, oncelog.DurabilityOS)
	b.during = func() error {
		if len(b.calls) <= 5 {
			b.grow(16)
		}
		return nil
	}
	b.expect(b.checkpoint(), 16, 32, 48, 64, 80, 96, 112, wholeFile)
	b.calls = nil
	b.grow(20)
	b.expect(b.checkpoint(), 136, wholeFile)
}

func TestSyncAhead_NotWhenClosingOrForOldBytes(t *testing.T) {
	b := newBacklog(t, oncelog.DurabilityOS)
	dir := b.store.Dir()
	b.expect(b.store.Close(t.Context()), wholeFile)
	var err error
	if b.store, err = oncelog.Open(dir, b.options); err != nil {
		t.Fatal(err)
	}
	b.grow(20)
	b.calls = nil
	b.expect(errors.Join(b.checkpoint(), b.store.Close(t.Context())), 56, wholeFile)
}

func TestSyncAhead_EndsWhenACallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, oncelog.DurabilityOS)
		l, err := owner.Inside(b.store).Log(partition(0))
		if err != nil {
			t.Fatal(err)
		}
		synced := make(chan error, 2)
		b.during = func() error {
			go func() { synced <- l.Sync(t.Context()) }()
			synctest.Wait()
			return nil
		}
		b.expect(errors.Join(b.checkpoint(), <-synced), 16, wholeFile)
	})
}

// Linux reports a failed write only once, so a sync after the step would succeed.
func TestSyncAhead_FailedStepFailsThePartition(t *testing.T) {
	sample.Slow(t)
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		b := newBacklog(t, oncelog.DurabilityOS)
		b.during = func() error { return cause }
		if err := b.checkpoint(); !errors.Is(err, cause) {
			t.Errorf("the checkpoint returned %v, want %v", err, cause)
		}
		b.expect(nil, 16)
		if _, err := b.store.Append(t.Context(), partition(0), oneRecord(t), oncelog.AppendOptions{}); !errors.Is(err, oncelog.ErrLatched) {
			t.Errorf("the append after %v returned %v", cause, err)
		}
		if err := b.store.Reopen(t.Context(), partition(0)); err != nil {
			t.Fatal(err)
		}
		if got := valuesOf(t, b.store, oncelog.ReadUncommitted); len(got) != 320 {
			t.Errorf("%d of 320 records are left after %v", len(got), cause)
		}
	}
}

// TestSyncAhead_SmallStepsBesideSmallAppends looks at the steps of a backlog with DurabilityOS, after small durable
// appends at an interval.
func TestSyncAhead_SmallStepsBesideSmallAppends(t *testing.T) {
	for interval, want := range map[time.Duration]int64{100 * time.Millisecond: 4 << 20, time.Second: 16 << 20} {
		synctest.Test(t, func(t *testing.T) {
			fsys := &stepCounter{FS: oncelog.NewMemFS()}
			b := &backlog{t: t, store: newStore(t, 1, oncelog.Options{FS: fsys, JournalBytes: 1 << 20, CheckpointInterval: time.Hour})}
			err := errors.Join(
				b.store.CreateTopic(t.Context(), "small", oncelog.TopicConfig{}),
				b.store.ChangeTopic(t.Context(), "t", func(c *oncelog.TopicConfig) error {
					c.Durability = oncelog.DurabilityOS
					return nil
				}))
			if err != nil {
				t.Fatal(err)
			}
			for range 10 {
				time.Sleep(interval)
				mustAppend(t, b.store, oncelog.TopicPartition{Topic: "small"}, "value")
			}
			b.grow(20)
			if err := b.checkpoint(); err != nil || fsys.step.Load() != want {
				t.Errorf("with an append every %v, a step has %d bytes, want %d: %v", interval, fsys.step.Load(), want, err)
			}
		})
	}
}

// stepCounter notes the size of the last call of vfs.SyncRange.
type stepCounter struct {
	oncelog.FS
	step atomic.Int64
}

type stepFile struct {
	vfs.File
	of *stepCounter
}

func (c *stepCounter) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return stepFile{f, c}, nil
}

func (f stepFile) SyncRange(_, n int64) error {
	f.of.step.Store(n)
	return nil
}
