package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
)

// fetchByID is the first version of Fetch that names topics by id.
const fetchByID = 13

// fetchBytesMax limits the records of one response, whatever a client asks for.
const fetchBytesMax = 55 << 20

// fetch answers Fetch. If there are not enough records it waits for them.
func fetch(c *call, req *kmsg.FetchRequest) reply {
	f, err := c.newFetching(req)
	if err != nil {
		resp := kmsg.NewPtrFetchResponse()
		resp.ErrorCode = codeOf(err)
		return ready(resp)
	}
	// Records for a response that cannot be written yet would only take memory.
	looked := !c.conn.waits()
	if looked {
		resp := f.read(c.ctx, 0)
		if resp == nil {
			return hangUp
		}
		if f.enough(resp) {
			return ready(f.complete(resp))
		}
		resp.release()
	}
	return later(func(ctx context.Context) kmsg.Response {
		if !looked {
			resp := f.read(context.WithoutCancel(ctx), 0)
			if f.enough(resp) {
				return f.complete(resp)
			}
			resp.release()
		}
		waiting, cancel := c.untilStop(ctx)
		defer cancel()
		resp := f.read(waiting, time.Duration(req.MaxWaitMillis)*time.Millisecond)
		if resp == nil { // the broker stops, or the client is gone: what there is now
			resp = f.read(context.WithoutCancel(ctx), 0)
		}
		return f.complete(resp)
	})
}

// untilStop returns a context that also ends when the broker stops.
func (b *Broker) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	release := context.AfterFunc(b.stopping, cancel)
	return ctx, func() { release(); cancel() }
}

// fetching is a request for records.
type fetching struct {
	*call
	req *kmsg.FetchRequest
	sessionRequest
	asked   []oncelog.FetchRequest
	refused []error // of the partitions in asked; nil: it is read
	failed  bool
}

func (c *call) newFetching(req *kmsg.FetchRequest) (*fetching, error) {
	s, err := c.sessions.begin(req)
	if err != nil {
		return nil, err
	}
	f := &fetching{call: c, req: req, sessionRequest: s}
	f.asked, f.refused = make([]oncelog.FetchRequest, len(s.partitions)), make([]error, len(s.partitions))
	for i := range s.partitions {
		p := &s.partitions[i]
		name, err := c.topicName(p.topic, p.id, req.Version >= fetchByID)
		if err == nil {
			err = c.mayTopic(kmsg.ACLOperationRead, name)
		}
		tp := oncelog.TopicPartition{Topic: name, Index: p.index}
		if err == nil {
			err = c.checkEpoch(tp, p.leaderEpoch)
		}
		if err == nil && p.lastEpoch >= 0 {
			err = c.checkDivergence(tp, p.lastEpoch, p.offset)
		}
		if err != nil { // nothing is read
			tp.Topic = ""
		}
		f.asked[i] = oncelog.FetchRequest{TopicPartition: tp, Offset: p.offset, BytesMax: max(int(p.bytesMax), 1)}
		f.refused[i] = err
		f.failed = f.failed || err != nil
	}
	return f, nil
}

// readLeast is what a response may have if the memory of the broker is used up, and after a wait.
const readLeast = 1 << 20

// read reads all partitions, and waits for more records for at most wait. It returns nil if ctx
// ends before.
func (f *fetching) read(ctx context.Context, wait time.Duration) *fetchResponse {
	want := f.bytesMax()
	if wait > 0 { // it must not keep memory from others meanwhile
		want = min(want, max(readLeast, int(f.req.MinBytes)))
	}
	reserved := 0
	if wait <= 0 {
		reserved = f.memory.reserve(want, min(want, readLeast))
		want = reserved
	}
	o := oncelog.FetchOptions{BytesMax: want, BytesMin: int(f.req.MinBytes), WaitMax: wait, Unchecked: true}
	if f.req.IsolationLevel == 1 {
		o.Isolation = oncelog.ReadCommitted
	}
	if f.failed {
		o.WaitMax = 0
	}
	results, err := f.store.Fetch(ctx, f.asked, o)
	resp := &fetchResponse{results: results, conn: f.conn}
	for i := range results {
		resp.held += len(results[i].Bytes())
	}
	f.memory.keep(f.conn, reserved, resp.held)
	if err != nil {
		return nil
	}
	resp.Default()
	return resp
}

// bytesMax returns how many bytes of records the client takes at most.
func (f *fetching) bytesMax() int {
	total := 0
	for i := range f.asked {
		total = min(total+f.asked[i].BytesMax, fetchBytesMax)
	}
	return max(min(int(f.req.MaxBytes), total), 1)
}

// complete fills a response with the answers for all partitions, or in a session for those with
// something new.
func (f *fetching) complete(resp *fetchResponse) *fetchResponse {
	answers := make([]kmsg.FetchResponseTopicPartition, len(resp.results))
	for i := range answers {
		answers[i] = f.partition(&resp.results[i], f.refused[i])
	}
	var news []bool
	if f.session != nil {
		resp.SessionID, news = f.session.id, f.changed(answers)
	}
	for i := range answers {
		if news != nil && !news[i] {
			continue
		}
		p := &f.partitions[i]
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != p.topic || resp.Topics[n-1].TopicID != p.id {
			t := kmsg.NewFetchResponseTopic()
			t.Topic, t.TopicID = p.topic, p.id
			resp.Topics = append(resp.Topics, t)
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, answers[i])
	}
	return resp
}

// partition returns the answer for one partition. Its records are those of the result.
func (f *fetching) partition(r *oncelog.FetchResult, refused error) kmsg.FetchResponseTopicPartition {
	a := kmsg.NewFetchResponseTopicPartition()
	a.Partition = r.Index
	a.RecordBatches = []byte{} // some clients fail on null
	if refused == nil {
		refused = r.Err
	}
	if d, ok := refused.(*divergence); ok {
		d.fill(&a)
		return a
	}
	if refused != nil {
		a.ErrorCode, a.HighWatermark = codeOf(refused), -1
		return a
	}
	a.HighWatermark, a.LastStableOffset, a.LogStartOffset = r.HighWatermark, r.LastStable, r.LogStart
	if records := r.Bytes(); len(records) > 0 {
		a.RecordBatches = records
	}
	if f.req.IsolationLevel == 1 {
		a.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, len(r.Aborted))
		for i, x := range r.Aborted {
			a.AbortedTransactions[i].ProducerID, a.AbortedTransactions[i].FirstOffset = x.ProducerID, x.First
		}
	}
	return a
}

// enough reports whether a response need not wait for more records.
func (f *fetching) enough(resp *fetchResponse) bool {
	if f.failed || f.req.MaxWaitMillis <= 0 || len(f.asked) == 0 {
		return true
	}
	total := 0
	for i := range resp.results {
		if resp.results[i].Err != nil {
			return true
		}
		total += len(resp.results[i].Bytes())
	}
	return total >= min(int(f.req.MinBytes), int(f.req.MaxBytes))
}

// checkEpoch refuses a client that has another leader epoch than the partition.
func (b *Broker) checkEpoch(tp oncelog.TopicPartition, asked int32) error {
	if asked < 0 {
		return nil
	}
	p, err := b.store.Find(tp)
	if err != nil {
		return err
	}
	current, err := leaderEpoch(p)
	switch {
	case err != nil:
		return err
	case asked < current:
		return &refusal{errorcode.FencedLeaderEpoch, "the client has an old leader epoch"}
	case asked > current:
		return &refusal{errorcode.UnknownLeaderEpoch, "the client has a leader epoch that has not begun"}
	}
	return nil
}
