package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// mirrors are the ways in which the batch of another broker's producer reaches partition 0.
var mirrors = map[string]func(t *testing.T, s *oncelog.Store, b batch.Batch){
	"Append": func(t *testing.T, s *oncelog.Store, b batch.Batch) {
		must(s.Append(t.Context(), partition(0), b, oncelog.AppendOptions{}))
	},
	"AppendReplica": replicate,
}

func replicate(t *testing.T, s *oncelog.Store, b batch.Batch) {
	l := must(s.Partition(partition(0)))
	b.Stamp(l.Frontiers().LogEnd, batch.None)
	must(l.AppendReplica(t.Context(), b, log.ReplicaOptions{}))
}

func foreignBatch(p batch.Producer, sequence int32, values ...string) batch.Batch {
	return recordsOf(batch.BuilderOptions{Producer: p, BaseSequence: sequence, LeaderEpoch: batch.None}, values...)
}

// wantUnusedIDs takes more than two blocks of ids, and adds them to used, which must not have them yet.
func wantUnusedIDs(t *testing.T, s *oncelog.Store, used map[int64]bool) (last int64) {
	t.Helper()
	for i := range 2100 {
		var p batch.Producer
		if i < 3 {
			p = must(s.Transactions().InitProducerID(t.Context(), fmt.Sprint("id-", len(used)), txn.InitOptions{}))
		} else {
			p = must(s.Transactions().NewProducerID(t.Context()))
		}
		if p.ID < 0 || used[p.ID] {
			t.Fatalf("the store has assigned the producer id %d, which is invalid or in use", p.ID)
		}
		used[p.ID] = true
		last = p.ID
	}
	return last
}

// The store assigns no id that has arrived in a batch, wherever it lies, and no id ends the supply.
func TestProducerIDs_MirroredAreNotAssigned(t *testing.T) {
	const half = 1 << 62
	for way, mirror := range mirrors {
		for name, ids := range map[string][]int64{
			"the next ids":          {1, 2, 3, 5},
			"the end of the block":  {999, 1000},
			"later blocks":          {1500, 2001},
			"the greatest ids":      {1, math.MaxInt64, math.MaxInt64 - 1, math.MaxInt64 - 500},
			"the middle of all ids": {1, 999, half - 1, half, half + 1, half + 1200, math.MaxInt64 - 1},
		} {
			for _, restart := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/restart=%t", way, name, restart), func(t *testing.T) {
					o := oncelog.Options{FS: oncelog.NewMemFS()}
					s := newStore(t, 1, o)
					used := map[int64]bool{must(s.Transactions().NewProducerID(t.Context())).ID: true}
					for _, id := range ids {
						mirror(t, s, foreignBatch(batch.Producer{ID: id}, 0, "mirrored"))
						used[id] = true
					}
					if restart {
						mustCloseStore(t, s)
						s = must(oncelog.Open("data", o))
						defer mustCloseStore(t, s)
					}
					next := wantUnusedIDs(t, s, used) + 1
					check(s.Reopen(t.Context(), partition(0)))
					mirror(t, s, foreignBatch(batch.Producer{ID: next}, 0, "mirrored"))
					used[next] = true
					wantUnusedIDs(t, s, used)
				})
			}
		}
	}
}

// A Producer stores its record whatever another producer has appended with its id.
func TestProducer_IDTakenByAnotherProducer(t *testing.T) {
	for way, mirror := range mirrors {
		for name, c := range map[string]struct {
			before  int // records that the Producer has sent
			epoch   int16
			foreign []string
		}{
			"like its first batch": {0, 0, []string{"mirrored"}},
			"like a later batch":   {2, 0, []string{"mirrored"}},
			"with more records":    {0, 0, []string{"mirrored", "mirrored"}},
			"with a later epoch":   {0, 3, []string{"mirrored"}},
		} {
			t.Run(way+"/"+name, func(t *testing.T) {
				ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
				p := newProducer(t, s, oncelog.ProducerOptions{})
				want := slices.Repeat([]string{"before"}, c.before)
				for _, value := range want {
					must(must(p.Send(ctx, "t", message("", value))).Wait(ctx))
				}
				id := p.ID().ID
				mirror(t, s, foreignBatch(batch.Producer{ID: id, Epoch: c.epoch}, int32(c.before), c.foreign...))
				mirror(t, s, foreignBatch(batch.Producer{ID: id + 1}, 0, "next id"))
				want = append(append(want, c.foreign...), "next id", "own")

				offset, err := must(p.Send(ctx, "t", message("", "own"))).Wait(ctx)
				if err != nil || offset != int64(len(want)-1) {
					t.Errorf("Wait returns offset %d and %v, want offset %d", offset, err, len(want)-1)
				}
				if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, want) {
					t.Errorf("the log has %q, want %q", got, want)
				}
			})
		}
	}
}

// A Producer does not stay refused because another producer has an ongoing transaction with its id.
func TestProducer_IDTakenByOngoingTransaction(t *testing.T) {
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{})
	must(must(p.Send(ctx, "t", message("", "first"))).Wait(ctx))
	// The sequence numbers wrap, so the Producer's next batch follows this one.
	o := batch.BuilderOptions{Producer: p.ID(), BaseSequence: math.MaxInt32, Transactional: true}
	replicate(t, s, recordsOf(o, "mirrored", "mirrored"))
	if offset, err := must(p.Send(ctx, "t", message("", "own"))).Wait(ctx); err != nil || offset != 3 {
		t.Errorf("Wait returns offset %d and %v, want offset 3", offset, err)
	}
}

// A transaction cannot change its producer id, so it fails, and the next one succeeds. The error must
// not say that the record is stored.
func TestTxn_IDTakenByAnotherProducer(t *testing.T) {
	for way, mirror := range mirrors {
		for _, foreign := range [][]string{{"mirrored"}, {"mirrored", "mirrored"}} {
			s := newStore(t, 1, oncelog.Options{})
			p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "x"})
			mirror(t, s, foreignBatch(p.ID(), 0, foreign...))
			send := func(ctx context.Context, tx *oncelog.Txn) error {
				_, err := tx.Send(ctx, "t", message("", "own"))
				return err
			}
			err := p.Transact(t.Context(), send)
			if oncelog.ClassOf(err) != oncelog.ClassAbortable || errors.Is(err, oncelog.ErrDuplicate) {
				t.Errorf("%s: the first transaction returns %v", way, err)
			}
			check(p.Transact(t.Context(), send))
			want := append(foreign, "own")
			if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, want) {
				t.Errorf("%s: the log has %q, want %q", way, got, want)
			}
		}
	}
}
