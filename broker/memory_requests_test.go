package broker

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
)

const mib = 1 << 20

var smallMemory = Options{RequestBytesMax: 4 * mib, MemoryMax: 4 * mib}

// occupy fills the account and overdraws it, so that every charge waits until the result is called.
func occupy(t *testing.T, b *Broker) (release func()) {
	t.Helper()
	c := b.account.Claim(0)
	for _, bytes := range []int{b.account.Room(), b.account.Max()} {
		if err := c.Take(t.Context(), bytes); err != nil {
			t.Fatal(err)
		}
	}
	return c.Close
}

func compressed(c batch.Codec) batch.BuilderOptions {
	o := batch.Plain
	o.Codec, o.Level = c, 1
	return o
}

// TestMemory_Charged: whatever makes a small request take much memory waits for the account, is
// served afterwards, and gives all of it back. Other small requests go on meanwhile.
func TestMemory_Charged(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	p, other := newPipeline(t, b), newPipeline(t, b)
	roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, 3*mib)))
	for i := range 20 {
		roundTrip[kmsg.Response](p, commitOrders(strings.Repeat("g", 2000+i), 1, ""))
	}
	for name, req := range map[string]kmsg.Request{
		"bytes":          produceOrders(zeros(t, batch.Plain, mib/10)),
		"elements":       &kmsg.MetadataRequest{Version: 9, Topics: slices.Repeat([]kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("orders")}}, 200)},
		"gzip":           produceOrders(zeros(t, compressed(batch.CodecGzip), mib/10)),
		"snappy":         produceOrders(zeros(t, compressed(batch.CodecSnappy), mib/10)),
		"lz4":            produceOrders(zeros(t, compressed(batch.CodecLZ4), mib/10)),
		"zstd":           produceOrders(zeros(t, compressed(batch.CodecZstd), 20*mib)),
		"search by time": offsetOfOrders(0),
		"records":        fetchOrders(1, 0),
		"response":       &kmsg.ListGroupsRequest{},
	} {
		until(t, "all memory is back", func() bool { return b.account.Used() == b.groupMemory.Used() })
		release := occupy(t, b)
		p.post(req)
		until(t, "the request waits for its "+name, b.account.Scarce)
		roundTrip[kmsg.Response](other, &kmsg.ApiVersionsRequest{})
		release()
		resp := responseTo[kmsg.Response](p, req)
		if codes, _ := found(reflect.ValueOf(resp).Elem()); slices.Max(codes) != 0 || slices.Min(codes) != 0 {
			t.Errorf("%s: codes %v", name, codes)
		}
		if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics[0].Partitions[0].RecordBatches) < 3*mib {
			t.Error("the response lacks the first batch")
		}
	}
}

