package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestGroups_OffsetsExpire checks that unused offsets expire, but not pending ones.
func TestGroups_OffsetsExpire(t *testing.T) {
	clock := newClock(time.UnixMilli(1_700_000_000_000))
	s := newStore(t, 2, oncelog.Options{Now: clock.Now, OffsetsRetention: time.Hour})
	ctx := context.Background()
	commit := func(group string, index int, offset int64) {
		t.Helper()
		if err := s.Groups().Commit(ctx, group, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(index), offset)}, oncelog.CommitOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	commit("g", 0, 1)
	commit("g", 1, 1)
	live := func(d time.Duration) { // a single step of the clock does not count as idle time
		for ; d > 0; d -= time.Minute {
			clock.add(time.Minute)
			if n, err := s.Groups().Expire(ctx); n != 0 || err != nil {
				t.Fatalf("%d expired, %v", n, err)
			}
		}
	}
	live(59 * time.Minute)
	commit("g", 1, 2)
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	tx, err := p.Begin(ctx)
	if err == nil {
		err = tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 9))
	}
	if err != nil {
		t.Fatal(err)
	}
	live(2 * time.Minute)
	if n, err := s.Groups().Expire(ctx); n != 0 || err != nil {
		t.Errorf("%d expired, %v, while a transaction commits there", n, err)
	}
	if err := tx.Abort(ctx); err != nil {
		t.Fatal(err)
	}
	if n, err := s.Groups().Expire(ctx); n != 1 || err != nil {
		t.Errorf("%d expired, %v, want 1", n, err)
	}
	wantCommitted(t, s, "g", partition(0), -1)
	wantCommitted(t, s, "g", partition(1), 2)
}

// TestGroups_QuietTopic checks that committed offsets stay while a reader of the group is open,
// even if there are no new records, and for the whole retention time after that, also over a
// restart.
func TestGroups_QuietTopic(t *testing.T) {
	clock := newClock(time.UnixMilli(1_700_000_000_000))
	o := oncelog.Options{FS: oncelog.NewMemFS(), Now: clock.Now, OffsetsRetention: 4 * time.Hour}
	s := newStore(t, 2, o)
	commit := []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1), oncelog.OffsetOf(partition(1), 2)}
	if err := s.Groups().Commit(t.Context(), "g", commit, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", Group: "g"})
	expire := func(want int) {
		t.Helper()
		if n, err := s.Groups().Expire(t.Context()); n != want || err != nil {
			t.Errorf("%d expired, %v, want %d", n, err, want)
		}
	}
	for range 10 {
		clock.add(time.Hour)
		expire(0)
	}
	r.Close()
	r.Close()
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	clock.add(time.Hour)
	expire(0)
	wantCommitted(t, s, "g", partition(0), 1)
	wantCommitted(t, s, "g", partition(1), 2)
	clock.add(8 * 24 * time.Hour) // the clock was set, so no time was idle
	expire(0)
	gone := 0
	for range 48 {
		clock.add(5 * time.Minute)
		n, err := s.Groups().Expire(t.Context())
		if gone += n; err != nil {
			t.Fatal(err)
		}
	}
	if gone != 2 {
		t.Errorf("%d expired in four hours, want 2", gone)
	}
}

// TestDeleteTopic_CommittedOffsets checks that committed offsets of a deleted topic do not
// apply to a new topic with the same name, wherever a crash interrupts the deletion.
func TestDeleteTopic_CommittedOffsets(t *testing.T) {
	sample.Slow(t)
	mem := oncelog.NewMemFS()
	left := map[string]*oncelog.MemFS{}
	var mu sync.Mutex
	watching := false
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if watching && op.Kind != faultfs.Read && op.Kind != faultfs.Stat {
			left[fmt.Sprintf("%d: %v %s", len(left), op.Kind, op.Name)] = mem.KillClone()
		}
		return nil
	}})
	s := newStore(t, 1, oncelog.Options{FS: fsys})
	if err := s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 5)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	watch := func(on bool) {
		mu.Lock()
		defer mu.Unlock()
		watching = on
	}
	watch(true)
	if err := s.DeleteTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	watch(false)
	if len(left) < 5 {
		t.Fatalf("%d moments", len(left))
	}
	for what, m := range left {
		s, err := oncelog.Open("data", oncelog.Options{FS: m})
		if err != nil {
			t.Fatal(err)
		}
		want := int64(-1)
		if err := s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}); errors.Is(err, oncelog.ErrTopicExists) {
			want = 5 // the topic was not deleted
		} else if err != nil {
			t.Fatal(err)
		}
		wantCommitted(t, s, "g", partition(0), want)
		if t.Failed() {
			t.Fatalf("crash at %s", what)
		}
		if err := s.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestGroups_PowerLoss: if the last records that a group has read are lost in a power loss, it
