package store

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// Costs of a transaction: flushes, records and memory.

// TestUndecided_AmongMany checks that Undecided does not copy the other ongoing transactions,
// because appends wait meanwhile.
func TestUndecided_AmongMany(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{Durability: oncelog.DurabilityOS})
	cost := func(from, to int) float64 {
		for i := from; i < to; i++ {
			id := fmt.Sprint("id-", i)
			p, err := s.Transactions().InitProducerID(t.Context(), id, txn.InitOptions{})
			if err == nil {
				b := recordsOf(batch.BuilderOptions{Producer: p, Transactional: true}, "x")
				_, err = s.Append(t.Context(), partition(0), b, oncelog.AppendOptions{TransactionalID: id})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		return testing.AllocsPerRun(10, func() {
			if u, held, err := s.Undecided(partition(0)); err != nil || !held || u.TransactionalID != "id-0" {
				t.Errorf("%+v, %t, %v", u, held, err)
			}
		})
	}
	if one, many := cost(0, 1), cost(1, 2000); many > one+2 {
		t.Errorf("%v allocations with one open transaction, %v with 2000", one, many)
	}
}

// TestTransaction_OneFlush checks that at DurabilityFsync a transaction over ten partitions,
// with offsets, costs one flush, and is visible when Commit returns.
func TestTransaction_OneFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // no flush is triggered by time
		syncs, counting := 0, false
		fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if counting && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) {
				syncs++
			}
			return nil
		}})
		s := newStore(t, 10, oncelog.Options{FS: fsys, JournalBytes: 1 << 20}) // so small that it is filled at once
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour})
		for n := range 3 { // the first one creates the journal and the state topics
			counting = n > 0
			tx, err := p.Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for i := range 10 {
				if _, err := tx.SendTo(t.Context(), partition(i), message("", fmt.Sprint(n))); err != nil {
					t.Fatal(err)
				}
			}
			if err := tx.SendOffsets(t.Context(), "g", oncelog.OffsetOf(partition(0), int64(n))); err != nil {
				t.Fatal(err)
			}
			if err := tx.Commit(t.Context()); err != nil {
				t.Fatal(err)
			}
			counting = false
			if got := len(valuesOf(t, s, oncelog.ReadCommitted)); got != 10*(n+1) {
				t.Errorf("%d records are visible after commit %d, want %d", got, n, 10*(n+1))
			}
			wantCommitted(t, s, "g", partition(0), int64(n))
		}
		if syncs != 2 {
			t.Errorf("two transactions made %d flushes, want 2", syncs)
		}
		p.Close(t.Context())
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestTransaction_ThreeStateRecords checks that a transaction over many partitions writes three
// records to the transaction log: one with all partitions, the decision, and its completion. That
// holds for batches that the commit appends, and for those that were appended before it because
// their time was over.
func TestTransaction_ThreeStateRecords(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, 10, oncelog.Options{})
			defer func() {
				if err := s.Close(t.Context()); err != nil {
					t.Error(err)
				}
			}()
			p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "p"})
			state := oncelog.TopicPartition{Topic: "__transaction_state"}
			for n := range int64(3) {
				l, err := owner.Inside(s).Log(state)
				if err != nil {
					t.Fatal(err)
				}
				before := l.Frontiers().LogEnd
				err = p.Transact(t.Context(), func(ctx context.Context, x *oncelog.Txn) error {
					for i := range int32(10) {
						if _, err := x.SendTo(ctx, oncelog.TopicPartition{Topic: "t", Index: i}, message("", "v")); err != nil {
							return err
						}
					}
					time.Sleep(pause)
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				if got := l.Frontiers().LogEnd - before; got != 3 {
					t.Errorf("with a pause of %v, transaction %d took %d records, want 3", pause, n, got)
				}
			}
			if got := len(valuesOf(t, s, oncelog.ReadCommitted)); got != 30 {
				t.Errorf("%d records are committed, want 30", got)
			}
		})
	}
}

// TestTransaction_NoAllocations checks that a transaction over two partitions allocates nothing
// if the caller provides the memory. A Producer allocates the Txn, and one small object per
// batch, which callers may keep.
func TestTransaction_NoAllocations(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector allocates")
	}
	// The file system in memory allocates when it syncs.
	s, ctx := newStore(t, 2, oncelog.Options{Durability: oncelog.DurabilityOS}), t.Context()
	producer, err := s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var build batch.Builder
	buffer := make([]byte, 0, 4096)
	value := []byte("value")
	own := testing.AllocsPerRun(500, func() {
		for i := range int32(2) {
			build.Reset(buffer[:0], batch.BuilderOptions{Producer: producer, LeaderEpoch: batch.None, Transactional: true})
			build.Add(1_700_000_000_000, nil, value)
			b, err := build.Finish()
			if err == nil {
				_, err = s.Append(ctx, partition(int(i)), b, oncelog.AppendOptions{NoWait: true, TransactionalID: "x"})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if producer, err = s.Transactions().End(ctx, "x", producer, txn.EndOptions{Commit: true, TV2: true}); err != nil {
			t.Fatal(err)
		}
	})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "p", Linger: time.Hour})
	sent := testing.AllocsPerRun(500, func() {
		x, err := p.Begin(ctx)
		for i := range int32(2) {
			if err == nil {
				_, err = x.SendTo(ctx, partition(int(i)), oncelog.Message{Value: value})
			}
		}
		if err == nil {
			err = x.Commit(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	if own > 0 || sent > 3 {
		t.Errorf("%v allocations a transaction, %v with a Producer, want 0 and 3", own, sent)
	}
}
