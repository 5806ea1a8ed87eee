package broker

import (
	"bytes"
	"math"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// The codes in this file are those of Kafka 4.4. A wait of an hour must be ended by an event.

func TestShareFetch_Acknowledge(t *testing.T) {
	b := withQueue(t, Options{}, 1)
	enqueue(t, b, 0, 10, 10)
	one, other := newWorker(t, b, "one"), newWorker(t, b, "other")
	one.want(one.request(4, 0), "0-3#1")
	other.want(other.request(2, 0), "4-5#1")
	other.want(other.acknowledgement(ackOf(0, 0, ackAccept)), "ack 121")
	one.want(one.acknowledgement(ackOf(0, 2, ackAccept, ackRelease, ackReject)), "")
	other.want(other.request(1, 0, ackOf(4, 5, ackAccept)), "1-1#2")

	renew := one.request(0, 0, ackOf(3, 3, ackRenew))
	renew.IsRenewAck = true
	one.want(renew, "request 42")
	renew.MinBytes, renew.MaxBytes = 0, 0
	one.want(renew, "")
	if got, want := progressOf(one.pipeline), "orders-0 at 1 lags 6"; got != want {
		t.Errorf("the progress is %q, want %q", got, want)
	}
}

func TestShareAcknowledge_BadRanges(t *testing.T) {
	b := withQueue(t, Options{}, 1)
	enqueue(t, b, 0, 10, 10)
	w := newWorker(t, b, "one")
	w.want(w.request(10, 0), "0-9#1")
	for _, acks := range [][]ackBatch{
		{ackOf(3, 2, ackAccept)},
		{ackOf(0, 5, ackAccept), ackOf(4, 6, ackAccept)},
		{ackOf(5, 6, ackAccept), ackOf(0, 1, ackAccept)},
		{ackOf(math.MinInt64, math.MaxInt64, ackAccept)},
		{ackOf(0, math.MaxInt64, ackAccept, ackAccept)},
		{ackOf(0, math.MaxInt64, ackAccept)},
		{ackOf(0, 1)},
		{ackOf(0, 1, 5)},
		{ackOf(0, 1, -1)},
		{ackOf(0, 1, ackRenew)},
	} {
		w.want(w.acknowledgement(acks...), "ack 42")
		w.want(w.request(1, 0, acks...), "ack 42")
	}
	unknown := w.acknowledgement(ackOf(0, 0, ackAccept))
	unknown.Topics[0].TopicID[0]++
	w.want(unknown, "ack 100")
	unknown = w.acknowledgement(ackOf(0, 0, ackAccept))
	unknown.Topics[0].Partitions[0].Partition = 7
	w.want(unknown, "ack 3")
	w.want(w.acknowledgement(ackOf(0, 9, ackAccept)), "") // none of the others has had an effect
}

func TestShareSession_Epochs(t *testing.T) {
	b := withQueue(t, Options{Shares: ShareOptions{SessionsMax: 1}}, 1)
	enqueue(t, b, 0, 4, 10)
	w, other := newWorker(t, b, "one"), newWorker(t, b, "other")
	at := func(w *worker, epoch int32) *worker {
		w.sessionEpoch = epoch
		return w
	}
	w.want(at(w, 1).request(1, 0), "request 122")
	w.want(at(w, -1).request(1, 0), "request 122")
	w.want(at(w, 0).acknowledgement(), "request 123")
	w.want(at(w, 0).request(1, 0, ackOf(0, 0, ackAccept)), "request 42")
	w.want(at(w, 0).request(1, 0), "0-0#1")
	w.want(at(w, 2).request(1, 0), "request 123")
	other.want(other.request(1, 0), "request 133")
	w.want(at(w, 0).request(2, 0), "1-2#1") // a new session keeps the records of the old one
	w.want(at(w, -1).acknowledgement(ackOf(0, 0, ackAccept)), "")
	w.want(at(w, 1).acknowledgement(), "request 122")
	other.want(at(other, 0).request(2, 0), "1-2#2")

	nameless := at(w, 0).request(1, 0)
	nameless.MemberID = nil
	w.want(nameless, "request 42")
}

// TestShareSession_Incremental: a session remembers its partitions, and later responses have only news.
func TestShareSession_Incremental(t *testing.T) {
	b := withQueue(t, Options{}, 3)
	w := newWorker(t, b, "one")
	listed := func(req *kmsg.ShareFetchRequest, want ...int32) {
		t.Helper()
		var got []int32
		for _, topic := range roundTrip[*kmsg.ShareFetchResponse](w.pipeline, req).Topics {
			for _, p := range topic.Partitions {
				got = append(got, p.Partition)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("epoch %d: the response lists %v, want %v", req.ShareSessionEpoch, got, want)
		}
	}
	naming := func(partitions ...int32) *kmsg.ShareFetchRequest {
		req := w.request(1, 0)
		req.Topics[0].Partitions = nil
		for _, index := range partitions {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: index})
		}
		return req
	}
	listed(naming(0, 1), 0, 1)
	listed(naming())
	listed(naming(2), 2)
	for index := range int32(3) {
		enqueue(t, b, index, 5, 10)
	}
	listed(naming(), 0) // each request begins with another partition
	listed(naming(), 1)
	forgets := naming()
	forgets.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: w.topic, Partitions: []int32{0, 2}}}
	listed(forgets, 1)
	w.Close()
	other := newWorker(t, b, "other")
	until(t, "the session has ended", func() bool { return b.role().queues.shares.Stats().InFlight == 0 })
	other.want(other.request(1, 0), "0-0#2") // also the record of a forgotten partition is released
}