// must get the records that replace them. A group that had not read them continues at its
// offset.
func TestGroups_PowerLoss(t *testing.T) {
	sample.Slow(t)
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		mem := oncelog.NewMemFS()
		s := newStore(t, 1, oncelog.Options{FS: mem, Durability: level})
		ctx := t.Context()
		if err := s.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{Durability: oncelog.DurabilityOS})); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, s, partition(0), "a", "b", "c")
		if err := s.Sync(ctx); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, s, partition(0), "lost", "lost", "lost")
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Durability: oncelog.DurabilityFsync})
		if err := p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			return tx.SendOffsets(ctx, "txn", oncelog.OffsetOf(partition(0), 6))
		}); err != nil {
			t.Fatal(err)
		}
		for group, offset := range map[string]int64{"behind": 2, "at the end": 6} {
			o := oncelog.CommitOptions{Durability: oncelog.DurabilityFsync}
			if err := s.Groups().Commit(ctx, group, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), offset)}, o); err != nil {
				t.Fatal(err)
			}
		}
		o := oncelog.Options{FS: mem.CrashClone(vfs.CrashOptions{}), Durability: level}
		for range 2 { // also after another restart
			again, err := oncelog.Open("data", o)
			if err != nil {
				t.Fatal(err)
			}
			for group, want := range map[string]int64{"behind": 2, "at the end": 3, "txn": 3} {
				wantCommitted(t, again, group, partition(0), want)
			}
			mustAppend(t, again, partition(0), "new", "new", "new", "new")
			if err := again.Close(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestGroups_KilledAfterPowerLoss: if the process is killed, or fails, while it opens a store
// after a power loss, the next one must still reset the groups.
func TestGroups_KilledAfterPowerLoss(t *testing.T) {
	o := oncelog.Options{TailBytes: 1 << 20}
	mem := oncelog.NewMemFS()
	o.FS = mem
	s := newStore(t, 1, o)
	if err := s.ChangeTopic(t.Context(), "t", replace.With(oncelog.TopicConfig{Durability: oncelog.DurabilityOS})); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, s, partition(0), "lost", "lost", "lost")
	if err := s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 3)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	mem = mem.CrashClone(vfs.CrashOptions{})
	left := map[string]*oncelog.MemFS{}
	var mu sync.Mutex
	taken := false // the recovery of the write buffer is complete
	o.FS = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == faultfs.Sync && op.Name == "data/oncelog.tail" {
			taken = true
		}
		if !taken || op.Kind != faultfs.Write && op.Kind != faultfs.Sync {
			return nil
		}
		left[fmt.Sprintf("%d: %v %s", len(left), op.Kind, op.Name)] = mem.KillClone()
		if op.Name == "data/oncelog.journal" {
			return syscall.EIO
		}
		return nil
	}})
	if _, err := oncelog.Open("data", o); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	mu.Lock()
	defer mu.Unlock()
	left["after it had failed"] = mem.KillClone()
	for what, m := range left {
		o.FS = m
		s, err := oncelog.Open("data", o)
		if err != nil {
			t.Fatalf("killed at %s: %v", what, err)
		}
		if got, err := committed(t, s, "g", true, partition(0)); got != 0 || err != nil {
			t.Errorf("killed at %s: committed %d, %v, want 0", what, got, err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if len(left) < 3 {
		t.Errorf("%d moments", len(left))
	}
}
