package store

import (
	"context"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// TestStateTopics_Trimmed checks that the state topics stay small however many transactions
// there are, and lose nothing that is still needed, also after a power loss, at any level.
func TestStateTopics_Trimmed(t *testing.T) {
	sample.Slow(t)
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		for _, direct := range []bool{false, true} {
			t.Run(fmt.Sprint(level, ", direct ", direct), func(t *testing.T) {
				const least = 40
				mem := oncelog.NewMemFS()
				o := oncelog.Options{FS: mem, Durability: level, Direct: direct, Manual: true}
				o.Transactions.StateRecords = least
				s := newStore(t, 1, o)
				transact := func(id string, offset int64) {
					t.Helper()
					p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: id, Linger: -1})
					if err := p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
						_, err := tx.Send(ctx, "t", message("", id))
						if err != nil {
							return err
						}
						return tx.SendOffsets(ctx, id, oncelog.OffsetOf(partition(0), offset))
					}); err != nil {
						t.Fatal(err)
					}
					if err := p.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				for i := range 5 {
					transact(fmt.Sprint("idle", i), int64(i))
				}
				l, err := owner.Inside(s).Log(partition(0)) // so that groups have read nothing that is lost
				if err == nil {
					err = l.Await(t.Context(), l.Frontiers().LogEnd, oncelog.DurabilityFsync)
				}
				if err != nil {
					t.Fatal(err)
				}
				before := describe(t, s, "idle3")
				for i := range 30 * least {
					if transact("busy", int64(i)); i%least == 0 {
						s.Work(t.Context())
					}
				}
				s.Work(t.Context())
				wantShort := func(s *oncelog.Store) {
					t.Helper()
					for _, name := range []string{"__transaction_state", "__consumer_offsets"} {
						l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: name})
						if err != nil {
							t.Fatal(err)
						}
						if f := l.Frontiers(); f.LogStart == 0 || f.LogEnd-f.LogStart > 2*least {
							t.Errorf("%s goes from %d to %d", name, f.LogStart, f.LogEnd)
						}
					}
				}
				wantShort(s)
				for name, left := range map[string]*oncelog.MemFS{"kill": mem.KillClone(), "power loss": mem.CrashClone(vfs.CrashOptions{})} {
					o.FS = left
					again, err := oncelog.Open("data", o)
					if err != nil {
						t.Fatalf("after a %s: %v", name, err)
					}
					wantShort(again)
					got, renewed := describe(t, again, "idle3"), name == "power loss" && o.Durability == oncelog.DurabilityOS
					if same := got.Producer == before.Producer && got.State == txn.CompleteCommit; same == renewed || !got.Updated.Equal(before.Updated) {
						t.Errorf("after a %s: %+v, was %+v", name, got, before)
					}
					for i := range 5 {
						if got, err := committed(t, again, fmt.Sprint("idle", i), true, partition(0)); got != int64(i) || err != nil {
							t.Errorf("after a %s: idle%d has committed %d, %v", name, i, got, err)
						}
					}
					if err := again.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	}
}

func describe(t *testing.T, s *oncelog.Store, id string) txn.Description {
	t.Helper()
	d, err := s.Transactions().Describe(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return d
}
