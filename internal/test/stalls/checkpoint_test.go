package stalls

import (
	"context"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// slowSyncs is a file system on which the sync of a segment takes a millisecond.
type slowSyncs struct {
	vfs.Wrapper
	running, all, crowded atomic.Int64
}

func (s *slowSyncs) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return slowFile{vfs.FileWrapper{File: f}, s}, nil
}

type slowFile struct {
	vfs.FileWrapper
	fs *slowSyncs
}

func (f slowFile) Datasync() error {
	f.fs.all.Add(1)
	if f.fs.running.Add(1) > 2 {
		f.fs.crowded.Add(1)
	}
	defer f.fs.running.Add(-1)
	time.Sleep(time.Millisecond)
	return f.File.Datasync()
}

// Each append takes one block of the journal, so a half has room for about 250. Syncing all partitions takes 64 ms one
// at a time, and 8 ms at full speed.
func TestCheckpoint_YieldsUnlessJournalFills(t *testing.T) {
	const partitions = 64
	for _, c := range []struct {
		name     string
		interval time.Duration // between two appends
		bytes    int
		yields   bool
	}{
		{"light load", time.Millisecond, 100, true},
		{"ahead of the clock", 500 * time.Microsecond, 3500, false},
		{"heavy load", 50 * time.Microsecond, 100, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				slow := &slowSyncs{FS: vfs.NewMem()}
				s, err := oncelog.Open("data", oncelog.Options{FS: slow, JournalBytes: 2 << 20, RecoveryParallelism: 8})
				must(t, err)
				must(t, s.CreateTopic(t.Context(), "load", oncelog.TopicConfig{Partitions: partitions}))
				small := batchOf(t, c.bytes)
				waited := time.Duration(0)
				for i := range 1000 {
					began := time.Now()
					_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "load", Index: int32(i % partitions)}, small, oncelog.AppendOptions{})
					must(t, err)
					waited += time.Since(began)
					time.Sleep(c.interval)
				}
				all, crowded := slow.all.Load(), slow.crowded.Load()
				if yields := crowded < all/4; yields != c.yields || all < 2*partitions {
					t.Errorf("%d of %d syncs began beside two others", crowded, all)
				}
				if waited > 0 {
					t.Errorf("appends have waited for %v of simulated time", waited)
				}
				must(t, s.Close(context.Background()))
			})
		})
	}
}

// A removal may wait for two erasures with two checkpoints each. At the pace, those would take most of the time that the
// promise leaves for the work.
func TestCheckpoint_ErasureRunsAtFullSpeed(t *testing.T) {
	const partitions = 64
	synctest.Test(t, func(t *testing.T) {
		slow := &slowSyncs{FS: vfs.NewMem()}
		s, err := oncelog.Open("data", oncelog.Options{FS: slow, JournalBytes: 16 << 20, RecoveryParallelism: 8})
		must(t, err)
		must(t, s.CreateTopic(t.Context(), "load", oncelog.TopicConfig{Partitions: partitions}))
		must(t, s.CreateTopic(t.Context(), old.Topic, oncelog.TopicConfig{}))
		small := batchOf(t, 100)
		_, err = s.Append(t.Context(), old, small, oncelog.AppendOptions{})
		must(t, err)
		must(t, s.DeleteTopic(t.Context(), old.Topic))
		time.Sleep(4800 * time.Millisecond) // The erasure begins after five seconds.
		for i := range 400 {
			_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "load", Index: int32(i % partitions)}, small, oncelog.AppendOptions{})
			must(t, err)
			time.Sleep(time.Millisecond)
		}
		if all, crowded := slow.all.Load(), slow.crowded.Load(); crowded < all/2 || all < partitions {
			t.Errorf("%d of %d syncs began beside two others", crowded, all)
		}
		must(t, s.Close(context.Background()))
	})
}
