package stalls

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// The log of each test has one full segment, which needs two steps to be freed.
const (
	segmentBytes     = 10 << 20
	batchesOfSegment = 10
)

// watchedFS records how the blocks of large segments are freed.
type watchedFS struct {
	vfs.Wrapper
	mem *vfs.Mem
	// onClose is called before the last descriptor of a removed segment is closed. It may be nil.
	onClose func()

	mu                  sync.Mutex
	byRemove, shortened int
}

func newWatchedFS() *watchedFS {
	mem := vfs.NewMem()
	return &watchedFS{FS: mem, mem: mem}
}

func (w *watchedFS) Remove(name string) error {
	before := w.mem.Used()
	err := w.FS.Remove(name)
	if strings.Contains(name, ".log") && before-w.mem.Used() > segmentBytes/2 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.byRemove++
	}
	return err
}

func (w *watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil || flag != os.O_RDWR {
		return f, err
	}
	return watchedFile{vfs.FileWrapper{File: f}, w}, nil
}

type watchedFile struct {
	vfs.FileWrapper
	fs *watchedFS
}

func (f watchedFile) Truncate(size int64) error {
	if f.CheckOrphan() == nil {
		f.fs.mu.Lock()
		f.fs.shortened++
		f.fs.mu.Unlock()
	}
	return f.File.Truncate(size)
}

func (f watchedFile) Close() error {
	if f.fs.onClose != nil && f.CheckOrphan() == nil {
		f.fs.onClose()
	}
	return f.File.Close()
}

// checkFreed calls remove, and checks that the segment is then freed in steps, and not by its removal.
func (w *watchedFS) checkFreed(t *testing.T, remove func() error) {
	t.Helper()
	synctest.Wait()
	before := w.mem.Used()
	must(t, remove())
	time.Sleep(2 * time.Second)
	w.mu.Lock()
	defer w.mu.Unlock()
	if freed := before - w.mem.Used(); w.byRemove > 0 || w.shortened == 0 || freed < segmentBytes/2 {
		t.Errorf("%d segments were freed by their removal, %d steps were taken, and %d bytes are free", w.byRemove, w.shortened, freed)
	}
}

var old = oncelog.TopicPartition{Topic: "old"}

func openFilled(t *testing.T, o oncelog.Options, config oncelog.TopicConfig) *oncelog.Store {
	o.JournalBytes = 1 << 20
	o.RetentionInterval = time.Second
	s, err := oncelog.Open("data", o)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close(context.Background())) })
	fill(t, s, config)
	return s
}

func fill(t *testing.T, s *oncelog.Store, config oncelog.TopicConfig) {
	config.SegmentBytes = segmentBytes
	must(t, s.CreateTopic(t.Context(), old.Topic, config))
	large := batchOf(t, 1<<20-200)
	for range batchesOfSegment + 1 {
		_, err := s.Append(t.Context(), old, large, oncelog.AppendOptions{})
		must(t, err)
	}
}

func deleteSegment(s *oncelog.Store) error {
	return s.DeleteRecords(context.Background(), []oncelog.Deletion{{Partition: old, Below: batchesOfSegment}})[0].Err
}

func TestStore_FreesSegmentsInSteps(t *testing.T) {
	ctx := context.Background()
	for name, remove := range map[string]func(*oncelog.Store) error{
		"DeleteRecords": deleteSegment,
		"DeleteTopic":   func(s *oncelog.Store) error { return s.DeleteTopic(ctx, old.Topic) },
		"retention": func(s *oncelog.Store) error {
			return s.ChangeTopic(ctx, old.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1}))
		},
		"compaction": func(s *oncelog.Store) error {
			_, err := s.Compact(ctx, old, oncelog.CompactOptions{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWatchedFS()
				s := openFilled(t, oncelog.Options{FS: w}, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete | oncelog.CleanupCompact})
				w.checkFreed(t, func() error { return remove(s) })
			})
		})
	}
}

func openFilledLog(t *testing.T, o log.Options) *log.Log {
	o.Config.SegmentBytes = segmentBytes
	l, err := log.Open("log", o)
	must(t, err)
	t.Cleanup(func() {
		_, err := l.Close(context.Background())
		must(t, err)
	})
	fillSegment := func(batches, size int) {
		for range batches {
			_, err := l.Append(t.Context(), batchOf(t, size), log.AppendOptions{})
			must(t, err)
		}
		must(t, l.Roll())
	}
	fillSegment(1, 1) // A truncation keeps the first segment.
	fillSegment(batchesOfSegment, 1<<20-200)
	return l
}

func TestLog_FreesSegmentsInSteps(t *testing.T) {
	ctx := context.Background()
	for name, remove := range map[string]func(*log.Log) error{
		"Rewind": func(l *log.Log) error { return l.Rewind(ctx, 0) },
		"Reset":  func(l *log.Log) error { return l.Reset(ctx, 100) },
		"DeleteRecords": func(l *log.Log) error {
			_, err := l.DeleteRecords(ctx, -1)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWatchedFS()
				l := openFilledLog(t, log.Options{FS: w})
				w.checkFreed(t, func() error { return remove(l) })
			})
		})
	}
}

// A manual store has no goroutine, so the caller frees the blocks once it has released the log.
func TestStore_ManualFreesWithoutLock(t *testing.T) {
	w := newWatchedFS()
	s := openFilled(t, oncelog.Options{FS: w, Manual: true}, oncelog.TopicConfig{})
	l, err := owner.Inside(s).Log(old)
	must(t, err)
	closed := 0
	w.onClose = func() {
		closed++
		owner.Inside(l).Points() // It takes the lock that the journal's checkpoint needs.
	}
	must(t, deleteSegment(s))
	if closed != 1 || w.byRemove > 0 {
		t.Errorf("%d segments were freed after their removal, and %d by it", closed, w.byRemove)
	}
}

// hiddenSpace is a file system with a quota, which its free space does not show.
type hiddenSpace struct{ vfs.Wrapper }

func (hiddenSpace) Space(string) (free, total int64) { return -1, -1 }

// The clock stands still, so the space can only come from the operation that lacks it.
func TestFullDisk_GetsRemovedSegmentsAtOnce(t *testing.T) {
	t.Run("append", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mem := vfs.NewMem()
			s := openFilled(t, oncelog.Options{FS: mem}, oncelog.TopicConfig{})
			must(t, deleteSegment(s))
			mem.SetCapacity(mem.Used())
			for range batchesOfSegment - 2 {
				_, err := s.Append(t.Context(), old, batchOf(t, 1<<20-200), oncelog.AppendOptions{})
				must(t, err)
			}
			mem.SetCapacity(0)
		})
	})
	t.Run("Reset", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mem := vfs.NewMem()
			l := openFilledLog(t, log.Options{FS: hiddenSpace{vfs.Wrapper{FS: mem}}})
			synctest.Wait()
			mem.SetCapacity(segmentBytes / 2)
			must(t, l.Reset(t.Context(), 100))
		})
	})
}

func TestStore_KeepsLinkedSegmentWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		s := openFilled(t, oncelog.Options{FS: mem}, oncelog.TopicConfig{})
		synctest.Wait()
		must(t, mem.Link(filepath.Join("data", old.String(), "00000000000000000000.log"), "backup"))
		must(t, deleteSegment(s))
		time.Sleep(2 * time.Second)
		info, err := mem.Stat("backup")
		must(t, err)
		if want := int64(batchesOfSegment * len(batchOf(t, 1<<20-200))); info.Size() != want {
			t.Errorf("the backup has %d bytes, want %d", info.Size(), want)
		}
	})
}
