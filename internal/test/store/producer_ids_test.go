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
	"github.com/oncelog/oncelog/internal/basics/owner"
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
	l := must(owner.Inside(s).Log(partition(0)))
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

// sendToBoth returns a function for Transact that appends a value to the topics "other" and "t".
func sendToBoth(value string) func(context.Context, *oncelog.Txn) error {
	return func(ctx context.Context, tx *oncelog.Txn) error {
		for _, topic := range []string{"other", "t"} {
			ack, err := tx.Send(ctx, topic, message("", value))
			if err != nil {
				return err
			}
			_, _ = ack.Wait(ctx) // Commit must report a loss too.
		}
		return nil
	}
}

// wantSettled compares the committed records of the topics "t" and "other". No transaction may be ongoing.
func wantSettled(t *testing.T, s *oncelog.Store, inT, inOther []string) {
	t.Helper()
	for topic, want := range map[string][]string{"t": inT, "other": inOther} {
		if ongoing := must(must(s.Find(oncelog.TopicPartition{Topic: topic})).Ongoing()); len(ongoing) > 0 {
			t.Errorf("%v holds back the readers of %s", ongoing, topic)
		}
		var got []string
		for r, err := range newReader(t, s, oncelog.ReaderOptions{Topic: topic, Isolation: oncelog.ReadCommitted}).Records(t.Context()) {
			check(err)
			got = append(got, string(r.Value))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", topic, got, want)
		}
	}
}

// A mirrored batch with a newer epoch costs a transactional id one transaction, which holds back no reader.
func TestTxn_IDTakenWithNewerEpoch(t *testing.T) {
	for way, mirror := range mirrors {
		for _, next := range []string{"same producer", "new producer", "restart"} {
			t.Run(way+"/"+next, func(t *testing.T) {
				ctx, o, id := t.Context(), oncelog.Options{FS: oncelog.NewMemFS()}, oncelog.ProducerOptions{TransactionalID: "x"}
				s := newStore(t, 1, o)
				check(s.CreateTopic(ctx, "other", oncelog.TopicConfig{}))
				first := newProducer(t, s, id)
				mirror(t, s, foreignBatch(batch.Producer{ID: first.ID().ID, Epoch: 50}, 0, "mirrored"))
				if err := first.Transact(ctx, sendToBoth("refused")); oncelog.ClassOf(err) != oncelog.ClassAbortable {
					t.Errorf("the first transaction returns %v", err)
				}
				wantSettled(t, s, []string{"mirrored"}, nil)

				p := first
				switch next {
				case "new producer":
					p = newProducer(t, s, id)
					wantIs(t, first.Transact(ctx, sendToBoth("zombie")), txn.ErrProducerFenced)
				case "restart":
					mustCloseStore(t, s)
					s = must(oncelog.Open("data", o))
					defer mustCloseStore(t, s)
					p = newProducer(t, s, id)
					if err := p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
						_, err := tx.Send(ctx, "t", message("", "refused"))
						return err
					}); err == nil {
						t.Fatal("the transaction has committed, although the coordinator cannot know the mirrored epoch yet")
					}
				}
				check(p.Transact(ctx, sendToBoth("own")))
				wantSettled(t, s, []string{"mirrored", "own"}, []string{"own"})
			})
		}
	}
}

// A producer that drives the coordinator itself gets a new producer id too, also if it repeats its request.
func TestInitProducerID_IDTakenWithNewerEpoch(t *testing.T) {
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
	old := must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{}))
	replicate(t, s, foreignBatch(batch.Producer{ID: old.ID, Epoch: 50}, 0, "mirrored"))
	appendAs := func(p batch.Producer) error {
		b := recordsOf(batch.BuilderOptions{Producer: p, Transactional: true}, "own")
		_, err := s.Append(ctx, partition(0), b, oncelog.AppendOptions{TransactionalID: "x"})
		return err
	}
	wantIs(t, appendAs(old), oncelog.ErrFenced)
	must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{Expected: &old}))
	check(appendAs(must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{Expected: &old}))))
}

// Commit fails if a replica's batch has ended or taken over the transaction in one of its partitions.
func TestTxn_ReplicaEndsOngoingTransaction(t *testing.T) {
	for name, c := range map[string]struct {
		epochs         int16 // above that of the transaction
		marker, goesOn bool
		inTransaction  bool
	}{
		"abort marker":                   {marker: true},
		"abort marker between batches":   {marker: true, goesOn: true},
		"abort marker with next epoch":   {marker: true, epochs: 1},
		"abort marker with newer epoch":  {marker: true, epochs: 50},
		"batch with newer epoch":         {epochs: 50},
		"transaction with a newer epoch": {epochs: 50, inTransaction: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
			check(s.CreateTopic(ctx, "other", oncelog.TopicConfig{}))
			p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "x"})
			foreign := p.ID()
			foreign.Epoch += c.epochs
			b := recordsOf(batch.BuilderOptions{Producer: foreign, Transactional: c.inTransaction}, "mirrored")
			if c.marker {
				b = batch.AppendMarker(nil, batch.Marker{Producer: foreign, Timestamp: b.MaxTimestamp()})
			}
			err := p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				check(sendToBoth("before")(ctx, tx))
				replicate(t, s, b)
				if c.goesOn {
					return sendToBoth("after")(ctx, tx)
				}
				return nil
			})
			if oncelog.ClassOf(err) != oncelog.ClassAbortable {
				t.Errorf("the transaction returns %v, want an abortable error", err)
			}
			check(p.Transact(ctx, sendToBoth("next")))
			want := []string{"next"}
			if !c.marker && !c.inTransaction {
				want = []string{"mirrored", "next"}
			}
			wantSettled(t, s, want, []string{"next"})
		})
	}
}
