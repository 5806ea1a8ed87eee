package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/share"
)

// The values of ShareAcquireMode (KIP-1206).
const (
	acquireBatches = 0 // whole batches, even if they have more than MaxRecords
	acquireRecords = 1 // at most MaxRecords
)

// shareFetch answers ShareFetch. It applies the acknowledgements of the request, waits until they are durable, and
// then acquires records. If there are none, it waits for them.
func shareFetch(c *call, req *kmsg.ShareFetchRequest) reply {
	if err := c.access.mayShare(req.GroupID, req.MemberID); err != nil {
		return ready(errorResponse(req, err))
	}
	if err := checkShareFetch(req); err != nil {
		return ready(errorResponse(req, err))
	}
	if end := c.conn.sessionEnd(); !end.IsZero() { // later records are not for this authentication
		req.MaxWaitMillis = int32(min(int64(req.MaxWaitMillis), max(time.Until(end).Milliseconds(), 0)))
	}
	f := &shareFetching{call: c, req: req, acls: c.acls.Version(), budget: readBudget{request: &c.memory}}
	if err := f.joinSession(); err == sharesession.ErrLimit {
		resp, delay := errorResponse(req, err), milliseconds(req.MaxWaitMillis)
		return later(func(context.Context) kmsg.Response { // as in Kafka, so that the client does not ask all the time
			c.memory.claim.Close()
			_ = wait.Sleep(c.conn.beginWait(c.role), delay)
			return resp
		})
	} else if err != nil {
		return ready(errorResponse(req, err))
	}
	c.metering.protectLocks(c.queues.shares, *req.GroupID)
	throttled := c.metering.throttlesRead()
	if hasAcks(req) {
		f.acknowledge()
	}
	switch {
	case req.ShareSessionEpoch == sharesession.EpochClose:
		c.queues.sessions.End(c.ctx, f.session)
		return ready(f.complete())
	case throttled || req.IsRenewAck:
		return ready(f.complete())
	}
	if f.begin() != nil {
		return noResponse // the connection has ended
	}
	if f.deadline = time.Now().Add(milliseconds(req.MaxWaitMillis)); f.attempt(req.MaxWaitMillis <= 0) {
		return ready(f.complete())
	}
	return later(func(context.Context) kmsg.Response {
		f.await(c.conn.beginWait(c.role))
		return f.complete()
	})
}

// refuseShareFetch refuses the partitions that a request names. If it names none, the error makes the client open a
// new session, for which it names all of them.
func refuseShareFetch(_ *call, req *kmsg.ShareFetchRequest, reason *refusal.Error) reply {
	if len(req.Topics) == 0 {
		return ready(errorResponse(req, sharesession.ErrNotFound))
	}
	resp := withEachRefused(kmsg.NewPtrShareFetchResponse(), req, reason)
	for i, t := range req.Topics {
		for k, p := range t.Partitions {
			a := &resp.Topics[i].Partitions[k]
			if a.Records = []byte{}; len(p.AcknowledgementBatches) > 0 {
				a.AcknowledgeErrorCode, a.AcknowledgeErrorMessage = a.ErrorCode, a.ErrorMessage
			}
		}
	}
	return ready(resp)
}

// checkShareFetch checks what does not depend on the session.
func checkShareFetch(req *kmsg.ShareFetchRequest) error {
	switch {
	case req.IsRenewAck && (req.MaxBytes != 0 || req.MinBytes != 0 || req.MaxRecords != 0 || req.MaxWaitMillis != 0):
		return refusal.New(errorcode.InvalidRequest,
			"a request that renews locks fetches nothing: MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0")
	case req.ShareSessionEpoch == sharesession.EpochOpen && hasAcks(req):
		return refusal.New(errorcode.InvalidRequest, "a request that opens a share session cannot acknowledge records")
	case req.ShareAcquireMode != acquireBatches && req.ShareAcquireMode != acquireRecords:
		return refusal.New(errorcode.InvalidRequest, "ShareAcquireMode must be 0 (batch_optimized) or 1 (record_limit)")
	}
	return nil
}

