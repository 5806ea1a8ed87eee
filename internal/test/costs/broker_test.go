package costs

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
)

const topicList = "Groups keep the list of topics a hundred times as long as it took to make, which is no time here."

// brokerOperations run on a store of each shape, which a broker serves. Their allocations include those of the client.
var brokerOperations = []operation{
	{name: "broker: an idle minute", needs: needs{lists: groups, walks: allPartitions, why: upkeep + "\nThe broker lists all groups twice a minute."}, run: idleMinute},
	{name: "broker: 100 Produce requests", run: func(s *site) { s.repeat(100, func() { s.produce(nil, batch.Plain) }) }},
	{name: "broker: 20 transactions", run: brokerTransactions},
	{name: "broker: 20 commits of an offset", needs: needs{walks: allPartitions, why: topicList}, run: func(s *site) {
		req := &kmsg.OffsetCommitRequest{Version: 8, Group: "readers", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: orders, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}},
		}}
		s.repeat(20, func() { expectNoError(call[*kmsg.OffsetCommitResponse](s, req).Topics[0].Partitions[0].ErrorCode) })
	}},
	{name: "broker: 20 Metadata requests for a small topic", run: func(s *site) {
		req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new(bills)}}}
		s.repeat(20, func() { expectNoError(call[*kmsg.MetadataResponse](s, req).Topics[0].ErrorCode) })
	}},
	{name: "broker: 100 fetches of a new record", needs: needs{noise: searching}, run: func(s *site) {
		req := fetchRequest(end(s)-1, 1)
		s.repeat(100, func() { expectRecords(call[*kmsg.FetchResponse](s, req)) })
	}},
	{name: "broker: 20 appends that a waiting fetch follows", needs: needs{noise: searching}, run: func(s *site) {
		s.repeat(20, func() {
			req := fetchRequest(end(s), 1)
			s.send(req)
			synctest.Wait()
			s.appendOne()
			expectRecords(receive[*kmsg.FetchResponse](s, req))
		})
	}},
	{name: "broker: fetches of a whole partition", needs: needs{touches: segments | records}, run: func(s *site) {
		last := end(s)
		s.count(func() {
			for offset := int64(0); offset < last; {
				offset = expectRecords(call[*kmsg.FetchResponse](s, fetchRequest(offset, 8<<20)))
			}
		})
	}},
}

// serve starts a broker for the store, and connects to it.
func (s *site) serve() {
	l := newPipeListener()
	s.broker = must(broker.New(s.store, broker.Options{Listener: l, Topics: map[string]string{"retention.ms": "-1"}}))
	s.conn = l.dial()
}

// call sends a request to the broker, and returns its response.
func call[R kmsg.Response](s *site, req kmsg.Request) R {
	s.send(req)
	return receive[R](s, req)
}

func (s *site) send(req kmsg.Request) {
	check(s.conn.SetDeadline(time.Now().Add(patience)))
	s.frame = kmsg.NewRequestFormatter().AppendRequest(s.frame[:0], req, 0)
	must(s.conn.Write(s.frame))
}

// receive returns the response to a request of a flexible version. It is valid until the next request.
func receive[R kmsg.Response](s *site, req kmsg.Request) R {
	const headerBytes = 5 // the correlation id, and no tags
	s.frame = s.frame[:4]
	must(io.ReadFull(s.conn, s.frame))
	size := int(binary.BigEndian.Uint32(s.frame))
	s.frame = slices.Grow(s.frame[:0], size)[:size]
	must(io.ReadFull(s.conn, s.frame))
	resp := req.ResponseKind()
	check(resp.ReadFrom(s.frame[headerBytes:]))
	return resp.(R)
}

func expectNoError(code int16) { expect("the error code", code, 0) }

// produce sends one order.
func (s *site) produce(transactionalID *string, o batch.BuilderOptions) {
	s.builder.Reset(s.batch[:0], o)
	s.builder.Add(time.Now().UnixMilli(), message.Key, value)
	s.batch = must(s.builder.Finish())
	req := &kmsg.ProduceRequest{Version: 9, TransactionID: transactionalID, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: orders, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: s.batch}}},
	}}
	expectNoError(call[*kmsg.ProduceResponse](s, req).Topics[0].Partitions[0].ErrorCode)
}

func brokerTransactions(s *site) {
	const id = "remote"
	p := call[*kmsg.InitProducerIDResponse](s, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: new(id), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
	})
	expectNoError(p.ErrorCode)
	add := &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: orders, Partitions: []int32{0}}},
	}
	commit := &kmsg.EndTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true}
	o := batch.BuilderOptions{Producer: batch.Producer{ID: p.ProducerID, Epoch: p.ProducerEpoch}, Transactional: true}
	s.repeat(20, func() {
		expectNoError(call[*kmsg.AddPartitionsToTxnResponse](s, add).Topics[0].Partitions[0].ErrorCode)
		s.produce(new(id), o)
		o.BaseSequence++
		expectNoError(call[*kmsg.EndTxnResponse](s, commit).ErrorCode)
	})
}

// fetchRequest asks for committed records of the first partition of the orders, and waits if there are none.
func fetchRequest(offset int64, bytesMax int32) *kmsg.FetchRequest {
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, bytesMax
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = 12, 1, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: orders, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

// expectRecords returns the offset that follows the batches of a response. It reads them without the product's
// help, whose statements would be counted.
func expectRecords(resp *kmsg.FetchResponse) (next int64) {
	const lengthPos, lastDeltaPos = 8, 23
	expectNoError(resp.ErrorCode)
	p := resp.Topics[0].Partitions[0]
	expectNoError(p.ErrorCode)
	expect("the response has records", len(p.RecordBatches) > 0, true)
	for b := p.RecordBatches; len(b) > 0; b = b[lengthPos+4+binary.BigEndian.Uint32(b[lengthPos:]):] {
		next = int64(binary.BigEndian.Uint64(b)) + int64(binary.BigEndian.Uint32(b[lastDeltaPos:])) + 1
	}
	return next
}

// pipeListener accepts connections in memory. Unlike a socket, it does not stop the clock of a bubble.
type pipeListener struct {
	dialed chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{dialed: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *pipeListener) dial() net.Conn {
	near, far := net.Pipe()
	l.dialed <- far
	return near
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.dialed:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