func TestShareFetch_Wakes(t *testing.T) {
	b := withQueue(t, Options{Shares: ShareOptions{LocksMax: Bounded[int]{Default: 2}, DeliveryLimit: Bounded[int]{Default: 20}}}, 1)
	one, other := newWorker(t, b, "one"), newWorker(t, b, "other")
	wakes := func(w *worker, event func(), want string) {
		t.Helper()
		req := w.request(2, time.Hour)
		w.post(req)
		untilWaiting(t, b, 1)
		event()
		w.wantPosted(req, want)
		untilWaiting(t, b, 0)
	}
	wakes(one, func() { enqueue(t, b, 0, 2, 10) }, "0-1#1")
	enqueue(t, b, 0, 2, 10) // the window has no room for these
	wakes(other, func() { one.want(one.acknowledgement(ackOf(0, 1, ackRelease)), "") }, "0-1#2")
	wakes(one, func() { other.want(other.acknowledgement(ackOf(0, 1, ackAccept)), "") }, "2-3#1") // room in the window

	// An acknowledgement behind the waiting request is not delayed.
	waits, frees := one.request(2, time.Hour), one.acknowledgement(ackOf(2, 2, ackAccept))
	one.post(waits, frees)
	one.wantPosted(waits, "")
	one.wantPosted(frees, "")

	wakes(other, func() { one.Close() }, "3-3#2")
	wakes(other, func() {
		if err := b.Store().DeleteTopic(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
	}, "partition 100")
}

func TestShareFetch_LockExpires(t *testing.T) {
	b := withQueue(t, Options{Shares: ShareOptions{Lock: Bounded[time.Duration]{Min: time.Millisecond}}}, 1, shareLock+"=50")
	enqueue(t, b, 0, 1, 10)
	one, other := newWorker(t, b, "one"), newWorker(t, b, "other")
	if resp := roundTrip[*kmsg.ShareFetchResponse](one.pipeline, one.request(1, 0)); resp.AcquisitionLockTimeoutMillis != 50 {
		t.Errorf("the lock lasts %d ms, want 50", resp.AcquisitionLockTimeoutMillis)
	}
	other.want(other.request(1, time.Hour), "0-0#2")
	one.want(one.acknowledgement(ackOf(0, 0, ackAccept)), "ack 121")
}

// TestShareFetch_MinBytes: a request that waits for more records holds none, and counts no delivery.
func TestShareFetch_MinBytes(t *testing.T) {
	b := withQueue(t, Options{}, 1)
	enqueue(t, b, 0, 1, 10)
	w := newWorker(t, b, "one")
	req := w.request(10, 20*time.Millisecond)
	req.MinBytes = 1000
	began := time.Now()
	if w.want(req, "0-0#1"); time.Since(began) < 20*time.Millisecond {
		t.Error("the request has not waited")
	}
}

// TestShareFetch_NotSent: the records of a response that cannot be written go to the next member, as a first delivery.
func TestShareFetch_NotSent(t *testing.T) {
	b := withQueue(t, Options{}, 1)
	enqueue(t, b, 0, 3, 10)
	one, other := newWorker(t, b, "one"), newWorker(t, b, "other")
	one.want(one.request(1, 0), "0-0#1")
	gone, end := net.Pipe()
	gone.Close()
	c := newConn(b, b.listeners[0], end) // the session belongs to another connection, and stays
	defer c.close()
	q := c.newRequest(freeBytes)
	q.frame = &bufpool.Buffer{B: framed(one.request(2, 0))[4:]}
	if err := c.apply(q); err != nil {
		t.Fatal(err)
	}
	if got := sayShared(&q.reply.response.(*shareFetchResponse).ShareFetchResponse); got != "1-2#1" || c.send(q) == nil {
		t.Fatalf("the response has %q, or was written", got)
	}
	other.want(other.request(2, 0), "1-2#1")
}

// TestShareFetch_Records: responses have the stored batches, whether they are copied, mapped or sent from the file.
func TestShareFetch_Records(t *testing.T) {
	dir := t.TempDir()
	o := Options{Declared: []DeclaredTopic{{Name: "orders", Partitions: 1}}, Store: oncelog.Options{Durability: oncelog.DurabilityOS}}
	b, err := Start(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	mustChange(newPipeline(t, b), resourceGroup, "queue", opSet, shareReset+"=earliest")
	sizes := []int{10, 300 << 10, 20, 10 << 10, 500 << 10, 30}
	for _, size := range sizes {
		enqueue(t, b, 0, 1, size)
	}
	if err := b.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if b, err = Start(dir, o); err != nil {
		t.Fatal(err)
	}
	defer b.Close(t.Context())
	w := newWorker(t, b, "one")
	want := roundTrip[*kmsg.FetchResponse](w.pipeline, fetchOrders(1, 0)).Topics[0].Partitions[0].RecordBatches
	var got []byte
	for range sizes {
		got = append(got, roundTrip[*kmsg.ShareFetchResponse](w.pipeline, w.request(1, 0)).Topics[0].Partitions[0].Records...)
	}
	if len(want) < 800<<10 || !bytes.Equal(got, want) {
		t.Errorf("the %d bytes of ShareFetch are not the %d bytes of Fetch", len(got), len(want))
	}
}

// TestShareFetch_Encoding compares the encoder that does not copy records with that of kmsg.
func TestShareFetch_Encoding(t *testing.T) {
	r := &shareFetchResponse{
		ThrottleMillis: 1, ErrorCode: 2, ErrorMessage: new("three"), AcquisitionLockTimeoutMillis: 4,
		NodeEndpoints: []kmsg.ShareFetchResponseNodeEndpoint{{NodeID: 5, Host: "six", Port: 7}, {Rack: new("")}},
		Topics: []kmsg.ShareFetchResponseTopic{{TopicID: [16]byte{8}, Partitions: []kmsg.ShareFetchResponseTopicPartition{
			{Partition: 9, ErrorCode: 10, AcknowledgeErrorCode: 11, AcknowledgeErrorMessage: new("twelve"), Records: []byte{}},
			{CurrentLeader: kmsg.ShareFetchResponseTopicPartitionCurrentLeader{LeaderID: 13, LeaderEpoch: 14},
				Records:         bytes.Repeat([]byte{15}, copiedMax+1),
				AcquiredRecords: []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{FirstOffset: 16, LastOffset: 17, DeliveryCount: 18}}},
		}}, {}}}
	for r.Version = 1; r.Version <= 2; r.Version++ {
		h := header{key: shareFetchKey, correlation: 19}
		frame, _ := r.encode(nil, h)
		if got, want := bytes.Join(frame, nil), appendResponse(nil, h, &r.ShareFetchResponse); !bytes.Equal(got, want) {
			t.Errorf("version %d is encoded as\n%x, want\n%x", r.Version, got, want)
		}
	}
}

// TestShareFetch_Memory: sessions are charged, a session cannot grow without end, and a
// connection that ends gives its memory back.
func TestShareFetch_Memory(t *testing.T) {
	b := withQueue(t, Options{MemoryMax: 4 << 20, RequestBytesMax: 1 << 20}, 1)
	enqueue(t, b, 0, 2000, 1)
	w := newWorker(t, b, "one")
	w.want(w.request(2000, 0), "0-1999#1")
	if b.shareMemory.Used() == 0 {
		t.Error("the session takes no memory")
	}
	huge := w.request(1, 0)
	for index := range int32(4000) {
		huge.Topics[0].Partitions = append(huge.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: index})
	}
	w.want(huge, "request 133")

	w.sessionEpoch = 0
	w.want(w.request(1, 0), "0-0#2")
	w.Close()
	until(t, "the session has ended", func() bool { return b.shareMemory.Used() == 0 })
}

