package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

func TestClose_AppendsRecordsOfOpenProducers(t *testing.T) {
	t.Parallel()
	peers, listeners := freeAddresses(1)
	o := cluster.Options{Peers: peers, Listener: listeners[0], Store: oncelog.Options{FS: shop(t.Context(), "first")}}
	node := open(t, o) // Its cleanup closes the node a second time.
	check(node.Lead(t.Context(), func(ctx context.Context, store *oncelog.Store) error {
		p := must(store.NewProducer(ctx, oncelog.ProducerOptions{Linger: time.Hour}))
		_, err := p.Send(ctx, "orders", oncelog.Message{Value: []byte("last")})
		return err
	}))
	check(node.Close(t.Context()))

	store := must(oncelog.Open("data", oncelog.Options{FS: o.Store.FS, ReadOnly: true}))
	defer store.Close(t.Context())
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "orders"}))
	defer reader.Close()
	if n := must(reader.Lag()); n != 2 {
		t.Errorf("%d of 2 records are stored", n)
	}
}
