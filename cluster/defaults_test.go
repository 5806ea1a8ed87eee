package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestLead_NextLeaderKeepsDecisions: the next leader has the offset that a deletion has moved, and knows which
// retention was lowered.
func TestLead_NextLeaderKeepsDecisions(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	ctx, first := t.Context(), oncelog.TopicPartition{Topic: "events"}
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i := range int32(3) {
		o := oncelog.Options{Logger: slog.New(slog.DiscardHandler)}
		nodes = append(nodes, open(t, cluster.Options{Node: i, Peers: peers, Listener: listeners[i], Store: o}))
	}
	on := func(i int32, do func(context.Context, *oncelog.Store) error) {
		until(t, "the node leads", func() bool {
			for _, n := range nodes {
				_ = n.Transfer(ctx, i) // Only the leader can.
			}
			return nodes[i].Status().Leader == i
		})
		check(nodes[i].Lead(ctx, do))
	}
	declare := func(store *oncelog.Store, age time.Duration) time.Duration {
		check(store.EnsureTopic(ctx, "events", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: age}))
		c, _ := store.TopicConfig("events")
		return c.RetentionAge
	}
	on(0, func(ctx context.Context, store *oncelog.Store) error {
		declare(store, 30*time.Hour)
		check(store.ChangeTopic(ctx, "events", func(c *oncelog.TopicConfig) error {
			c.RetentionAge = time.Hour
			return nil
		}))
		check(store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			_, err := tx.Send(ctx, "events", oncelog.Message{})
			return errors.Join(err, tx.SendOffsets(ctx, "mailing", oncelog.OffsetOf(first, 1)))
		}))
		_, err := must(store.Find(first)).DeleteRecords(ctx, 2)
		return err
	})
	on(1, func(ctx context.Context, store *oncelog.Store) error {
		if got := must(store.Groups().FetchAll(ctx, nil, "mailing", true)); got[0].Offset != 2 {
			t.Errorf("the group has %+v, want the offset 2", got)
		}
		if same, higher := declare(store, 30*time.Hour), declare(store, 60*time.Hour); same != time.Hour || higher != 60*time.Hour {
			t.Errorf("the declarations leave the retentions %v and %v, want 1h and 60h", same, higher)
		}
		return nil
	})
}