// TestShareFetch_ManyInFlight: when the records in flight have used up their memory, a request gets one record. A
// budget gives them more.
func TestShareFetch_ManyInFlight(t *testing.T) {
	for budget, want := range map[int]string{0: "1000-1000#1", 8 << 20: "1000-1999#1"} {
		b := withQueue(t, Options{MemoryMax: 4 << 20, RequestBytesMax: 1 << 20, Limits: LimitOptions{StateBytes: budget}}, 1)
		enqueue(t, b, 0, 2000, 1)
		w := newWorker(t, b, "one")
		w.want(w.request(1000, 0), "0-999#1")
		b.options.MemoryMax = 2*int(b.role().queues.shares.MemoryBytes()) - 2
		w.want(w.request(1000, 0), want)
	}
}

// TestShareFetch_Access: a user needs the right to read the topic, also after a wait.
func TestShareFetch_Access(t *testing.T) {
	b := withQueue(t, Options{Access: AccessOptions{Enforce: true, AllowWithoutRule: true}}, 1)
	enqueue(t, b, 0, 1, 10)
	w, admin := newWorker(t, b, "one"), newPipeline(t, b)
	w.want(w.request(1, 0), "0-0#1")
	waits := w.request(1, time.Hour)
	w.post(waits)
	untilWaiting(t, b, 1)
	rule := func(do kmsg.ACLOperation) kmsg.CreateACLsRequestCreation {
		return kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "orders", Principal: anonymous,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Host: "*", Operation: do, PermissionType: kmsg.ACLPermissionTypeAllow}
	}
	roundTrip[kmsg.Response](admin, &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{rule(kmsg.ACLOperationWrite)}})
	enqueue(t, b, 0, 1, 10)
	w.wantPosted(waits, "partition 29")
	w.want(w.acknowledgement(ackOf(0, 0, ackAccept)), "ack 29")
}

