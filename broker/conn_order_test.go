package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

func endOffset(p *pipeline) int64 {
	p.t.Helper()
	return responseTo[*kmsg.ListOffsetsResponse](p, offsetOfOrders(latest)).Topics[0].Partitions[0].Offset
}

func TestOrder_CommitThenFetch(t *testing.T) {
	p := newPipeline(t, withOrders(t, Options{}, 1))
	fetch := &kmsg.OffsetFetchRequest{Version: 7, Group: "billing"}
	for offset := range int64(50) {
		commit := commitOrders("billing", offset, "")
		p.post(commit, fetch)
		responseTo[*kmsg.OffsetCommitResponse](p, commit)
		if got := responseTo[*kmsg.OffsetFetchResponse](p, fetch).Topics; len(got) != 1 || got[0].Partitions[0].Offset != offset {
			t.Fatalf("after the commit of %d: %+v", offset, got)
		}
	}
}

func TestOrder_ProduceThenRead(t *testing.T) {
	for _, acks := range []int16{-1, 0} {
		p := newPipeline(t, withOrders(t, Options{}, 1))
		produce, fetch := produceOrders(zeros(t, batch.Plain, 1)), fetchOrders(1, 0)
		produce.Acks = acks
		for i := range int64(20) {
			read := []kmsg.Request{offsetOfOrders(latest), fetch}[i%2]
			if p.post(produce, read); acks != 0 {
				responseTo[*kmsg.ProduceResponse](p, produce)
			}
			var end int64
			if read == fetch {
				end = responseTo[*kmsg.FetchResponse](p, fetch).Topics[0].Partitions[0].HighWatermark
			} else {
				end = endOffset(p)
			}
			if end != i+1 {
				t.Fatalf("acks=%d: after %d records %s shows %d", acks, i+1, kmsg.NameForKey(read.Key()), end)
			}
		}
	}
}

// TestOrder_EndThenRead: another producer keeps the journal busy, so that a decision and its markers
// can be in different flushes.
func TestOrder_EndThenRead(t *testing.T) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		b := limited(t, Options{Store: oncelog.Options{Durability: level}})
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 2, Durability: oncelog.DurabilityFsync}); err != nil {
			t.Fatal(err)
		}
		endThenRead(t, b)
	}
}

func endThenRead(t *testing.T, b *Broker) {
	p, other := newPipeline(t, b), newPipeline(t, b)
	noise := produceOrders(zeros(t, batch.Plain, 1))
	noise.Topics[0].Partitions[0].Partition = 1
	go func() { // ends with its connection
		for err := error(nil); err == nil; {
			if _, err = other.Write(framed(noise)); err == nil {
				_, err = other.receive(noise)
			}
		}
	}()
	id, producer := "billing", p.newProducer("billing")
	for i := range int32(100) {
		produce := produceOrders(zeros(t, batch.BuilderOptions{Producer: producer, BaseSequence: i, Transactional: true}, 1))
		produce.TransactionID = &id
		writes := []kmsg.Request{addOrders(id, producer, 1), produce,
			&kmsg.EndTxnRequest{Version: 3, TransactionalID: id, ProducerID: producer.ID, ProducerEpoch: producer.Epoch, Commit: true}}
		p.post(append(writes, offsetOfOrders(latest))...)
		for _, req := range writes {
			responseTo[kmsg.Response](p, req)
		}
		if got, want := endOffset(p), 2*int64(i+1); got != want {
			t.Fatalf("after %d transactions the last stable offset is %d, want %d", i+1, got, want)
		}
	}
}

// TestOrder_Turn: a request that appends is applied while another such request waits, and no other is.
func TestOrder_Turn(t *testing.T) {
	c := &conn{broker: withOrders(t, Options{}, 1), ctx: t.Context(), writing: true, queueKey: produceKey}
	c.written.L = &c.mu
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.AddPartitionsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn} {
		if ahead := c.awaitTurn(key.Int16()); ahead != 1 {
			t.Errorf("%d responses are ahead of %s", ahead, key.Name())
		}
	}
	turn := make(chan int, 1)
	go func() { turn <- c.awaitTurn(kmsg.OffsetFetch.Int16()) }()
	select {
	case <-turn:
		t.Error("OffsetFetch is applied while Produce waits")
	case <-time.After(50 * time.Millisecond):
		c.writeQueue()
		<-turn
	}
}

