package broker

import (
	"context"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/weight"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// repeatLists repeats the element of each list at a depth of a message.
func repeatLists(v reflect.Value, depth, times int) {
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		switch f := v.Field(i); {
		case f.Kind() != reflect.Slice || f.Len() != 1:
		case depth > 0:
			repeatLists(f.Index(0), depth-1, times)
		default:
			for range times {
				f.Set(reflect.Append(f, f.Index(0)))
			}
		}
	}
}

// emptyLists sets the lists at a depth of a message to null, which often asks for all.
func emptyLists(v reflect.Value, depth int) {
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		switch f := v.Field(i); {
		case f.Kind() != reflect.Slice || f.Len() != 1:
		case depth > 0:
			emptyLists(f.Index(0), depth-1)
		default:
			f.SetZero()
		}
	}
}

// withMuchState starts a broker in which the topic, the group and the transactional id "orders" are large.
func withMuchState(t *testing.T) *Broker {
	const partitions = 100
	b := withOrders(t, Options{}, partitions)
	p := newPipeline(t, b)
	for i := range int64(100) {
		roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.BuilderOptions{Producer: batch.Producer{ID: 1000 + i}}, 1)))
	}
	roundTrip[kmsg.Response](p, addOrders("orders", p.newProducer("orders"), partitions))
	roundTrip[kmsg.Response](p, commitOrders("orders", 1, strings.Repeat("m", 4000)))
	join := &kmsg.JoinGroupRequest{Group: "orders", SessionTimeoutMillis: 600_000, ProtocolType: "connect", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}}}
	joined := roundTrip[*kmsg.JoinGroupResponse](p, join)
	roundTrip[kmsg.Response](p, &kmsg.SyncGroupRequest{Group: "orders", Generation: joined.Generation, MemberID: joined.MemberID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: make([]byte, 10_000)}}})
	return b
}

// TestMemory_RepeatedNames: in every API, a request that repeats a name is charged for its response
// before the handler returns.
func TestMemory_RepeatedNames(t *testing.T) {
	const single = 64 << 10 // more than the answer to a name
	b := withMuchState(t)
	info, err := b.Store().Topic("orders")
	if err != nil {
		t.Fatal(err)
	}
	changes := []kmsg.Key{kmsg.DeleteTopics, kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.OffsetCommit, kmsg.InitProducerID, kmsg.JoinGroup}
	for key, a := range b.apis {
		for variant := 0; variant < 4 && !slices.Contains(changes, kmsg.Key(key)); variant++ {
			req := kmsg.RequestForKey(key)
			req.SetVersion(a.max)
			v := reflect.ValueOf(req).Elem()
			if fill(v, "orders", info.ID, a.max); variant == 3 {
				emptyLists(v, 1)
			}
			if m, ok := req.(*kmsg.MetadataRequest); ok && variant == 3 {
				m.Topics[0].Topic = nil // by id
			}
			repeatLists(v, variant%3, 200)
			a.expected.bytes.Store(0)
			if charged, resp := applied(t, b, req); resp != nil && weight.Of(resp) > charged+single {
				t.Errorf("%s, variant %d: %d bytes are charged for a response of %d", kmsg.NameForKey(key), variant, charged, weight.Of(resp))
			}
		}
	}
}

// applied applies a request. It returns what is charged afterwards, and the response if it is complete.
func applied(t *testing.T, b *Broker, req kmsg.Request) (charged int, resp kmsg.Response) {
	client, server := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, client) }() // ends when the other end is closed
	c := newConn(b, b.listeners[0], server)
	defer c.close()
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()
	c.ctx = ctx
	q := c.newRequest(0)
	q.frame = &bufpool.Buffer{B: framed(req)[4:]}
	defer q.end()
	if err := c.apply(q); err != nil {
		t.Logf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	if f, ok := q.reply.response.(*fetchResponse); ok {
		return q.call.memory.claim.Held(), &f.FetchResponse
	}
	return q.call.memory.claim.Held(), q.reply.response
}
