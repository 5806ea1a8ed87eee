package broker

import (
	"net"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// BenchmarkFetch_Waiting has many connections whose fetches wait at the end of a partition of their
// own, and are woken by an append. Its mutex and block profiles show what connections share.
func BenchmarkFetch_Waiting(b *testing.B) {
	broker, err := Start(b.TempDir(), Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}})
	if err != nil {
		b.Fatal(err)
	}
	defer broker.Close(b.Context())
	const connections = 32
	if err := broker.Store().CreateTopic(b.Context(), "orders", oncelog.TopicConfig{Partitions: connections}); err != nil {
		b.Fatal(err)
	}
	failed := make(chan error)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range int32(connections) {
		go func() { failed <- followAppends(b, broker, i, b.N/connections) }()
	}
	for range connections {
		if err := <-failed; err != nil {
			b.Error(err)
		}
	}
}

// followAppends posts a fetch, appends a batch and receives it, n times.
func followAppends(b *testing.B, broker *Broker, partition int32, n int) error {
	c, err := net.Dial("tcp", broker.Addr())
	if err != nil {
		return err
	}
	defer c.Close()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(1, nil, make([]byte, 100))
	one, err := w.Finish()
	p, req := &pipeline{Conn: c}, fetchOrders(1, time.Minute)
	asked := &req.Topics[0].Partitions[0]
	for asked.Partition = partition; err == nil && asked.FetchOffset < int64(n); asked.FetchOffset++ {
		if _, err = c.Write(framed(req)); err != nil {
			break
		}
		time.Sleep(50 * time.Microsecond) // the fetch finds nothing
		tp := oncelog.TopicPartition{Topic: "orders", Index: partition}
		if _, err = broker.Store().Append(b.Context(), tp, one, oncelog.AppendOptions{}); err == nil {
			_, err = p.receive(req)
		}
	}
	return err
}
