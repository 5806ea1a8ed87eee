package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/transport"
	"github.com/oncelog/oncelog/internal/test/sample"
)

func TestOpen_BufferBytesRange(t *testing.T) {
	for _, bytes := range []int64{-1, BufferBytesMin - 1, DefaultBufferBytes + 1} {
		o := Options{Node: 1, Peers: map[int32]string{1: "a:1"}, Transport: new(transport.Transport), BufferBytes: bytes}
		o.Store.FS = oncelog.NewMemFS()
		if _, err := Open("data", o); !errors.Is(err, oncelog.ErrInvalidOptions) {
			t.Errorf("%d bytes: %v", bytes, err)
		}
	}
}

// TestNode_EntriesAboveBuffers checks that batches which exceed every buffer reach all nodes, also if the nodes
// have buffers of different sizes.
func TestNode_EntriesAboveBuffers(t *testing.T) {
	sample.Slow(t)
	const writers, valueBytes = 3, BufferBytesMin/4 + 1
	ctx, nodes := t.Context(), startWith(t, 3, func(o *Options) string {
		o.Store.FS, o.LogFileBytes = oncelog.NewMemFS(), 1<<20
		if o.Node > 0 {
			o.BufferBytes = BufferBytesMin
		}
		return "data"
	})
	retry(t, func() error { return nodes[1].Transfer(ctx, 1) })
	atLeader(t, nodes, func(s *oncelog.Store) error {
		if err := s.CreateTopic(ctx, "t", oncelog.TopicConfig{BatchBytesMax: 2 * valueBytes}); !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
		return nil
	})
	var work sync.WaitGroup
	for range writers {
		work.Go(func() {
			atLeader(t, nodes, func(s *oncelog.Store) error {
				p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
				if err != nil {
					return err
				}
				_, err = p.Send(ctx, "t", oncelog.Message{Value: make([]byte, valueBytes)})
				return errors.Join(err, p.Close(ctx))
			})
		})
	}
	work.Wait()
	for i, n := range nodes {
		retry(t, func() error {
			r := n.Role()
			if r == nil {
				return ErrNoLeader
			}
			p, err := r.Store.Find(oncelog.TopicPartition{Topic: "t"})
			if err != nil {
				return err
			}
			if at, err := p.Offsets(); err != nil || at.HighWatermark < writers {
				return errors.Join(err, fmt.Errorf("node %d has %d records, want %d", i, at.HighWatermark, writers))
			}
			return nil
		})
	}
}

// countingTransport counts the bytes of appends. Only the loop uses the count.
type countingTransport struct {
	protocol.Transport
	bytes int
}

func (c *countingTransport) Send(address string, which protocol.Channel, m protocol.Outgoing) bool {
	if which == protocol.ChannelData {
		c.bytes += len(slices.Concat(m.Parts...))
	}
	return c.Transport.Send(address, which, m)
}

// TestLoop_BurstOfHeartbeatAnswers checks that the leader does not hold the entries for all answers of one turn at once.
func TestLoop_BurstOfHeartbeatAnswers(t *testing.T) {
	sample.Slow(t)
	const answers, valueBytes = 40, 900_000
	ctx, nodes := t.Context(), startWith(t, 3, func(o *Options) string {
		o.Store.FS, o.LogFileBytes, o.BufferBytes = oncelog.NewMemFS(), 4<<20, BufferBytesMin
		o.Transport = &countingTransport{Transport: o.Transport}
		return "data"
	})
	replica := make(chan uint64, 1)
	nodes[2].inbox.post(func(l *loop) { replica <- l.state.Replica })
	paused := <-replica
	retry(t, func() error { return nodes[0].Transfer(ctx, 0) })
	must(t, nodes[2].Close(ctx))
	retry(t, func() error {
		if err := nodes[0].Transfer(ctx, 0); err != nil {
			return err
		}
		atLeader(t, nodes[:2], func(s *oncelog.Store) error { return sendZeros(ctx, s, valueBytes) })
		var held, all int
		done := make(chan error, 1)
		nodes[0].inbox.post(func(l *loop) {
			l.raft.ReportUnreachable(paused)
			sent, err := l.o.Transport.(*countingTransport), l.drain()
			sent.bytes = 0
			for range answers {
				m := &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: &paused, To: new(l.state.Replica), Term: new(l.state.Term)}
				err = errors.Join(err, l.handle(item{message: m}))
			}
			before := sent.bytes
			err = errors.Join(err, l.drain())
			held, all = sent.bytes-before, sent.bytes
			done <- err
		})
		if must(t, <-done); all < answers*valueBytes {
			return fmt.Errorf("the answers have caused appends of only %d bytes", all)
		}
		if held > BufferBytesMin/4 {
			t.Errorf("the leader has held %d bytes of entries until the end of its turn", held)
		}
		return nil
	})
}

// sendZeros appends a record of so many zeros to the topic t, which it creates if necessary.
func sendZeros(ctx context.Context, s *oncelog.Store, bytes int) error {
	if err := s.CreateTopic(ctx, "t", oncelog.TopicConfig{BatchBytesMax: 2 * bytes}); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
		return err
	}
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		return err
	}
	_, err = p.Send(ctx, "t", oncelog.Message{Value: make([]byte, bytes)})
	return errors.Join(err, p.Close(ctx))
}
