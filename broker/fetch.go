package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/log"
)

// Versions of Fetch that change its fields.
const (
	fetchByID         = 13 // it names topics by id
	fetchReplicaState = 15 // the id of a replica is in ReplicaState
)

// fetchBytesMax limits the records of one response, whatever a client asks for.
const fetchBytesMax = 55 << 20

// fetch answers Fetch. If there are not enough records it waits for them.
func fetch(c *call, req *kmsg.FetchRequest) reply {
	if c.metering.throttlesRead() || !c.metering.reserve(&req.MinBytes, &req.MaxBytes) {
		return ready(c.throttledFetch(req))
	}
	acls := c.acls.Version()
	session, err := c.sessions.Begin(&c.memory, req)
	if err != nil {
		return ready(errorResponse(req, err))
	}
	f := c.newFetching(req, session)
	resp := f.read(c.ctx, 0)
	if resp == nil {
		return noResponse // the connection has ended
	}
	if f.enough(resp) {
		return ready(f.complete(f.withinQuota(resp)))
	}
	f.pauses = c.memory.claim.Charged()
	resp.release()
	f.budget.release()
	c.metering.postpone()
	if end := c.conn.sessionEnd(); !end.IsZero() { // later records are not for this session
		req.MaxWaitMillis = int32(min(int64(req.MaxWaitMillis), max(time.Until(end).Milliseconds(), 0)))
	}
	return later(func(ctx context.Context) kmsg.Response {
		resp := f.await(ctx)
		f.recheck(resp, acls)
		return f.complete(f.withinQuota(resp))
	})
}

// withinQuota charges the records of a response. If it is not the client's turn, they are left for a later one.
func (f *fetching) withinQuota(resp *fetchResponse) *fetchResponse {
	if f.metering.take(resp.recordBytes) {
		return resp
	}
	for i := range resp.results {
		if r := &resp.results[i]; r.Len() > 0 {
			r.Close()
			r.Err = errThrottled
		}
	}
	f.budget.release()
	return resp
}

// refuseFetch refuses every partition of the request's session, including those that the request does not repeat.
func refuseFetch(c *call, req *kmsg.FetchRequest, reason *refusal.Error) reply {
	session, err := c.sessions.Begin(&c.memory, req)
	if err != nil {
		return ready(errorResponse(req, err))
	}
	f, n := &fetching{call: c, req: req, session: session}, len(session.Partitions)
	f.refused = slices.Repeat([]error{reason}, n)
	resp := &fetchResponse{results: make([]oncelog.FetchResult, n), elsewhere: reason}
	resp.Default()
	for i, p := range session.Partitions {
		resp.results[i].Index, resp.results[i].Err = p.Index, reason
	}
	return ready(f.complete(resp))
}

// await reads when there are enough records or the client's wait has run out.
func (f *fetching) await(ctx context.Context) *fetchResponse {
	wait := time.Duration(f.req.MaxWaitMillis) * time.Millisecond
	if f.byRecords() { // kafka-go rounds its wait down, and must not get a filler before its deadline
		wait += time.Millisecond
	}
	if resp := f.read(f.conn.beginWait(f.role), wait); resp != nil {
		return resp
	}
	f.hurried = true // the broker stops, or the client is gone: it gets what there is now
	return f.read(context.WithoutCancel(ctx), 0)
}

// untilStop returns a context that also ends with the role.
func (r *role) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	release := context.AfterFunc(r.ending, cancel)
	return ctx, func() { release(); cancel() }
}

// fetching is a request for records.
type fetching struct {
	*call
	req     *kmsg.FetchRequest
	session fetchsession.Request
	asked   []oncelog.FetchRequest // their offsets move past batches without records
	refused []error                // of the partitions in asked; nil: it is read
	failed  bool
	pauses  bool // it is large, so it keeps no results while it waits
	hurried bool // the wait was ended early
	budget  readBudget
}

func (c *call) newFetching(req *kmsg.FetchRequest, s fetchsession.Request) *fetching {
	f := &fetching{call: c, req: req, session: s, budget: readBudget{request: &c.memory}}
	f.asked, f.refused = make([]oncelog.FetchRequest, len(s.Partitions)), make([]error, len(s.Partitions))
	var near racks
	for i := range s.Partitions {
		p := &s.Partitions[i]
		name, err := c.topicName(p.Topic, p.ID, req.Version >= fetchByID)
		if err == nil {
			err = c.access.mayFetch(req, name)
		}
		tp := oncelog.TopicPartition{Topic: name, Index: p.Index}
		if err == nil && p.LeaderEpoch >= 0 { // only in this request every negative epoch means none
			err = c.checkEpoch(tp, p.LeaderEpoch)
		}
		if err == nil {
			err = c.checkRack(&near, req.Rack, tp, p.Offset)
		}
		if err == nil && p.LastEpoch >= 0 {
			err = c.checkDivergence(tp, p.LastEpoch, p.Offset)
		}
		if err != nil { // nothing is read
			tp.Topic = ""
		}
		f.asked[i] = oncelog.FetchRequest{TopicPartition: tp, Offset: p.Offset, BytesMax: max(int(p.BytesMax), 1)}
		f.refused[i] = err
		f.failed = f.failed || err != nil
	}
	return f
}

