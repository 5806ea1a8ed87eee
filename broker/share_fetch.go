package broker

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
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
		resp, wait := errorResponse(req, err), milliseconds(req.MaxWaitMillis)
		return later(func(context.Context) kmsg.Response { // as in Kafka, so that the client does not ask all the time
			c.memory.claim.Close()
			sleep(c.conn.beginWait(c.role), wait)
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

// sleep returns after a time, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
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
