package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// TestSendOnce_ChangeOfLeader moves the lead to a node whose clock is a day ahead, to one whose clock is a day behind,
// and back. Each leader repeats all earlier ids, and adds one.
func TestSendOnce_ChangeOfLeader(t *testing.T) {
	t.Parallel()
	disks := []oncelog.FS{shop(t.Context()), nil, nil}
	peers, listeners := freeAddresses(3)
	var nodes []*cluster.Node
	for i, ahead := range []time.Duration{0, 24 * time.Hour, -24 * time.Hour} {
		o := oncelog.Options{FS: disks[i], Now: func() time.Time { return time.Now().Add(ahead) }}
		nodes = append(nodes, open(t, cluster.Options{Node: int32(i), Peers: peers, Listener: listeners[i], Store: o}))
	}
	until(t, "all are in sync", func() bool { return nodes[0].Status().AllInSync() && nodes[0].Status().Tolerates == 1 })
	for round, leader := range []int32{0, 1, 2, 0} {
		until(t, "the lead has moved", func() bool { return nodes[0].Transfer(t.Context(), leader) == nil })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		attempts := 0
		err := nodes[leader].Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
			attempts++ // A busy machine can cause an election.
			if err := errors.Join(store.EnsureTopic(ctx, "orders", oncelog.TopicConfig{}), store.LoadOnceIDs(ctx, "orders")); err != nil {
				return err
			}
			producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
			if err != nil {
				return err
			}
			defer producer.Close(ctx)
			var acks []oncelog.Ack
			for n := range round + 1 {
				id := strconv.Itoa(n)
				ack, isRepeat, err := producer.SendOnceAsync(ctx, "orders", id, oncelog.Message{Key: []byte("key"), Value: fmt.Append(nil, round)})
				if err != nil {
					return err
				}
				if isRepeat != (n < round) && attempts == 1 {
					return fmt.Errorf("id %d has isRepeat %t", n, isRepeat)
				}
				again, _, err := producer.SendOnce(ctx, "orders", id, oncelog.Message{})
				if err != nil {
					return err
				}
				acks = append(acks, ack, again)
			}
			for i, ack := range acks {
				r, err := ack.Record(ctx)
				if err != nil {
					return err
				}
				if n := i / 2; r.Offset != int64(n) || string(r.Value) != strconv.Itoa(n) {
					return fmt.Errorf("id %d has the record of round %s at offset %d", n, r.Value, r.Offset)
				}
			}
			return nil
		})
		cancel()
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}
