package store

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// withAndWithoutGoroutines runs a test against a store that works by itself, and against one with Options.Manual.
// pass lets time pass, and calls Work of the manual store once each second.
func withAndWithoutGoroutines(t *testing.T, options func() oncelog.Options, test func(t *testing.T, s *oncelog.Store, pass func(time.Duration))) {
	for name, manual := range map[string]bool{"goroutines": false, "manual": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := options()
				o.Manual = manual
				s := newStore(t, 1, o)
				test(t, s, func(d time.Duration) {
					for ; d > 0; d -= time.Second {
						time.Sleep(time.Second)
						if manual {
							s.Work(t.Context())
						}
					}
					synctest.Wait()
				})
			})
		})
	}
}

func TestWork_AppliesRetentionAtItsInterval(t *testing.T) {
	options := func() oncelog.Options { return oncelog.Options{RetentionInterval: time.Minute} }
	withAndWithoutGoroutines(t, options, func(t *testing.T, s *oncelog.Store, pass func(time.Duration)) {
		tp := oncelog.TopicPartition{Topic: "short"}
		check(s.CreateTopic(t.Context(), tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 64 << 10, SegmentBytes: 64 << 10}))
		for range 30 {
			mustAppend(t, s, tp, strings.Repeat("x", 10_000))
		}
		p := must(s.Find(tp))
		for _, step := range []struct {
			after   time.Duration
			removed bool
		}{{58 * time.Second, false}, {4 * time.Second, true}} {
			pass(step.after)
			f := must(p.Offsets())
			if (f.LogStart > 0) != step.removed {
				t.Fatalf("the log starts at %d; retention was due: %t", f.LogStart, step.removed)
			}
		}
	})
}

func TestWork_MakesTimedCheckpoints(t *testing.T) {
	var mem *vfs.Mem
	options := func() oncelog.Options {
		mem = vfs.NewMem()
		return oncelog.Options{FS: mem, CheckpointInterval: 10 * time.Second}
	}
	withAndWithoutGoroutines(t, options, func(t *testing.T, s *oncelog.Store, pass func(time.Duration)) {
		isRecorded := func() bool {
			points := must(vfs.ReadFile(mem, "data/"+checkpoint.RecoveryPointFile, 1<<20))
			return strings.Contains(string(points), "t 0 3\n")
		}
		mustAppend(t, s, partition(0), "a", "b", "c")
		pass(8 * time.Second)
		if isRecorded() {
			t.Error("the checkpoint came before its interval")
		}
		pass(3 * time.Second)
		if !isRecorded() {
			t.Error("there is no checkpoint after its interval")
		}
	})
}

func TestWork_ExpiresProducers(t *testing.T) {
	options := func() oncelog.Options { return oncelog.Options{ProducerExpiration: 20 * time.Second} }
	withAndWithoutGoroutines(t, options, func(t *testing.T, s *oncelog.Store, pass func(time.Duration)) {
		_, err := s.Append(t.Context(), partition(0), recordsOf(batch.BuilderOptions{Producer: batch.Producer{ID: 7}}, "a"), oncelog.AppendOptions{})
		check(err)
		p := must(s.Find(partition(0)))
		for _, want := range []int{1, 0} {
			pass(15 * time.Second)
			m := must(p.Metrics())
			if m.Producers != want {
				t.Fatalf("the partition has %d producers, want %d", m.Producers, want)
			}
		}
	})
}

func TestWork_ReportsThatOffsetsCannotExpire(t *testing.T) {
	var disk *faultfs.FS
	var failures chan oncelog.Event
	options := func() oncelog.Options {
		disk = faultfs.New(vfs.NewMem(), faultfs.Plan{})
		failures = make(chan oncelog.Event, 100)
		return oncelog.Options{FS: disk, Direct: true, OffsetsRetention: time.Minute, Events: func(e oncelog.Event) {
			if e.Kind == oncelog.EventMaintenanceFailed && e.File == "expiry of committed offsets" {
				failures <- e
			}
		}}
	}
	withAndWithoutGoroutines(t, options, func(t *testing.T, s *oncelog.Store, pass func(time.Duration)) {
		check(s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{{Partition: partition(0)}}, oncelog.CommitOptions{}))
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, "__consumer_offsets") {
				return syscall.EIO
			}
			return nil
		}})
		pass(21 * time.Minute)
		if len(failures) != 1 {
			t.Fatalf("there are %d events, want one for the series of failures", len(failures))
		}
		if e := <-failures; !errors.Is(e.Err, syscall.EIO) {
			t.Errorf("the event has the error %v, want that of the disk", e.Err)
		}
	})
}

// TestWork_AfterClose checks that Work leaves alone a directory that another process may have opened.
func TestWork_AfterClose(t *testing.T) {
	disk := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	clock := newClock(time.Now())
	s := newStore(t, 1, oncelog.Options{FS: disk, Manual: true, Now: clock.Now})
	mustAppend(t, s, partition(0), "a")
	check(s.Close(t.Context()))
	disk.SetPlan(faultfs.Plan{})
	clock.add(time.Hour)
	s.Work(t.Context())
	if n := disk.Count(); n > 0 {
		t.Errorf("Work has made %d calls of the file system", n)
	}
}