// TestShareFetch_Quota: the bytes count against consumer_byte_rate, and a throttled request gets no records.
func TestShareFetch_Quota(t *testing.T) {
	b := withQueue(t, Options{}, 1)
	enqueue(t, b, 0, 2, 100<<10)
	w := newWorker(t, b, "one")
	w.setQuota("user", "consumer_byte_rate", 1000)
	w.want(w.request(1, 0), "0-0#1")
	resp := roundTrip[*kmsg.ShareFetchResponse](w.pipeline, w.request(1, 0, ackOf(0, 0, ackAccept)))
	if got := sayShared(resp); got != "" || resp.ThrottleMillis == 0 {
		t.Errorf("the response has %q, and the throttle time %d ms", got, resp.ThrottleMillis)
	}
	if stats := b.role().queues.shares.Stats(); stats.Accepted != 1 || stats.InFlight != 0 {
		t.Errorf("after the throttled request: %+v", stats)
	}
}

// TestShareAcknowledge_Deleted: the locks of deleted records last until a fetch finds that its next record is gone
// too, which a full window prevents. From then on, their acknowledgements are ignored, from any member.
func TestShareAcknowledge_Deleted(t *testing.T) {
	b := withQueue(t, Options{}, 1, "share.partition.max.record.locks=100")
	enqueue(t, b, 0, 100, 1)
	enqueue(t, b, 0, 10, 1)
	one, other := newWorker(t, b, "one"), newWorker(t, b, "other")
	one.want(one.request(100, 0), "0-99#1")
	one.wantCode(&kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 110}}}}}, 0)
	other.want(other.request(1, 0), "")
	other.want(other.acknowledgement(ackOf(5, 5, ackAccept)), "ack 121")
	one.want(one.acknowledgement(ackOf(0, 0, ackAccept)), "")
	other.want(other.acknowledgement(ackOf(5, 5, ackAccept)), "ack 121")
	other.want(other.request(-1, 0), "")
	other.want(other.acknowledgement(ackOf(5, 5, ackAccept)), "")
}