// readLeast is what a response may have if the memory of the broker is used up.
const readLeast = 1 << 20

// read reads all partitions, and waits for more records for at most wait. It returns nil if ctx
// ends before. A partition for whose records there is no memory has errNoMemory. If that leaves
// the response without records, read waits for memory.
func (f *fetching) read(ctx context.Context, wait time.Duration) *fetchResponse {
	o := oncelog.FetchOptions{BytesMin: int(f.req.MinBytes), WaitMax: wait, Budget: &f.budget, NoBucketWait: true}
	if f.pauses {
		o.Budget = (*pausingBudget)(f)
	}
	// The kernel returns an error for a fault, while one in TLS or in another wrapper would end the process.
	o.InPlace = f.conn.writesToKernel()
	o.BytesMax = min(f.bytesMax(), max(f.memory.account.Room()/2, readLeast))
	if f.req.IsolationLevel == 1 {
		o.Isolation = oncelog.ReadCommitted
	}
	if f.failed {
		o.WaitMax = 0
	}
	for {
		results, err := f.store.Fetch(ctx, f.asked, o)
		if err != nil {
			f.budget.release()
			return nil
		}
		resp := &fetchResponse{results: results}
		resp.Default()
		if !f.revise(resp, &o) {
			if f.budget.lacked == 0 || resp.recordBytes() > 0 || f.ctx.Err() != nil {
				return resp
			}
			resp.release()
			f.budget.await()
		}
		ctx, o.WaitMax = context.WithoutCancel(ctx), 0
	}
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
		a, r := &answers[i], &resp.results[i]
		if *a = f.partition(r, f.refused[i]); resp.sparse {
			a.RecordBatches = withoutEmpty(a.RecordBatches)
		}
		if f.needsFiller(i, r) {
			a.RecordBatches = appendFiller(nil, r.NextOffset())
		}
	}
	var news []bool
	if resp.SessionID = f.session.SessionID(); resp.SessionID != 0 {
		news = f.session.Changed(answers)
	}
	kept := 0 // The topics share answers, to whose front their partitions move.
	for i := range answers {
		if news != nil && !news[i] {
			continue
		}
		p := &f.session.Partitions[i]
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != p.Topic || resp.Topics[n-1].TopicID != p.ID {
			t := kmsg.NewFetchResponseTopic()
			t.Topic, t.TopicID = p.Topic, p.ID
			t.Partitions = answers[kept:kept]
			resp.Topics = append(resp.Topics, t)
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, answers[i])
		kept++
		if len(answers[i].RecordBatches) > copiedMax {
			resp.large = append(resp.large, largeRecords{Fetched: resp.results[i].Fetched})
		}
	}
	return resp
}

// abortedBytes is the memory of an aborted transaction in a result, a response and its frame.
const abortedBytes = 96

// partition returns the answer for one partition. Its records are those of the result.
func (f *fetching) partition(r *oncelog.FetchResult, refused error) kmsg.FetchResponseTopicPartition {
	a := kmsg.NewFetchResponseTopicPartition()
	a.Partition = r.Index
	a.RecordBatches = []byte{} // some clients fail on null
	if refused == nil {
		refused = r.Err
	}
	if d, ok := refused.(interface {
		fill(*kmsg.FetchResponseTopicPartition)
	}); ok { // *divergence, *nearer
		d.fill(&a)
		return a
	}
	var at log.Frontiers
	var aborted []index.AbortedTxn
	if errors.Is(refused, errNoMemory) || refused == errThrottled { // its records are left for the next response
		at, refused = offsetsOf(f.store, r.TopicPartition)
	} else if refused == nil {
		at, aborted = r.Frontiers, r.Aborted
	}
	if refused != nil {
		a.ErrorCode, a.HighWatermark = fetchCode(f.readCode(refused), f.version), -1
		return a
	}
	a.HighWatermark, a.LastStableOffset, a.LogStartOffset = at.HighWatermark, at.LastStable, at.LogStart
	if records := recordsOf(r.Fetched); len(records) > 0 {
		a.RecordBatches = records
	}
	if f.req.IsolationLevel == 1 {
		_ = f.memory.Take(abortedBytes * len(aborted)) // if it fails, the connection has ended
		a.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, len(aborted))
		for i, x := range aborted {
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
	for i := range resp.results {
		if r := &resp.results[i]; r.Err != nil || !f.byRecords() && f.needsFiller(i, r) {
			return true
		}
	}
	return resp.recordBytes() >= min(int(f.req.MinBytes), int(f.req.MaxBytes))
}

// checkEpoch refuses a client that has another leader epoch than the partition.
func (r *role) checkEpoch(tp oncelog.TopicPartition, asked int32) error {
	if asked == batch.None {
		return nil
	}
	p, err := r.store.Find(tp)
	if err != nil {
		return err
	}
	current, err := r.leaderEpoch(p)
	switch {
	case err != nil:
		return err
	case asked < current:
		return refusal.New(errorcode.FencedLeaderEpoch, "the client has an old leader epoch")
	case asked > current:
		return refusal.New(errorcode.UnknownLeaderEpoch, "the client has a leader epoch that has not begun")
	}
	return nil
}
