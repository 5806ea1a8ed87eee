package broker

import (
	"math"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// TestResponse_LongName: a request with the longest name gets a whole response, although its error quotes the name.
func TestResponse_LongName(t *testing.T) {
	t.Parallel()
	p, name := newPipeline(t, withOrders(t, Options{}, 1)), strings.Repeat("\x01", math.MaxInt16)
	for _, req := range []kmsg.Request{
		newTopic(4, name, 1), newTopic(7, name, 1), setQuota("user", name, 1),
		&kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{name}},
		&kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{name}},
		&kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{name}},
		&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "g", MemberID: "m", RebalanceTimeoutMillis: 1, ServerAssignor: &name},
		&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: 2, ResourceName: name}}},
	} {
		if hasCode(roundTrip[kmsg.Response](p, req), errorcode.None) && req.Key() != kmsg.AlterClientQuotas.Int16() {
			t.Errorf("%s succeeds", kmsg.NameForKey(req.Key()))
		}
	}
}

// TestResponse_Unencodable: an error message that is too long is shortened. For any other field, the connection ends
// after the responses before it, and gets no part of this one.
func TestResponse_Unencodable(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", math.MaxInt16+1)
	b := withOrders(t, Options{}, 1)
	// The first is gathered with other responses, and the second is written by itself.
	produced, created := produceOrders(), newTopic(7, "short", 1)
	b.apis[produced.Key()].handle = func(_ *call, req kmsg.Request) reply {
		name := map[bool]string{true: long, false: "short"}[req.(*kmsg.ProduceRequest).Acks == 1]
		return ready(&kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Topic: name}}})
	}
	b.apis[created.Key()].handle = func(_ *call, req kmsg.Request) reply {
		name := map[bool]string{true: long, false: "short"}[req.(*kmsg.CreateTopicsRequest).ValidateOnly]
		return ready(&kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: name, ErrorCode: 1, ErrorMessage: &long}}})
	}
	got := textOf(roundTrip[*kmsg.CreateTopicsResponse](newPipeline(t, b), created).Topics[0].ErrorMessage)
	if got != long[:messageBytesMax]+"…" {
		t.Errorf("the message has %d bytes", len(got))
	}
	badProduced, badCreated := *produced, *created
	badProduced.Acks, badCreated.ValidateOnly = 1, true
	for good, bad := range map[kmsg.Request]kmsg.Request{produced: &badProduced, created: &badCreated} {
		p := newPipeline(t, b)
		p.post(good, bad)
		responseTo[kmsg.Response](p, good)
		if n, err := p.Read(make([]byte, 1)); n > 0 || !p.isClosed(bad) {
			t.Errorf("%s: got %d bytes, %v", kmsg.NameForKey(bad.Key()), n, err)
		}
	}
}

func TestFrame_ReusesLargerBufferThatItCanPayFor(t *testing.T) {
	const idleBytes = 16 << 20
	for _, c := range []struct {
		size, account int
		reuses        bool
	}{{2 << 20, 64 << 20, true}, {2 << 20, idleBytes - 1, false}, {1 << 20, 64 << 20, false}} {
		account := memory.NewAccount(c.account)
		q := &request{}
		q.call.ctx = t.Context()
		q.call.memory = budget{ctx: t.Context(), account: account, claim: account.Claim(0), charged: new(atomic.Bool)}
		reuses := func() bool {
			runtime.GC()
			runtime.GC() // The second one empties the pools.
			bufpool.Put(bufpool.Get(idleBytes))
			if err := q.growFrame(c.size); err != nil {
				t.Fatal(err)
			}
			defer q.dropFrame()
			if len(q.frame.B) != c.size || cap(q.frame.B) > account.Used() {
				t.Errorf("%+v: the frame has %d of %d bytes, and has paid for %d", c, len(q.frame.B), cap(q.frame.B), account.Used())
			}
			return cap(q.frame.B) > frameWeight(c.size)
		}
		got := reuses()
		for tries := 0; c.reuses && !got && tries < 50; tries++ { // A sync.Pool may drop any buffer.
			got = reuses()
		}
		if got != c.reuses || account.Used() != 0 {
			t.Errorf("%+v: the reuse is %t, and %d bytes stay charged", c, got, account.Used())
		}
	}
}
