package broker

import (
	"net"
	"runtime"
	"testing"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// TestMemory_WaitingReplyKeepsNoFrame checks that a frame is garbage when its handler has returned. It is no longer
// charged then, so a slow disk or a long rebalance would otherwise let frames add up beyond the limit.
func TestMemory_WaitingReplyKeepsNoFrame(t *testing.T) {
	join := &kmsg.JoinGroupRequest{Version: 3, Group: "g", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
		ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 100)}}}
	small, large := zeros(t, batch.Plain, 100), zeros(t, batch.Plain, 500_000)
	partlyRefused := produceOrders(small, small) // The topic has one partition.
	requests := []kmsg.Request{produceOrders(small), produceOrders(large), partlyRefused, join}
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		client, server := net.Pipe()
		defer client.Close()
		c := newConn(b, b.listeners[0], server)
		defer c.close()
		for _, req := range requests {
			name := kmsg.NameForKey(req.Key())
			until(t, "a reply to "+name+" has to wait", func() bool {
				q := c.newRequest(0)
				defer q.end()
				q.frame = &bufpool.Buffer{B: framed(req)[4:]}
				frame := weak.Make(&q.frame.B[0])
				if err := c.apply(q); err != nil {
					t.Fatal(err)
				}
				q.frame = nil
				until(t, "the frame of "+name+" is garbage", func() bool { runtime.GC(); return frame.Value() == nil })
				return q.reply.wait != nil
			})
		}
	})
}