// TestOrder_WaitingFetches: requests behind a waiting one take no memory, and do not wait for ever.
func TestOrder_WaitingFetches(t *testing.T) {
	b := withOrders(t, Options{IdleMax: 200 * time.Millisecond}, 50)
	p, fetch := newPipeline(t, b), fetchOrders(50, time.Hour)
	p.post(slices.Repeat([]kmsg.Request{fetch}, 20)...)
	responseTo[*kmsg.FetchResponse](p, fetch)
	if used := b.account.Used(); used > 50<<10 {
		t.Errorf("%d bytes are used, more than by one request", used)
	}
}

// TestOrder_IdleAfterResponse: the time for which a response has waited is no silence of the client.
func TestOrder_IdleAfterResponse(t *testing.T) {
	const idleMax, wait = 400 * time.Millisecond, 300 * time.Millisecond
	p := newPipeline(t, withOrders(t, Options{IdleMax: idleMax}, 1))
	began := time.Now()
	roundTrip[kmsg.Response](p, fetchOrders(1, wait))
	if _, err := p.Read(make([]byte, 1)); err == nil || isTimeout(err) || time.Since(began) < wait+idleMax {
		t.Errorf("after %v: %v, want the end after %v", time.Since(began), err, wait+idleMax)
	}
}

// TestOrder_WriteThenRefusal: a request for which the broker closes the connection does not change
// the answers to the writes before it.
func TestOrder_WriteThenRefusal(t *testing.T) {
	b := withOrders(t, Options{}, 1)
	produce, commit := produceOrders(zeros(t, batch.Plain, 1)), commitOrders("billing", 1, "")
	unanswered := produceOrders(nil)
	unanswered.Acks = 0
	for name, refused := range map[string][]byte{
		"an old version":     framed(&kmsg.ProduceRequest{Version: 1}),
		"an unknown version": framed(&kmsg.OffsetCommitRequest{Version: 100}),
		"a fault, acks=0":    framed(unanswered),
		"a negative size":    {0xff, 0xff, 0xff, 0xff, 0, 0},
	} {
		for range 10 {
			p := newPipeline(t, b)
			if _, err := p.Write(slices.Concat(framed(produce), framed(commit), refused)); err != nil {
				t.Fatal(err)
			}
			produced := responseTo[*kmsg.ProduceResponse](p, produce).Topics[0].Partitions[0].ErrorCode
			committed := responseTo[*kmsg.OffsetCommitResponse](p, commit).Topics[0].Partitions[0].ErrorCode
			if produced != 0 || committed != 0 {
				t.Errorf("before %s, Produce has the code %d and OffsetCommit %d", name, produced, committed)
				break
			}
			if _, err := p.receive(produce); err == nil {
				t.Errorf("%s is answered", name)
			}
		}
	}
}

// withWriter returns a client, and the broker's side of its connection, after a response that had to wait.
func withWriter(t *testing.T, b *Broker) (p *pipeline, c *conn) {
	t.Helper()
	p = newPipeline(t, b)
	roundTrip[kmsg.Response](p, fetchOrders(1, time.Millisecond))
	b.eachConn(func(only *conn) { c = only })
	return p, c
}

// writerOf identifies the writer of a connection. It returns nil if there is none.
func writerOf(c *conn) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writer.wake
}

func TestWriter_StaysWhileBusy(t *testing.T) {
	t.Parallel()
	p, c := withWriter(t, withOrders(t, Options{}, 1))
	// A pause of the machine makes the connection idle, so one good round is enough.
	until(t, "one goroutine writes all responses", func() bool {
		first := writerOf(c)
		for began := time.Now(); time.Since(began) < writerIdleMax*3/2; time.Sleep(20 * time.Millisecond) {
			roundTrip[kmsg.Response](p, fetchOrders(1, time.Millisecond))
		}
		return first != nil && writerOf(c) == first
	})
}

func TestWriter_EndsWhenIdle(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	p, c := withWriter(t, b)
	for _, wait := range []time.Duration{writerIdleMax * 3 / 2, time.Millisecond} { // The timer expires during the first.
		roundTrip[kmsg.Response](p, fetchOrders(1, wait))
		until(t, "the idle connection has no writer", func() bool { return writerOf(c) == nil })
	}
	if err := b.Close(context.Background()); err != nil { // It waits for all goroutines.
		t.Fatal(err)
	}
}

func TestWriter_EndsWithConnection(t *testing.T) {
	b := withOrders(t, Options{}, 1)
	p, c := withWriter(t, b)
	p.Close()
	untilOpen(t, b, 0)
	if writerOf(c) != nil {
		t.Error("the writer outlives its connection")
	}
}
