package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
)

// checkWaitingFetches lets consumers of one quota wait at a broker until produce gives all of them records. It
// returns the connections of those that got none, with the requests that continue their sessions.
func checkWaitingFetches(t *testing.T, b *Broker, id string, offset int64, produce func()) (map[*pipeline]*kmsg.FetchRequest, error) {
	const consumers = 6
	waiting := map[*pipeline]*kmsg.FetchRequest{}
	for range consumers {
		p, req := newPipeline(t, b), fetchOrders(1, time.Hour)
		req.SessionEpoch, req.Rack, req.Topics[0].Partitions[0].FetchOffset = 0, b.options.Rack, offset
		p.postAs(id, req)
		waiting[p] = req
	}
	produce()
	for p, req := range waiting {
		resp := responseTo[*kmsg.FetchResponse](p, req)
		switch records := len(resp.Topics) == 1 && len(resp.Topics[0].Partitions[0].RecordBatches) > 0; {
		case records:
			delete(waiting, p)
		case resp.ThrottleMillis == 0 || len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0:
			return nil, fmt.Errorf("a consumer without records gets %+v", resp)
		}
		req.SessionID, req.SessionEpoch, req.Topics = resp.SessionID, 1, nil
	}
	if got := consumers - len(waiting); got != 1 {
		return nil, fmt.Errorf("%d consumers got records, want 1", got)
	}
	return waiting, nil
}

// TestQuota_WaitingFetches: of the consumers whose waits end together, only one gets a batch that uses up the quota.
// The sessions of the others have it as soon as the quota allows.
func TestQuota_WaitingFetches(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	other, large := newPipeline(t, b), zeros(t, batch.Plain, 100_000)
	other.setQuota("client-id=team", "consumer_byte_rate", 100)
	throttled, err := checkWaitingFetches(t, b, "team", 0, func() {
		untilWaiting(t, b, 6)
		roundTrip[kmsg.Response](other, produceOrders(large))
	})
	if err != nil {
		t.Fatal(err)
	}
	other.setQuota("client-id=team", "consumer_byte_rate", 0)
	for p, req := range throttled {
		if resp := roundTripAs[*kmsg.FetchResponse](p, "team", req); len(resp.Topics) != 1 || len(resp.Topics[0].Partitions[0].RecordBatches) != len(large) {
			t.Errorf("the session continues with the code %d and %d topics", resp.ErrorCode, len(resp.Topics))
		}
	}
}

// TestQuota_DeletedDuringWait: a waiting fetch is not throttled by a quota that no longer exists.
func TestQuota_DeletedDuringWait(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	other, req := newPipeline(t, b), fetchOrders(1, time.Hour)
	other.setQuota("client-id=team", "consumer_byte_rate", 100)
	consumers := []*pipeline{newPipeline(t, b), newPipeline(t, b)}
	for _, p := range consumers {
		p.postAs("team", req)
	}
	untilWaiting(t, b, len(consumers))
	other.setQuota("client-id=team", "consumer_byte_rate", 0)
	roundTrip[kmsg.Response](other, produceOrders(zeros(t, batch.Plain, 100_000)))
	for _, p := range consumers {
		if resp := responseTo[*kmsg.FetchResponse](p, req); resp.ThrottleMillis != 0 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
			t.Errorf("a consumer is throttled for %d ms", resp.ThrottleMillis)
		}
	}
}

// TestQuota_ShareWorkers: under a debt of minutes, workers get no records and lose no delivery attempt. They can
// still renew and acknowledge, whichever quota throttles them.
func TestQuota_ShareWorkers(t *testing.T) {
	t.Parallel()
	const lock = time.Minute
	b := withQueue(t, Options{Quotas: QuotaOptions{WindowSize: 5 * time.Second}}, 1, fmt.Sprint(shareLock, "=", lock.Milliseconds()))
	other := newPipeline(t, b)
	other.setQuota("client-id=team", "consumer_byte_rate", 100)
	ask := func(w *worker, req kmsg.Request) string {
		t.Helper()
		if req != nil {
			w.postAs("team", req)
		} else {
			req = &kmsg.ShareFetchRequest{Version: 2}
		}
		resp := responseTo[throttledResponse](w.pipeline, req)
		if millis, _ := resp.Throttle(); millis > 1000 {
			t.Fatalf("%s is throttled for %d ms", w.id, millis)
		}
		return sayShared(resp)
	}
	var workers []*worker
	for i := range 4 {
		w := newWorker(t, b, fmt.Sprint(i))
		w.postAs("team", w.request(1, time.Hour))
		workers = append(workers, w)
	}
	untilWaiting(t, b, len(workers))
	for range workers {
		enqueue(t, b, 0, 1, 100_000)
	}
	var holder *worker
	var held int64 // the workers race, so it may be any offset
	for _, w := range workers {
		if got := ask(w, nil); got != "" && holder != nil {
			t.Fatalf("a second worker gets %s", got)
		} else if got != "" {
			holder, held = w, int64(got[0]-'0')
		}
	}
	stats := b.role().queues.shares.Stats()
	if holder == nil || stats.InFlight != 1 {
		t.Fatalf("want one record in flight: %+v", stats)
	}

	other.setQuota("client-id=team", "request_percentage", 1e-12)
	renew := holder.acknowledgement(ackOf(held, held, ackRenew))
	renew.IsRenewAck = true
	for _, req := range []kmsg.Request{renew, holder.request(1, time.Hour, ackOf(held, held, ackAccept))} {
		if got := ask(holder, req); got != "" {
			t.Errorf("%s gets %q", kmsg.NameForKey(req.Key()), got)
		}
	}

	other.setQuota("client-id=team", "request_percentage", 0)
	other.setQuota("client-id=team", "consumer_byte_rate", 0)
	var got []string
	for _, w := range workers[1:] {
		got = append(got, ask(w, w.request(1, time.Hour)))
	}
	if want := slices.Delete([]string{"0-0#1", "1-1#1", "2-2#1", "3-3#1"}, int(held), int(held)+1); !slices.Equal(got, want) {
		t.Errorf("without the quota, the workers get %v, want %v", got, want)
	}
}

// TestQuota_WaitingFetchesAtFollower: the same holds at a follower of a cluster.
func TestQuota_WaitingFetchesAtFollower(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	large, round := produceOrders(zeros(t, batch.Plain, 100_000)), 0
	atTheLeader[kmsg.Response](k, large)
	k.inOneTerm(func(c *checks, leader, follower int32) {
		round++
		id, near := fmt.Sprint("team", round), k.running[follower]
		at[kmsg.Response](k, follower, setQuota("client-id="+id, "consumer_byte_rate", 100))
		listedQuotas(newPipeline(t, near)) // the follower catches up
		_, err := checkWaitingFetches(t, near, id, endOfOrders(t, k.running[leader]), func() {
			// After an election the requests do not wait, and the round is repeated.
			for end := time.Now().Add(30 * time.Second); waitingAt(near) < 6 && time.Now().Before(end); {
				time.Sleep(time.Millisecond)
			}
			atTheLeader[kmsg.Response](k, large)
		})
		c.that(err == nil, "%v", err)
	})
}
