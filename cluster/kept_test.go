package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// A leader stores a batch that no longer fits its topic, and its producer takes nothing after the term.
func TestProducer_StoresBatchThatNoLongerFits(t *testing.T) {
	t.Parallel()
	peers, listeners := freeAddresses(1)
	node := open(t, cluster.Options{Peers: peers, Listener: listeners[0], Store: oncelog.Options{FS: shop(t.Context(), "first")}})
	var p *oncelog.Producer
	var ack oncelog.Ack
	check(node.Lead(t.Context(), func(ctx context.Context, store *oncelog.Store) error {
		check(store.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
		p = must(store.NewProducer(ctx, oncelog.ProducerOptions{Linger: time.Hour}))
		must(p.SendAndWait(ctx, "t", oncelog.Message{}))
		ack = must(p.Send(ctx, "t", oncelog.Message{Value: make([]byte, 50_000)}))
		check(store.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{SegmentBytes: 1000, BatchBytesMax: 1000})))
		return p.Flush(ctx)
	}))
	check(node.Close(t.Context()))
	if offset, err := ack.Wait(t.Context()); offset != 1 {
		t.Errorf("Wait: offset %d, %v", offset, err)
	}
	if _, err := p.Send(t.Context(), "t", oncelog.Message{}); !errors.Is(err, oncelog.ErrNotLeader) && !errors.Is(err, oncelog.ErrClosed) {
		t.Errorf("Send after the term: %v", err)
	}
	check(p.Close(t.Context()))
}