func hasAcks(req *kmsg.ShareFetchRequest) bool {
	return slices.ContainsFunc(req.Topics, func(t kmsg.ShareFetchRequestTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p kmsg.ShareFetchRequestTopicPartition) bool {
			return len(p.AcknowledgementBatches) > 0
		})
	})
}

// shareFetching is a ShareFetch on its way to records.
type shareFetching struct {
	call    *call
	req     *kmsg.ShareFetchRequest
	acls    any // their version from before the group was authorized
	session *sharesession.Session
	turn    *sharesession.Turn // nil if the request closes the session

	acknowledged []ackOutcome
	parts        []sharePart // those of the turn; nil if the request reads nothing
	deadline     time.Time
	budget       readBudget
	tooFew       bool           // the last attempt found records, but fewer than MinBytes
	download     share.Download // the first that the last attempt has met; nil: none
}

// sharePart is a partition during a ShareFetch.
type sharePart struct {
	*sharesession.Partition
	state   *share.Partition // that the last attempt has used; nil: none
	got     share.Fetched
	records []byte // of got; if they are more than copiedMax, only the kernel may read them
	err     error
	watch   share.Watch
}

// Memory of the parts of a response, with their encoding.
const (
	sharePartBytes = 640
	acquiredBytes  = 80
)

// waitingSharePartBytes is what a request keeps for a partition during a pause.
const waitingSharePartBytes = 280

// joinSession opens or continues the session of the request. Unless the request closes it, its turn begins.
func (f *shareFetching) joinSession() (err error) {
	c, req := f.call, f.req
	key := c.client.sessionKey(req.GroupID, req.MemberID)
	if req.ShareSessionEpoch == sharesession.EpochOpen {
		c.conn.holdShares(c.queues.sessions)
		f.session, err = c.queues.sessions.Open(key, c.conn)
	} else {
		f.session, err = c.queues.sessions.Resume(key, req.ShareSessionEpoch)
	}
	if err != nil || req.ShareSessionEpoch == sharesession.EpochClose {
		return err
	}
	if f.turn, err = f.session.Fetch(req); err != nil {
		c.queues.sessions.End(c.ctx, f.session)
	}
	return err
}