// TestShareFetch_EmptyGroupID: an unknown partition has its own code, although the group cannot exist.
func TestShareFetch_EmptyGroupID(t *testing.T) {
	w := newWorker(t, withQueue(t, Options{}, 1), "one")
	req := w.request(1, 0)
	req.GroupID, req.Topics[0].Partitions[0].Partition = new(""), 7
	w.wantCode(req, 3)
}

// TestShareFetch_BacklogInBucket: a share consumer that takes two records at a time gets a backlog of twice the
// cache, which is downloaded about once. While the bucket hangs, it gets the local records.
func TestShareFetch_BacklogInBucket(t *testing.T) {
	const partitions, batches = 64, 4
	bucket := membucket.New()
	b := limited(t, Options{Store: oncelog.Options{Tier: oncelog.TierOptions{
		Bucket: bucket, Interval: time.Hour, RestorePointInterval: -1, CacheBytes: 8 << 20, ReadTimeout: time.Hour}}})
	s := b.Store()
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: partitions + 1, Cleanup: oncelog.CleanupDelete,
		SegmentBytes: 260 << 10, Tiered: true, LocalRetentionBytes: 1}); err != nil {
		t.Fatal(err)
	}
	for i := range int32(partitions * (batches + 1)) { // the last batch of each partition stays on the disk
		tp := oncelog.TopicPartition{Topic: "orders", Index: i % partitions}
		if _, err := s.Append(t.Context(), tp, zeros(t, batch.Plain, 64<<10), oncelog.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.SyncTier(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustChange(newPipeline(t, b), resourceGroup, "queue", opSet, shareReset+"=earliest")
	w, resume, before := newWorker(t, b, "w"), make(chan struct{}), bucket.Counts().BytesGot
	bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Hold: resume} })
	enqueue(t, b, partitions, 1, 10)

	acks := map[int32][]ackBatch{}
	for got := int64(0); got < partitions*(batches+1)+1; {
		req := w.request(2, time.Minute)
		req.Topics[0].Partitions = nil
		for i := range int32(partitions + 1) {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: i, AcknowledgementBatches: acks[i]})
		}
		clear(acks)
		resp, first := roundTrip[*kmsg.ShareFetchResponse](w.pipeline, req), got == 0
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				for _, a := range p.AcquiredRecords {
					acks[p.Partition], got = append(acks[p.Partition], ackOf(a.FirstOffset, a.LastOffset, ackAccept)), got+a.LastOffset-a.FirstOffset+1
				}
			}
		}
		if len(acks) == 0 || first && (got != 1 || acks[partitions] == nil) {
			t.Fatalf("after %d records the response is %q", got, sayShared(resp))
		}
		if w.beat(w.memberEpoch); first {
			close(resume)
		}
	}
	if got, backlog := bucket.Counts().BytesGot-before, int64(partitions*batches*64<<10); got < backlog || got > backlog*3/2 {
		t.Errorf("%d bytes were downloaded for a backlog of %d", got, backlog)
	}
}
