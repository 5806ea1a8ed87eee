package store

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestCommit_WhileLevelIsLowered commits a transaction while its partition changes from
// DurabilityFsync to DurabilityOS, and kills the process before each write of the journal. A
// marker at DurabilityOS outlives the process, so its decision has to be in the journal before
// it. Otherwise the records would be committed and the offsets not.
func TestCommit_WhileLevelIsLowered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, manifest := oncelog.NewMemFS(), make(chan struct{})
		var altering atomic.Bool
		var mu sync.Mutex // the journal is also filled in the background
		var killed []*oncelog.MemFS
		fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			switch {
			case !altering.Load():
			case op.Kind == faultfs.Rename && strings.Contains(op.Name, "oncelog.manifest"):
				<-manifest
			case op.Kind == faultfs.Write && strings.HasSuffix(op.Name, "oncelog.journal"):
				mu.Lock()
				defer mu.Unlock()
				killed = append(killed, mem.KillClone())
			}
			return nil
		}})
		s := newStore(t, 1, oncelog.Options{FS: fsys})
		transactOnce(t, s) // creates the state topics
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
		tx, err := p.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tx.SendTo(t.Context(), partition(0), message("", "y")); err != nil {
			t.Fatal(err)
		}
		if err := tx.SendOffsets(t.Context(), "g", oncelog.OffsetOf(partition(0), 2)); err != nil {
			t.Fatal(err)
		}

		altered, committed := make(chan error, 1), make(chan error, 1)
		altering.Store(true)
		go func() {
			altered <- s.AlterTopic(t.Context(), "t", oncelog.TopicConfig{Durability: oncelog.DurabilityOS})
		}()
		synctest.Wait()
		go func() { committed <- tx.Commit(t.Context()) }()
		synctest.Wait() // the transaction is decided, and the partition accepts no marker
		close(manifest)
		if err := <-altered; err != nil {
			t.Error(err)
		}
		if err := <-committed; err != nil {
			t.Error(err)
		}
		altering.Store(false)
		synctest.Wait()

		for i, left := range append(killed, mem.KillClone()) {
			wantWhole(t, i, left)
		}
	})
}

// wantWhole opens what a kill left, ends the ongoing transaction, and checks that group "g" has
// committed as many offsets as there are records.
func wantWhole(t *testing.T, kill int, left *oncelog.MemFS) {
	t.Helper()
	s, err := oncelog.Open("data", oncelog.Options{FS: left})
	if err != nil {
		t.Fatal(err)
	}
	newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	records := valuesOf(t, s, oncelog.ReadCommitted)
	offsets, err := s.Groups().Fetch(t.Context(), nil, "g", []oncelog.TopicPartition{partition(0)}, false)
	if err != nil {
		t.Fatal(err)
	}
	if len(records) != int(offsets[0].Offset) {
		t.Errorf("kill %d leaves the records %q and the offset %d", kill, records, offsets[0].Offset)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestTransaction_AllAtOSInStoreAtFsync: a commit flushes its partitions only if the producer asks
// for that, an abort always. A power loss that takes a marker leaves no transaction hanging.
func TestTransaction_AllAtOSInStoreAtFsync(t *testing.T) {
	for name, c := range map[string]struct {
		level   oncelog.Durability
		end     func(*oncelog.Txn, context.Context) error
		durable int64 // offset; the record has 0, and the marker 1
		left    int   // committed records after a power loss
	}{
		"commit":          {oncelog.DurabilityDefault, (*oncelog.Txn).Commit, 1, 0},
		"commit at fsync": {oncelog.DurabilityFsync, (*oncelog.Txn).Commit, 2, 1},
		"abort":           {oncelog.DurabilityDefault, (*oncelog.Txn).Abort, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			offsets := func(s *oncelog.Store) log.Frontiers {
				l, err := s.Partition(partition(0))
				check(err)
				return l.Frontiers()
			}
			ctx, mem := t.Context(), oncelog.NewMemFS()
			o := oncelog.Options{FS: mem, JournalBytes: 1 << 20, TailBytes: 1 << 20}
			s := newStore(t, 1, o)
			check(s.AlterTopic(ctx, "t", oncelog.TopicConfig{Durability: oncelog.DurabilityOS}))
			tx, err := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "p", Linger: -1, Durability: c.level}).Begin(ctx)
			check(err)
			_, err = tx.SendTo(ctx, partition(0), message("k", "v"))
			check(err)
			check(s.Sync(ctx))
			check(c.end(tx, ctx))
			if got := offsets(s); got.Durable != c.durable || got.LastStable != 2 {
				t.Errorf("%+v, want durable below %d", got, c.durable)
			}
			o.FS = mem.CrashClone(oncelog.CrashOptions{})
			after, err := oncelog.Open("data", o)
			check(err)
			defer after.Close(ctx)
			if got, values := offsets(after), valuesOf(t, after, oncelog.ReadCommitted); got.LastStable != 2 || got.Durable != 2 || len(values) != c.left {
				t.Errorf("after a power loss: %+v, records %q", got, values)
			}
		})
	}
}

// TestTransaction_AtFsyncOverTopicAtOS loses power before each sync of a commit for which the producer
// asks for DurabilityFsync. One of its two partitions has synced its record before.
func TestTransaction_AtFsyncOverTopicAtOS(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, mem := t.Context(), oncelog.NewMemFS()
	var crashes []oncelog.FS
	committing := false
	o := oncelog.Options{Manual: true, JournalBytes: 1 << 20, TailBytes: 1 << 20}
	o.FS = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if committing && op.Kind == faultfs.Sync {
			crashes = append(crashes, mem.CrashClone(oncelog.CrashOptions{}))
		}
		return nil
	}})
	s := newStore(t, 2, o)
	check(s.AlterTopic(ctx, "t", oncelog.TopicConfig{Durability: oncelog.DurabilityOS}))
	tx, err := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "p", Linger: -1, Durability: oncelog.DurabilityFsync}).Begin(ctx)
	check(err)
	for i := range 2 {
		check(s.Sync(ctx))
		_, err = tx.SendTo(ctx, partition(i), message("k", "v"))
		check(err)
	}
	committing = true
	check(tx.Commit(ctx))
	committing = false
	outcomes := map[int]int{} // by the number of committed records
	for _, o.FS = range crashes {
		after, err := oncelog.Open("data", o)
		check(err)
		outcomes[len(valuesOf(t, after, oncelog.ReadCommitted))]++
		check(after.Close(ctx))
	}
	if outcomes[0] == 0 || outcomes[1] > 0 || outcomes[2] == 0 {
		t.Errorf("crashes by the records that they leave: %v", outcomes)
	}
}