// acknowledge applies the acknowledgements of the request, and waits until they are durable.
func (f *shareFetching) acknowledge() {
	a := acknowledging{call: f.call, session: f.session, renews: f.req.IsRenewAck}
	for _, t := range f.req.Topics {
		for _, p := range t.Partitions {
			a.acks = a.acks[:0]
			for _, b := range p.AcknowledgementBatches {
				a.acks = append(a.acks, share.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			a.apply(sharesession.PartitionKey{Topic: t.TopicID, Index: p.Partition})
		}
	}
	a.await()
	f.acknowledged = a.outcomes
}

// begin charges the partitions of the session to the request, which need not have named them.
func (f *shareFetching) begin() error {
	if err := f.call.memory.Take(sharePartBytes * len(f.turn.Partitions)); err != nil {
		return err
	}
	f.parts = make([]sharePart, len(f.turn.Partitions))
	for i, p := range f.turn.Partitions {
		f.parts[i].Partition = p
	}
	return nil
}

// attempt tries to acquire records, and reports whether the request is to be answered now. If not, the request
// holds no records, so that other members can have them. The last attempt takes whatever there is. A request that its
// quota throttles is answered without records.
func (f *shareFetching) attempt(last bool) (done bool) {
	m := f.call.metering
	if !m.reserve(&f.req.MinBytes, &f.req.MaxBytes) {
		return true
	}
	for f.acquire(); f.budget.lacked > 0 && f.total().records == 0 && f.call.ctx.Err() == nil; f.acquire() {
		f.budget.await()
	}
	t := f.total()
	full := t.records >= int(f.req.MaxRecords) || f.req.MaxBytes <= 0
	enough := t.records > 0 && t.bytes >= int(min(f.req.MinBytes, f.req.MaxBytes))
	if done = last || full || enough || t.failed == len(f.parts) || f.turn.Over(); !done {
		m.postpone()
	} else if m.take(func() int { return t.bytes }) {
		return true
	}
	f.tooFew = t.records > 0
	f.giveBack()
	f.budget.release()
	return done
}

func (f *shareFetching) total() (t shareTotal) {
	for i := range f.parts {
		t.add(&f.parts[i])
	}
	return t
}

// acquire goes once through the partitions. Each request of a session begins with another one, so that a partition
// with a backlog does not starve the others.
func (f *shareFetching) acquire() {
	c, req := f.call, f.req
	o := share.FetchOptions{
		BatchSize: max(int(req.BatchSize), 1), RecordLimit: req.ShareAcquireMode == acquireRecords,
		InPlace: c.conn.writesToKernel(), Budget: &f.budget,
	}
	recordsMax := int(req.MaxRecords)
	bytesMax := min(int(req.MaxBytes), fetchBytesMax, max(c.memory.account.Room()/2, readLeast))
	if c.sharesFull() { // each member then holds as little as lets it make progress
		recordsMax, o.RecordLimit = min(recordsMax, 1), true
	}
	var t shareTotal
	f.download = nil
	for i := range f.parts {
		p := &f.parts[(int(req.ShareSessionEpoch)+i)%len(f.parts)]
		o.RecordsMax, o.BytesMax, o.NoOversize = recordsMax-t.records, bytesMax-t.bytes, t.bytes > 0
		reads := o.RecordsMax > 0 || recordsMax < 0 // As in Kafka, a negative limit acquires nothing but notices deletions.
		if p.err = f.authorize(p); p.err == nil && reads && o.BytesMax > 0 && !f.turn.Over() {
			p.err = f.acquireIn(p, &o)
			f.download = cmp.Or(f.download, p.got.Download)
		}
		t.add(p)
	}
}

func (f *shareFetching) authorize(p *sharePart) error {
	topic, err := f.call.topicName("", p.Topic, true)
	if err != nil {
		return err
	}
	return f.call.access.mayTopic(kmsg.ACLOperationRead, topic)
}

// errNotAssigned has Kafka's code for a partition that no heartbeat of the group has named. A partition that was added
// at the limit of groups gets it too. Clients try again.
var errNotAssigned = refusal.New(errorcode.Unknown,
	"the group does not read this partition: a member must subscribe to its topic first, "+
		"and share groups must have room within the memory limit or oncelog.groups.max.bytes")

// acquireIn acquires records of one partition.
func (f *shareFetching) acquireIn(p *sharePart, o *share.FetchOptions) error {
	c := f.call
	err := f.session.Use(c.ctx, c.queues.shares, p.Partition, func(state *share.Partition) error {
		p.state = state
		return state.Fetch(c.ctx, f.session.Owner, *o, &p.got)
	})
	switch {
	case errors.Is(err, share.ErrNoState):
		return errNotAssigned
	case errors.Is(err, errNoMemory): // its records are left for the next attempt
		return nil
	case err != nil || len(p.got.Acquired) == 0:
		return err
	}
	if err = p.view(); err != nil || !f.turn.Keep(p.Partition) {
		p.giveBack(f.session.Owner)
	}
	return err
}

func (f *shareFetching) giveBack() {
	for i := range f.parts {
		f.parts[i].giveBack(f.session.Owner)
	}
}

// await makes attempts until one is done. It acquires nothing once ctx has ended: the client is gone, has sent
// another request, or must ask another node.
func (f *shareFetching) await(ctx context.Context) {
	timer := time.NewTimer(time.Until(f.deadline))
	defer timer.Stop()
	f.req.Topics, f.req.ForgottenTopicsData = nil, nil
	for last := false; ; {
		if !f.call.pause(waitingSharePartBytes*(len(f.parts)+len(f.acknowledged)), f.req.MaxWaitMillis) {
			last = true
		} else if f.tooFew { // a watch would signal at once, for the records that were too few
			_ = wait.Sleep(ctx, min(max(milliseconds(f.req.MaxWaitMillis)/10, time.Millisecond), time.Until(f.deadline)))
			last = !time.Now().Before(f.deadline)
		} else {
			last = f.awaitChange(ctx, timer.C)
		}
		f.call.resume()
		if !f.recheck() || ctx.Err() != nil || f.attempt(last) {
			return
		}
	}
}

// awaitChange returns when a partition may have records for the request. It reports whether the wait has run out.
func (f *shareFetching) awaitChange(ctx context.Context, expired <-chan time.Time) (last bool) {
	watched := func(p *sharePart) bool { return p.state != nil && p.err == nil && p.got.Download == nil }
	for i := range f.parts {
		if p := &f.parts[i]; watched(p) {
			p.watch.Start(p.state, f.turn.Wake)
		}
	}
	select {
	case <-f.turn.Wake:
		last = !time.Now().Before(f.deadline)
	case <-f.download:
		last = !time.Now().Before(f.deadline)
	case <-expired:
		last = true
	case <-ctx.Done():
	}
	for i := range f.parts {
		if p := &f.parts[i]; watched(p) {
			p.watch.Stop()
		}
	}
	return last
}

// recheck repeats the checks of leadership and of the group's ACLs after a wait, and reports whether they pass. The
// client chooses the length of the wait, so it could otherwise outlast the lease of the node or a deleted ACL.
func (f *shareFetching) recheck() bool {
	c := f.call
	var err error
	if c.cluster != nil && !c.serves() {
		err = c.errAbsent(toPartition)
	} else if f.acls != c.acls.Version() {
		err = c.access.mayGroup(kmsg.ACLOperationRead, *f.req.GroupID)
	}
	for i := 0; err != nil && i < len(f.parts); i++ {
		f.parts[i].err = err
	}
	return err == nil
}

// view sets p.records. It copies few of them, because the encoder must not read a mapped segment.
func (p *sharePart) view() error {
	return p.got.Data.View(func() error {
		if p.records = p.got.Data.Bytes()[p.got.From:p.got.To]; len(p.records) <= copiedMax && p.got.Data.Len() > copiedMax {
			p.records = append([]byte(nil), p.records...)
		}
		return nil
	})
}

// giveBack makes records available again that the client will not get. That does not count as a delivery.
func (p *sharePart) giveBack(o share.Owner) {
	if len(p.got.Acquired) > 0 {
		p.state.Unacquire(o, p.got.Acquired)
	}
	p.close()
}

// close frees the memory of the records.
func (p *sharePart) close() {
	if p.got.Data != nil {
		p.got.Data.Close()
	}
	p.got, p.records = share.Fetched{Acquired: p.got.Acquired[:0], Download: p.got.Download}, nil
}

// shareTotal sums up the partitions of a request.
type shareTotal struct{ records, bytes, failed int }

func (t *shareTotal) add(p *sharePart) {
	for _, a := range p.got.Acquired {
		t.records += int(a.Last - a.First + 1)
	}
	if t.bytes += len(p.records); p.err != nil {
		t.failed++
	}
}

// holdShares makes the end of the connection end its sessions in a cache. Those in an earlier cache have ended with
// their role.
func (c *conn) holdShares(sessions *sharesession.Cache) { c.shares = sessions }

// endShares ends the share sessions of a connection that has no requests any more, and releases their records.
func (c *conn) endShares() {
	if c.shares != nil {
		c.shares.Disconnect(c.broker.running, connection(c))
	}
}
