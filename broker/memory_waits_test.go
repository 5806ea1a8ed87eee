package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestWaits_Fetch: a Fetch that waits holds no request memory, also if it has found too few records. It gets them all
// in the end.
func TestWaits_Fetch(t *testing.T) {
	b := withOrders(t, smallMemory, 50)
	enqueue(t, b, 0, 1, 100_000)
	p, req := newPipeline(t, b), fetchOrders(50, time.Hour)
	req.MinBytes, req.SessionEpoch = 150_000, epochOpens
	p.post(req)
	until(t, "the fetch has paused", func() bool {
		return b.waitMemory.Used() > b.sessions.MemoryBytes() && b.account.Used() == 0
	})
	b.reclaimOnce(time.Now(), time.Hour) // Requests that lack memory do not end the wait.
	enqueue(t, b, 49, 1, 100_000)
	got := responseTo[*kmsg.FetchResponse](p, req).Topics[0].Partitions
	if first, last := len(got[0].RecordBatches), len(got[49].RecordBatches); min(first, last) < 100_000 {
		t.Errorf("the partitions have %d and %d bytes", first, last)
	}
	until(t, "only the session is left", func() bool {
		return b.waitMemory.Used() == b.sessions.MemoryBytes() && b.account.Used() == 0
	})
}

func wideShareFetch(w *worker, partitions int32) *kmsg.ShareFetchRequest {
	req := w.request(1, time.Hour)
	for index := int32(1); index < partitions; index++ {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: index})
	}
	return req
}

// TestWaits_ShareFetch: a ShareFetch holds no request memory while it waits for records, or for a session.
func TestWaits_ShareFetch(t *testing.T) {
	o := smallMemory
	o.Shares.SessionsMax = 1
	b := withQueue(t, o, 50)
	w, refused := newWorker(t, b, "one"), newWorker(t, b, "two")
	req := wideShareFetch(w, 50)
	w.post(req)
	untilWaiting(t, b, 1)
	refused.post(wideShareFetch(refused, 50))
	untilWaiting(t, b, 2)
	until(t, "both have paused", func() bool {
		return b.waitMemory.Used() > b.shareMemory.Used() && b.account.Used() == b.groupMemory.Used()
	})
	enqueue(t, b, 0, 1, 1)
	if got := responseTo[*kmsg.ShareFetchResponse](w.pipeline, req).Topics[0].Partitions[0]; len(got.AcquiredRecords) != 1 {
		t.Errorf("got %+v, want a record", got)
	}
}

// TestWaits_Forwarded: requests that wait for their turn to be forwarded hold no memory for their responses, however
// large the recent ones were.
func TestWaits_Forwarded(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	b := k.running[k.follower(k.inSync())]
	req := &kmsg.MetadataRequest{Version: 12}
	for range callsMax {
		b.cluster.calls <- struct{}{}
	}
	// Each request is above its free bytes, so the account shows that it has arrived.
	req.Topics = slices.Repeat([]kmsg.MetadataRequestTopic{{Topic: new("orders")}}, 100)
	b.apis[req.Key()].expected.learn(b.account.Max() / 2)
	var clients []*pipeline
	for range 4 {
		before, p := b.account.Used(), newPipeline(t, b)
		p.post(req)
		until(t, "the request is decoded", func() bool { return b.account.Used() > before+freeBytes })
		clients = append(clients, p)
	}
	if used := b.account.Used(); used > mib || b.account.Scarce() {
		t.Errorf("the requests hold %d bytes, and wait for more: %t", used, b.account.Scarce())
	}
	for range callsMax {
		<-b.cluster.calls
	}
	for _, p := range clients {
		if resp := responseTo[*kmsg.MetadataResponse](p, req); len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
			t.Errorf("got %+v, want the topic", resp)
		}
	}
}

// TestWaits_JoinGroup: a member that waits for the others holds only what its group keeps.
func TestWaits_JoinGroup(t *testing.T) {
	b := limited(t, smallMemory)
	req := &kmsg.JoinGroupRequest{Version: 3, Group: "g", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "worker", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 50_000)}}}
	roundTrip[*kmsg.JoinGroupResponse](newPipeline(t, b), req)
	newPipeline(t, b).post(req)
	until(t, "only the two members are charged", func() bool {
		return b.groupMemory.Used() > 100_000 && b.account.Used() == b.groupMemory.Used()
	})
}

// TestWaits_Full: without memory for a wait, a request is answered at once, and the next one is delayed.
func TestWaits_Full(t *testing.T) {
	b := withQueue(t, smallMemory, 50)
	w := newWorker(t, b, "one")
	others := b.waitMemory.Claim(0)
	others.TryTake(b.waitMemory.Max())
	for _, req := range []kmsg.Request{fetchOrders(50, time.Hour), wideShareFetch(w, 50)} {
		began := time.Now()
		if code := firstCode(roundTrip[kmsg.Response](w.pipeline, req)); code != 0 {
			t.Errorf("%s has the code %d", kmsg.NameForKey(req.Key()), code)
		}
		roundTrip[kmsg.Response](w.pipeline, &kmsg.ApiVersionsRequest{})
		if took := time.Since(began); took < restMax {
			t.Errorf("the request after %s is answered after %v", kmsg.NameForKey(req.Key()), took)
		}
	}
}