// TestMemory_LargestRequests: producers and consumers whose messages are each as large as the account
// wait for each other, and keep their connections.
func TestMemory_LargestRequests(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	b.patient.Store(int64(time.Hour))
	produce := produceOrders(zeros(t, batch.Plain, 4*mib-200))
	var clients sync.WaitGroup
	for range 6 {
		p := newPipeline(t, b)
		clients.Go(func() {
			for _, req := range []kmsg.Request{produce, fetchOrders(1, 0)} {
				_, err := p.Write(framed(req))
				if err == nil {
					_, err = p.receive(req)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	clients.Wait()
	if at, err := offsetsOf(b.Store(), oncelog.TopicPartition{Topic: "orders"}); err != nil || at.HighWatermark != 6 {
		t.Errorf("%d batches are stored: %v", at.HighWatermark, err)
	}
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
}

// TestMemory_PartOfTheRecords: a response has the partitions for which there is memory.
func TestMemory_PartOfTheRecords(t *testing.T) {
	b := withOrders(t, smallMemory, 2)
	p := newPipeline(t, b)
	roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, 10), zeros(t, batch.Plain, mib/10)))
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
	defer occupy(t, b)()
	got := roundTrip[*kmsg.FetchResponse](p, fetchOrders(2, time.Hour)).Topics[0].Partitions
	if len(got[0].RecordBatches) == 0 || len(got[1].RecordBatches) > 0 || got[1].ErrorCode != 0 || got[1].HighWatermark != 1 {
		t.Errorf("%d and %d bytes; the second partition has code %d and ends at %d", len(got[0].RecordBatches), len(got[1].RecordBatches), got[1].ErrorCode, got[1].HighWatermark)
	}
}

// TestSessions_Bounded: a session cannot grow beyond its share, and ends when it is not used.
func TestSessions_Bounded(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	p, req := newPipeline(t, b), fetchOrders(1000, 0)
	req.SessionEpoch = epochOpens
	roundTrip[kmsg.Response](p, req)
	if b.reclaimOnce(time.Now(), 0); b.sessions.MemoryBytes() == 0 {
		t.Error("a new session takes no memory")
	}
	if b.reclaimOnce(time.Now().Add(fetchsession.IdleMax+time.Second), 0); b.sessions.MemoryBytes() > 0 {
		t.Error("an old session is kept")
	}
	req.SessionID = roundTrip[*kmsg.FetchResponse](p, req).SessionID
	for code := int16(0); code != 70; code = roundTrip[*kmsg.FetchResponse](p, req).ErrorCode {
		req.Topics[0].Topic += "x"
		if req.SessionEpoch++; req.SessionEpoch > 20 || code != 0 {
			t.Fatalf("the session has %d partitions, and the code %d", 1000*req.SessionEpoch, code)
		}
	}
	if used := b.sessions.MemoryBytes(); used > 0 {
		t.Errorf("%d bytes are left of the session", used)
	}
}

// longID is a request with a transactional id of 32,768 bytes, which kmsg refuses to encode.
type longID struct{ *kmsg.InitProducerIDRequest }

func (r longID) AppendTo(b []byte) []byte {
	b = append(binary.AppendUvarint(b, 32768+1), strings.Repeat("x", 32768)...)
	return append(b, r.InitProducerIDRequest.AppendTo(nil)[1:]...) // without its null id
}

// TestMemory_Refused: a request beyond a limit closes its connection, and leaves nothing behind.
func TestMemory_Refused(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	longName := addOrders("billing", batch.Producer{}, 1000)
	longName.Topics[0].Topic = strings.Repeat("t", 30_000)
	for name, req := range map[string]kmsg.Request{
		"elements":          &kmsg.DescribeGroupsRequest{Version: 5, Groups: make([]string, 200_000)},
		"long name, echoed": longName,
		"long string":       longID{&kmsg.InitProducerIDRequest{Version: 4}},
	} {
		p := newPipeline(t, b)
		p.post(req)
		if _, err := p.receive(req); err == nil || isTimeout(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
}

// TestListTransactions_LargePattern: a short expression can stand for millions of instructions.
func TestListTransactions_LargePattern(t *testing.T) {
	p := newPipeline(t, limited(t, Options{}))
	for times, want := range map[int]int16{1: 0, 2000: 128} {
		req := &kmsg.ListTransactionsRequest{Version: 2, TransactionalIDPattern: kmsg.StringPtr(strings.Repeat("x{1000}", times))}
		if got := roundTrip[*kmsg.ListTransactionsResponse](p, req).ErrorCode; got != want {
			t.Errorf("%d repetitions: code %d, want %d", times, got, want)
		}
	}
}

// TestAddPartitions_ManyUnknown: each of many partitions gets its own code.
func TestAddPartitions_ManyUnknown(t *testing.T) {
	p := newPipeline(t, withOrders(t, smallMemory, 2))
	answers := roundTrip[*kmsg.AddPartitionsToTxnResponse](p, addOrders("billing", p.newProducer("billing"), 70_000)).Topics[0].Partitions
	for i, a := range answers {
		if want := map[bool]int16{true: 55, false: 3}[i < 2]; a.ErrorCode != want || len(answers) != 70_000 {
			t.Fatalf("partition %d of %d: code %d, want %d", i, len(answers), a.ErrorCode, want)
		}
	}
}

// TestMemory_RefusedWithCode: where a response has a code for the whole request, a request with too
// many elements gets it, and the connection goes on.
func TestMemory_RefusedWithCode(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	p := newPipeline(t, b)
	for _, req := range []kmsg.Request{
		fetchOrders(110_000, 0),
		&kmsg.LeaveGroupRequest{Version: 5, Group: "billing", Members: make([]kmsg.LeaveGroupRequestMember, 200_000)},
		&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "billing", SubscribedTopicNames: make([]string, 200_000)},
	} {
		if codes, _ := found(reflect.ValueOf(roundTrip[kmsg.Response](p, req)).Elem()); !slices.Equal(codes, []int16{42}) {
			t.Errorf("%s: codes %v, want 42", kmsg.NameForKey(req.Key()), codes)
		}
	}
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
}

// TestFetch_RepeatedPartition: a partition is read once, with the last values of the request.
func TestFetch_RepeatedPartition(t *testing.T) {
	p, req := newPipeline(t, withOrders(t, Options{}, 2)), fetchOrders(3, 0)
	named := req.Topics[0].Partitions
	named[2].Partition, named[2].FetchOffset = 0, 7
	got := roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions
	if len(got) != 2 || got[0].Partition != 0 || got[0].ErrorCode != 1 || got[1].ErrorCode != 0 {
		t.Errorf("got %+v, want partition 0 out of range, and partition 1", got)
	}
}

// TestMemory_AllComesBack: clients pipeline any requests, and leave at any byte. The account ends at
// zero, also if the broker stops meanwhile.
func TestMemory_AllComesBack(t *testing.T) {
	opens := fetchOrders(50, 0)
	opens.SessionEpoch = epochOpens
	silent := produceOrders(zeros(t, batch.Plain, mib/10))
	silent.Acks = 0
	waits := fetchOrders(50, 20*time.Millisecond)
	waits.MinBytes = 50 * mib
	var frames [][]byte
	for _, req := range []kmsg.Request{
		opens, silent, waits, fetchOrders(50, 0), offsetOfOrders(0), commitOrders("billing", 1, ""), initProducer("billing"),
		produceOrders(zeros(t, batch.Plain, mib)), produceOrders(zeros(t, compressed(batch.CodecZstd), 2*mib)),
		addOrders("billing", batch.Producer{}, 1000), &kmsg.MetadataRequest{Version: 9}, &kmsg.ProduceRequest{Version: 2},
		&kmsg.JoinGroupRequest{Version: 3, Group: "billing", SessionTimeoutMillis: 10, RebalanceTimeoutMillis: 10, ProtocolType: "connect",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 50_000)}}},
	} {
		frames = append(frames, framed(req))
	}
	for _, stops := range []bool{false, true} {
		o := smallMemory
		o.Groups.SessionMin = time.Millisecond
		b := withOrders(t, o, 50)
		b.patient.Store(int64(200 * time.Millisecond))
		var clients sync.WaitGroup
		for seed := range uint64(60) {
			p, r := newPipeline(t, b), rand.New(rand.NewPCG(seed, 0))
			clients.Go(func() { p.sendAndLeave(r, frames) })
		}
		if stops {
			until(t, "memory is charged", func() bool { return b.received.Load() > mib })
			if err := b.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		clients.Wait()
		until(t, "all connections have ended", func() bool { return b.Metrics().Connections == 0 })
		b.sessions.Expire(time.Now().Add(time.Hour))
		until(t, "all memory is back", func() bool { return b.account.Used() == 0 && !b.account.Scarce() })
	}
}

// sendAndLeave sends some frames and a part of one, reads a part of the responses, and closes the
// connection. Errors are those of a broker that has closed it.
func (p *pipeline) sendAndLeave(r *rand.Rand, frames [][]byte) {
	defer p.Close()
	var message []byte
	for range 1 + r.IntN(8) {
		message = append(message, frames[r.IntN(len(frames))]...)
	}
	_ = p.SetDeadline(time.Now().Add(time.Duration(r.IntN(500)) * time.Millisecond))
	_, _ = p.Write(message[:len(message)-r.IntN(2)*r.IntN(len(message))])
	_, _ = io.CopyN(io.Discard, p, r.Int64N(2*mib))
}

// epochOpens is the session epoch with which a Fetch opens a session (KIP-227).
const epochOpens = 0
