package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// Costs of partitions that nothing uses.

// TestClose_Untouched checks that Open and Close after a clean stop change nothing in the
// directories of partitions that were not used meanwhile.
func TestClose_Untouched(t *testing.T) {
	const partitions, used = 20, 7
	var mu sync.Mutex
	changed := map[string]string{} // by name of the directory: the last change in it
	fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		switch op.Kind {
		case faultfs.Read, faultfs.Stat, faultfs.ReadDir, faultfs.Map, faultfs.Close:
		case faultfs.Open:
			if op.Flag&(os.O_CREATE|os.O_TRUNC) == 0 {
				break
			}
			fallthrough
		default:
			changed[filepath.Base(filepath.Dir(op.Name))] = fmt.Sprint(op.Kind, " ", op.Name)
		}
		return nil
	}})
	s := newStore(t, partitions, oncelog.Options{FS: fsys, Durability: oncelog.DurabilityOS})
	for i := range partitions - 1 { // the last one never has a record
		mustAppend(t, s, partition(i), "x")
	}
	reopen := func() {
		t.Helper()
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		var err error
		if s, err = oncelog.Open("data", oncelog.Options{FS: fsys, Durability: oncelog.DurabilityOS}); err != nil {
			t.Fatal(err)
		}
	}
	reopen()
	mu.Lock()
	clear(changed)
	mu.Unlock()
	mustAppend(t, s, partition(used), "y")
	reopen()
	if got := len(valuesOf(t, s, oncelog.ReadUncommitted)); got != partitions {
		t.Errorf("%d records, want %d", got, partitions)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	mu.Lock()
	defer mu.Unlock()
	for i := range partitions {
		if change := changed[fmt.Sprint("t-", i)]; (change != "") != (i == used) {
			t.Errorf("partition %d, used: %t, last change: %q", i, i == used, change)
		}
	}
}

// TestClose_NewPartition checks that a partition without records has the files that Kafka expects
// after a clean stop.
func TestClose_NewPartition(t *testing.T) {
	mem := oncelog.NewMemFS()
	s := newStore(t, 1, oncelog.Options{FS: mem})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	report, err := log.Verify(t.Context(), owner.Inside(&log.Options{FS: mem, Dir: "data/t-0", Partition: partition(0), ReadOnly: true}).
		With(loghost.Options{Clean: true, OwnOnly: true}), log.VerifyOptions{})
	if err != nil || report.Damage+report.Warnings > 0 {
		t.Errorf("findings %+v, %v", report.Findings, err)
	}
}

// TestClose_RolledOnly checks a partition that got new segments and no records.
func TestClose_RolledOnly(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS()}
	s := newStore(t, 1, o)
	mustAppend(t, s, partition(0), "x")
	for range 2 {
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		report, err := log.Verify(t.Context(), owner.Inside(&log.Options{FS: o.FS, Dir: "data/t-0", Partition: partition(0), ReadOnly: true}).
			With(loghost.Options{Clean: true, OwnOnly: true}), log.VerifyOptions{})
		if err != nil || report.Damage+report.Warnings > 0 {
			t.Errorf("findings %+v, %v", report.Findings, err)
		}
		if s, err = oncelog.Open("data", o); err != nil {
			t.Fatal(err)
		}
		l, err := owner.Inside(s).Log(partition(0))
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Roll(); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	entries, err := o.FS.ReadDir("data/t-0")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.Name() == "oncelog.next" {
			t.Error("a clean close leaves a prepared segment")
		}
	}
}

