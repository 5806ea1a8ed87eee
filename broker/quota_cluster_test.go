package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// TestQuota_Cluster: quotas that are set through a follower apply on all nodes, to forwarded requests and to fetches
// from a follower, and after a change of the leader.
func TestQuota_Cluster(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	large := produceOrders(zeros(t, batch.Plain, 100_000))
	atTheLeader[kmsg.Response](k, large)
	var id string
	round := 0
	k.inOneTerm(func(c *checks, leader, follower int32) {
		round++
		id = fmt.Sprint("greedy", round)
		for key, value := range map[string]float64{"producer_byte_rate": 100, "consumer_byte_rate": 100, "controller_mutation_rate": 0.001} {
			resp := at[kmsg.Response](k, follower, setQuota("client-id="+id, key, value))
			c.that(hasCode(resp, errorcode.None), "a follower answers %+v", resp)
		}
		for node, b := range k.running {
			got := listedQuotas(newPipeline(t, b))
			c.that(len(got) >= 3 && slices.Contains(got, "client-id="+id+" consumer_byte_rate=100"), "node %d lists %v", node, got)
		}
		near := k.running[follower]
		p := newPipeline(t, near)
		roundTripAs[kmsg.Response](p, id, newTopic(7, id, 1))
		refused := roundTripAs[*kmsg.CreateTopicsResponse](p, id, newTopic(7, id+"-more", 1))
		c.that(hasCode(refused, errorcode.ThrottlingQuotaExceeded) && refused.ThrottleMillis > 0, "a forwarded request gets %+v", refused)
		c.that(len(owner.Inside(k.running[leader]).Throttled()) > 0, "the leader reports no throttled client")

		p, fetch := newPipeline(t, near), fetchOrders(1, time.Second)
		fetch.Rack = near.options.Rack
		first, second := roundTripAs[*kmsg.FetchResponse](p, id, fetch), roundTripAs[*kmsg.FetchResponse](p, id, fetch)
		c.that(len(first.Topics) == 1 && len(first.Topics[0].Partitions[0].RecordBatches) > 100_000, "the follower returns no records")
		c.that(second.ThrottleMillis > 0 && len(second.Topics) == 0, "the follower does not throttle a Fetch")
		for end := time.Now().Add(10 * time.Second); near.Metrics().ConnectionsThrottled < 2 && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		c.that(near.Metrics().ConnectionsThrottled == 2, "the follower reads a throttled connection")
	})

	k.kill(k.leader())
	var resp *kmsg.ProduceResponse
	until(t, "the next leader takes records", func() bool {
		p := newPipeline(t, k.running[k.leader()])
		if !hasCode(roundTrip[kmsg.Response](p, large), errorcode.None) { // a refused request would leave a debt too
			return false
		}
		resp = roundTripAs[*kmsg.ProduceResponse](p, id, large)
		return hasCode(resp, errorcode.None)
	})
	if resp.ThrottleMillis == 0 {
		t.Error("the next leader does not throttle")
	}
}

// TestQuota_LateOffsets: a producer that waits out its throttle time is not taken for one that is stuck.
func TestQuota_LateOffsets(t *testing.T) {
	t.Parallel()
	b := limited(t, Options{})
	roundTrip[kmsg.Response](newPipeline(t, b), metadataOfTopic("orders"))
	var c *conn
	b.eachConn(func(only *conn) { c = only })
	unmuted := time.Now().Add(offsetsLateMax / 4)
	c.muting.until.Store(&unmuted)
	new(lateOffsets).expect(c, "id")
	until(t, "the connection is closed", func() bool { return c.ctx.Err() != nil })
	if waited := time.Since(unmuted); waited < offsetsLateMax {
		t.Errorf("the connection was closed %v after its throttle time", waited)
	}
}
