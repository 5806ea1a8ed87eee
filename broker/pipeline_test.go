package broker

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// pipeline is a connection that sends requests without waiting for their responses.
type pipeline struct {
	net.Conn
	t *testing.T
}

func newPipeline(t *testing.T, b *Broker) *pipeline {
	t.Helper()
	c, err := net.Dial("tcp", b.Addr())
	if err == nil {
		t.Cleanup(func() { c.Close() })
		err = c.SetDeadline(time.Now().Add(2 * time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
	return &pipeline{c, t}
}

func framed(requests ...kmsg.Request) (frames []byte) {
	for _, req := range requests {
		frames = append(frames, new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)...)
	}
	return frames
}

// post sends requests in one write.
func (p *pipeline) post(requests ...kmsg.Request) {
	p.t.Helper()
	if _, err := p.Write(framed(requests...)); err != nil {
		p.t.Fatal(err)
	}
}

// receive reads the response to a request.
func (p *pipeline) receive(req kmsg.Request) (kmsg.Response, error) {
	var size [4]byte
	if _, err := io.ReadFull(p, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(p, frame); err != nil {
		return nil, err
	}
	resp, body := req.ResponseKind(), frame[4:]
	if resp.IsFlexible() {
		body = body[1:]
	}
	return resp, resp.ReadFrom(body)
}

// responseTo reads the response to a request that was posted.
func responseTo[R kmsg.Response](p *pipeline, req kmsg.Request) R {
	p.t.Helper()
	resp, err := p.receive(req)
	if err != nil {
		p.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp.(R)
}

// roundTrip sends a request and reads its response.
func roundTrip[R kmsg.Response](p *pipeline, req kmsg.Request) R {
	p.t.Helper()
	p.post(req)
	return responseTo[R](p, req)
}

// withOrders starts a broker that has the topic "orders".
func withOrders(t *testing.T, o Options, partitions int) *Broker {
	t.Helper()
	b := limited(t, o)
	if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: partitions, BatchBytesMax: 16 << 20}); err != nil {
		t.Fatal(err)
	}
	return b
}

// zeros returns a batch with one record of so many zeros.
func zeros(t *testing.T, o batch.BuilderOptions, size int) batch.Batch {
	t.Helper()
	var w batch.Builder
	w.Reset(nil, o)
	w.Add(1, nil, make([]byte, size))
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// produceOrders returns a request with a batch for each of the first partitions of "orders".
func produceOrders(batches ...batch.Batch) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "orders"}}}
	for i, b := range batches {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b})
	}
	return req
}

// fetchOrders returns a request for the first partitions of "orders", without a session.
func fetchOrders(partitions int, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 12, 1, 50<<20, int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "orders"}}
	for i := range int32(partitions) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = i, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

// offsetOfOrders returns a request for an offset of the first partition of "orders", at read_committed.
func offsetOfOrders(timestamp int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, IsolationLevel: 1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}}}}
}

// commitOrders returns a request that commits an offset of the first partition of "orders".
func commitOrders(group string, offset int64, metadata string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders",
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: &metadata}}}}}
}

func initProducer(id string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
}

// addOrders returns a request that adds the first partitions of "orders" to a transaction.
func addOrders(id string, p batch.Producer, partitions int) *kmsg.AddPartitionsToTxnRequest {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "orders"}}}
	for i := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, i)
	}
	return req
}

// newProducer returns the identity of a new producer with a transactional id.
func (p *pipeline) newProducer(id string) batch.Producer {
	p.t.Helper()
	resp := roundTrip[*kmsg.InitProducerIDResponse](p, initProducer(id))
	if resp.ErrorCode != 0 {
		p.t.Fatalf("InitProducerId has the code %d", resp.ErrorCode)
	}
	return batch.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
}

// until waits for a condition.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("it is still not true that %s", what)
		}
	}
}