// TestClose_RefusedSegment loses power after a clean stop. Before it, an append needed a new
// segment and found no space: its file, which was removed, must not come back.
func TestClose_RefusedSegment(t *testing.T) {
	mem, clock := vfs.NewMem(), newClock(time.Now())
	var full atomic.Bool
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if !full.Load() || op.Kind != faultfs.Allocate {
			return nil
		}
		// Where a file system cannot allocate, zeros are written as far as there is space.
		f, err := mem.OpenFile(op.Name, os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt(make([]byte, 4096), 0)
			err = errors.Join(err, f.Close())
		}
		return errors.Join(err, syscall.ENOSPC)
	}})
	o := oncelog.Options{FS: fsys, Durability: oncelog.DurabilityOS, TailBytes: 256 << 10, Now: clock.Now}
	s, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{SegmentAge: time.Minute, Timestamps: batch.LogAppendTime}); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, s, partition(0), "x")
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s, err = oncelog.Open("data", o); err != nil {
		t.Fatal(err)
	}
	clock.ms.Add(time.Hour.Milliseconds())
	full.Store(true)
	if _, err := s.Append(t.Context(), partition(0), recordsOf(batch.Plain, "y"), oncelog.AppendOptions{}); !errors.Is(err, oncelog.ErrNoSpace) {
		t.Fatal(err)
	}
	full.Store(false)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(20) {
		o.FS = mem.CrashClone(vfs.CrashOptions{Rand: rand.New(rand.NewPCG(seed, 1)), KeepUnsynced: 0.7})
		s, err := oncelog.Open("data", o)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Append(t.Context(), partition(0), recordsOf(batch.Plain, "y"), oncelog.AppendOptions{}); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// TestClose_ExpiredProducers checks that producers that expired in a partition without appends
// do not come back with the next opening.
func TestClose_ExpiredProducers(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS()}
	s := newStore(t, 1, o)
	producer := batch.Producer{ID: 7}
	if _, err := s.Append(t.Context(), partition(0), recordsOf(batch.BuilderOptions{Producer: producer, LeaderEpoch: batch.None}, "x"), oncelog.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	known := func() bool {
		t.Helper()
		p, err := s.Find(partition(0))
		if err != nil {
			t.Fatal(err)
		}
		_, known, err := p.Producer(producer.ID)
		if err != nil {
			t.Fatal(err)
		}
		return known
	}
	reopen := func(expiration time.Duration) {
		t.Helper()
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		var err error
		o.ProducerExpiration = expiration
		if s, err = oncelog.Open("data", o); err != nil {
			t.Fatal(err)
		}
	}
	reopen(0)
	if !known() {
		t.Fatal("unknown after a clean stop")
	}
	reopen(time.Millisecond)
	for deadline := time.Now().Add(time.Minute); known(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the producer does not expire")
		}
	}
	reopen(0)
	if known() {
		t.Error("an expired producer is back")
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestOpen_EpochsBeyondEnd opens a partition without records whose file of leader epochs has an entry
// that is not its own. It must not count when the log has grown past it.
func TestOpen_EpochsBeyondEnd(t *testing.T) {
	mem := vfs.NewMem()
	o := oncelog.Options{FS: mem}
	s := newStore(t, 1, o)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := vfs.Replace(mem, "data/t-0/leader-epoch-checkpoint", []byte("0\n1\n5 7\n")); err != nil {
		t.Fatal(err)
	}
	s, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		mustAppend(t, s, partition(0), "x")
	}
	o.FS = mem.KillClone()
	after, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	p, err := after.Find(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	epochs, err := p.Epochs()
	if err != nil || len(epochs) != 1 || epochs[0].Epoch != 0 {
		t.Errorf("%+v, %v", epochs, err)
	}
	mustAppend(t, after, partition(0), "x")
	after.Close(t.Context())
	s.Close(t.Context())
}

// TestOpen_RolledIndexes checks that recovery reports no index as lost that a new segment did not
// have yet.
func TestOpen_RolledIndexes(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS(), CheckpointBytes: 1}
	s := newStore(t, 1, o)
	defer s.Close(t.Context())
	l, err := owner.Inside(s).Log(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, s, partition(0), "x")
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, s, partition(0), "y")
	for written := s.Metrics().CheckpointWrites; l.Metrics().Checkpoints < 2 || s.Metrics().CheckpointWrites < written+2; {
		time.Sleep(time.Millisecond)
		mustAppend(t, s, partition(0), "z")
	}
	var rebuilt []oncelog.Event
	o.FS = o.FS.(*oncelog.MemFS).KillClone()
	o.Events = func(e oncelog.Event) {
		if e.Kind == oncelog.EventIndexRebuilt {
			rebuilt = append(rebuilt, e)
		}
	}
	again, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Close(t.Context()); err != nil || len(rebuilt) > 0 {
		t.Errorf("%v, %v", rebuilt, err)
	}
}
