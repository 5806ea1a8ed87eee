package broker

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// clusterOfOne starts the only node of a cluster on the disk, and waits until it leads.
func clusterOfOne(t *testing.T, o Options) (b *Broker, dir string) {
	t.Helper()
	dir = t.TempDir() // first, so that it is removed after the node has stopped
	k := emptyBed(t, Options{})
	life := &portLife{port: k.ports[1], closed: make(chan struct{})}
	o.Cluster = &cluster.Options{Node: 1, Peers: map[int32]string{1: k.peers[1]}, Listener: life}
	b, err := Start(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	k.running[1] = b
	k.leader()
	return b, dir
}

// TestFetch_MemberIsOpenedAgainUnderAResponse closes the store of a node, and does to its segment
// what the next opening does after a failed commit. The client reads while the bytes are missing.
func TestFetch_MemberIsOpenedAgainUnderAResponse(t *testing.T) {
	sample.Slow(t)
	b, dir := clusterOfOne(t, Options{})
	store, tp, one := b.Store(), oncelog.TopicPartition{Topic: "orders"}, zeros(t, batch.Plain, 500_000)
	err := store.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{})
	for i := 0; i < 30 && err == nil; i++ {
		_, err = store.Append(t.Context(), tp, one, oncelog.AppendOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "orders-0", "00000000000000000000.log")
	var content []byte
	// The end of the last batch may stay in the write buffer, but it has only zeros, as the file has there.
	until(t, "all batches are written back", func() bool {
		if content, err = os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
		for i := range 30 {
			if end := (i + 1) * len(one); len(content) < end || batch.Batch(content[end-len(one):end]).CheckCRC() != nil {
				return false
			}
		}
		return true
	})
	if got := fetchedOrders(newPipeline(t, b)).RecordBatches; len(got) == 0 || !bytes.HasPrefix(content, got) {
		t.Fatalf("a usual fetch has %d bytes", len(got))
	}
	held, err := store.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: tp}}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		t.Fatal(err)
	}
	defer held[0].Close()
	p, req := stalledFetch(t, b)
	if err := b.Node().Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := held[0].View(func() error { return nil }); !errors.Is(err, oncelog.ErrFault) {
		t.Errorf("a result outlives its store: %v", err)
	}
	if err := errors.Join(os.Truncate(path, 0), os.Truncate(path, int64(len(content)))); err != nil {
		t.Fatal(err)
	}
	if resp, err := p.receive(req); isTimeout(err) {
		t.Error(err)
	} else if err == nil && !bytes.HasPrefix(content, resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches) {
		t.Error("the client has got other bytes than were read")
	}
}
