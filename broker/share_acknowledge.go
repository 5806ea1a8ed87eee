package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
	"github.com/oncelog/oncelog/internal/share"
)

// shareAcknowledge answers ShareAcknowledge, when the acknowledgements are durable. It waits on the goroutine of
// the connection, because the next request could not be applied before anyway.
func shareAcknowledge(c *call, req *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	if err := c.access.mayShare(req.GroupID, req.MemberID); err != nil {
		return errorResponse(req, err)
	}
	c.metering.protectLocks(c.queues.shares, *req.GroupID)
	if req.ShareSessionEpoch == sharesession.EpochOpen { // only ShareFetch opens a session
		return errorResponse(req, sharesession.ErrEpoch)
	}
	session, err := c.queues.sessions.Resume(c.client.sessionKey(req.GroupID, req.MemberID), req.ShareSessionEpoch)
	if err != nil {
		return errorResponse(req, err)
	}
	a := acknowledging{call: c, session: session, renews: req.IsRenewAck}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			a.acks = a.acks[:0]
			for _, b := range p.AcknowledgementBatches {
				a.acks = append(a.acks, share.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			a.apply(sharesession.PartitionKey{Topic: t.TopicID, Index: p.Partition})
		}
	}
	a.await()
	if req.ShareSessionEpoch == sharesession.EpochClose {
		c.queues.sessions.End(c.ctx, session)
	}
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	resp.AcquisitionLockTimeoutMillis = int32(c.queues.shares.Config(*req.GroupID).LockDuration.Milliseconds())
	for _, o := range a.outcomes {
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].TopicID != o.Topic {
			resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: o.Topic})
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ShareAcknowledgeResponseTopicPartition{
			Partition: o.Index, ErrorCode: c.shareCode(o.err), ErrorMessage: message(o.err),
		})
	}
	return resp
}

func refuseShareAcknowledge(_ *call, req *kmsg.ShareAcknowledgeRequest, reason *refusal.Error) reply {
	return ready(withEachRefused(kmsg.NewPtrShareAcknowledgeResponse(), req, reason))
}

// acknowledging applies the acknowledgements of one ShareAcknowledge or ShareFetch.
type acknowledging struct {
	call     *call
	session  *sharesession.Session
	renews   bool        // the request says that it renews locks
	acks     []share.Ack // of the partition that apply gets next
	outcomes []ackOutcome
	anyValid bool // The acknowledgements of some partition have passed the checks of the request.
}

// ackOutcome is the outcome of the acknowledgements of one partition.
type ackOutcome struct {
	sharesession.PartitionKey
	ticket  share.Ticket
	err     error
	isEmpty bool // The request names the partition without acknowledgements.
}

// apply applies a.acks to a partition, either all or none. It does not wait for the disk.
func (a *acknowledging) apply(key sharesession.PartitionKey) {
	c, o := a.call, ackOutcome{PartitionKey: key, isEmpty: len(a.acks) == 0}
	topic, err := c.topicName("", key.Topic, true)
	if err == nil {
		err = checkAcks(a.acks, a.renews)
	}
	if err == nil {
		err = c.access.mayTopic(kmsg.ACLOperationRead, topic)
	}
	if err == nil && o.isEmpty {
		_, err = c.store.Find(oncelog.TopicPartition{Topic: topic, Index: key.Index})
	} else if err == nil {
		err = a.session.Use(c.ctx, c.queues.shares, a.session.Find(key), func(p *share.Partition) (err error) {
			o.ticket, err = p.Acknowledge(c.ctx, a.session.Owner, a.acks)
			return err
		})
		a.anyValid = a.anyValid || !errors.Is(err, oncelog.ErrUnknownPartition)
	}
	if o.err = err; errors.Is(err, share.ErrNoState) {
		o.err = refusal.New(errorcode.UnknownTopicOrPartition, "the group does not read this partition")
	}
	a.outcomes = append(a.outcomes, o)
}

// await waits until the acknowledgements are durable. It leaves one outcome for each partition, sorted. If a request
// repeats a partition, that is the first error.
func (a *acknowledging) await() {
	if !a.anyValid { // Kafka then lists only the errors.
		a.outcomes = slices.DeleteFunc(a.outcomes, func(o ackOutcome) bool { return o.isEmpty && o.err == nil })
	}
	for i := range a.outcomes {
		o := &a.outcomes[i]
		if o.err != nil {
			continue
		}
		if err := o.ticket.Await(a.call.ctx); err != nil {
			o.err = a.call.afterAppend(err)
		}
	}
	slices.SortStableFunc(a.outcomes, func(o, p ackOutcome) int { return o.Compare(p.PartitionKey) })
	merged := a.outcomes[:0]
	for _, o := range a.outcomes {
		if n := len(merged); n > 0 && merged[n-1].PartitionKey == o.PartitionKey {
			merged[n-1].err = cmp.Or(merged[n-1].err, o.err)
		} else {
			merged = append(merged, o)
		}
	}
	a.outcomes = merged
}

// checkAcks checks the form of a partition's acknowledgements, in time that does not depend on their offsets. As in
// Kafka, a range may begin with the last offset of the one before; the state of that record then decides.
func checkAcks(acks []share.Ack, renews bool) error {
	previous := int64(-1)
	for _, a := range acks {
		problem := ""
		switch {
		case a.First > a.Last:
			problem = "end before they begin"
		case a.First < previous:
			problem = "overlap the range before them, or are out of order"
		case len(a.Types) == 0 || len(a.Types) > 1 && a.Last-a.First != int64(len(a.Types)-1):
			problem = "need one acknowledge type, or one for each offset"
		case slices.Min(a.Types) < share.Gap || slices.Max(a.Types) > share.Renew:
			problem = "have an unknown acknowledge type"
		case !renews && slices.Contains(a.Types, share.Renew):
			problem = "are renewed by a request without IsRenewAck"
		}
		if problem != "" {
			return refusal.New(errorcode.InvalidRequest, fmt.Sprintf("the offsets %d to %d %s", a.First, a.Last, problem))
		}
		previous = a.Last
	}
	return nil
}
