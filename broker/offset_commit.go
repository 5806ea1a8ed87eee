package broker

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// The first versions that name topics by id.
const (
	offsetCommitByID = 10
	txnOffsetByID    = 6
)

// offsetCommit answers OffsetCommit. Offsets are published while the membership of the group
// cannot change, and acknowledged when they are durable.
func offsetCommit(c *call, req *kmsg.OffsetCommitRequest) reply {
	expires := int64(0)
	if req.RetentionTimeMillis >= 0 { // versions 2 to 4
		expires = owner.Inside(c.store).Offsets().ExpiryAfter(req.RetentionTimeMillis)
	}
	byID := req.Version >= offsetCommitByID
	var offsets []oncelog.OffsetCommit
	for _, t := range req.Topics {
		name, _ := c.topicName(t.Topic, t.TopicID, byID) // authorizeCommit refuses an unknown id
		for _, p := range t.Partitions {
			offsets = append(offsets, oncelog.OffsetCommit{Partition: oncelog.TopicPartition{Topic: name, Index: p.Partition},
				TopicID: t.TopicID, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: textOf(p.Metadata), ExpireMs: expires})
		}
	}
	by := &groups.Commit{
		Group: req.Group, MemberID: req.MemberID, InstanceID: textOf(req.InstanceID), Generation: req.Generation,
		Version: req.Version, Client: c.client.socket.RemoteAddr(),
		Offsets: offsets, Errs: c.access.authorizeCommit(nil, req.Group, offsets, byID),
	}
	c.groups.Publish(c.ctx, by, func(some []oncelog.OffsetCommit) (oncelog.Position, []error) {
		return owner.Inside(c.store.Groups()).Publish(c.ctx, req.Group, some)
	})
	c.reportDeletedIDs(by)
	return later(func(ctx context.Context) kmsg.Response {
		errs := c.groups.AwaitCommit(ctx, by)
		if req.MemberID == "" {
			c.audit.logReset(req.Group, offsets, errs)
		}
		resp := kmsg.NewPtrOffsetCommitResponse()
		for _, t := range req.Topics {
			answers := kmsg.NewOffsetCommitResponseTopic()
			answers.Topic, answers.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				a := kmsg.NewOffsetCommitResponseTopicPartition()
				a.Partition, a.ErrorCode = p.Partition, groups.Code(errs[0])
				errs = errs[1:]
				answers.Partitions = append(answers.Partitions, a)
			}
			resp.Topics = append(resp.Topics, answers)
		}
		return resp
	})
}

// reportDeletedIDs replaces the error of each offset whose topic was deleted after the lookup of its id. The store
// checks the id in one step with the commit, and reports an unknown partition, after which clients would retry.
func (c *call) reportDeletedIDs(by *groups.Commit) {
	for i, o := range by.Offsets {
		if o.TopicID == (oncelog.TopicID{}) || groups.Code(by.Errs[i]) != errorcode.UnknownTopicOrPartition {
			continue
		}
		if _, err := c.topicName("", o.TopicID, true); err != nil {
			by.Errs[i] = err
		}
	}
}

// logReset logs the offsets that a client has committed without being a member of the group. Tools
// reset offsets in this way, and consumers that assign their partitions themselves commit in this way.
func (a *auditor) logReset(group string, offsets []oncelog.OffsetCommit, errs []error) {
	committed := offsets
	if cmp.Or(errs...) != nil {
		committed = nil
		for i, err := range errs {
			if err == nil {
				committed = append(committed, offsets[i])
			}
		}
	}
	if len(committed) > 0 {
		a.logChange(nil, offsetsSet, "group", group, "offsets", listOf(committed, func(o oncelog.OffsetCommit) string {
			return fmt.Sprintf("%v at %d", o.Partition, o.Offset)
		}))
	}
}

// txnOffsetCommit answers TxnOffsetCommit: offsets that count when a transaction commits.
func txnOffsetCommit(c *call, req *kmsg.TxnOffsetCommitRequest) reply {
	c.conn.offsetsArrived(req.TransactionalID)
	byID := req.Version >= txnOffsetByID
	var offsets []oncelog.OffsetCommit
	for _, t := range req.Topics {
		name, _ := c.topicName(t.Topic, t.TopicID, byID) // authorizeCommit refuses an unknown id
		for _, p := range t.Partitions {
			offsets = append(offsets, oncelog.OffsetCommit{Partition: oncelog.TopicPartition{Topic: name, Index: p.Partition},
				TopicID: t.TopicID, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: textOf(p.Metadata)})
		}
	}
	commit := oncelog.TransactionalCommit{Group: req.Group, TransactionalID: req.TransactionalID,
		Producer: batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Verify: req.Version < txnOffsetEnlists}
	by := &groups.Commit{
		Group: req.Group, MemberID: req.MemberID, InstanceID: textOf(req.InstanceID), Generation: req.Generation,
		Transactional: true, Version: req.Version, Client: c.client.socket.RemoteAddr(),
		Offsets: offsets, Errs: c.access.authorizeCommit(&req.TransactionalID, req.Group, offsets, byID),
	}
	c.groups.Publish(c.ctx, by, func(some []oncelog.OffsetCommit) (oncelog.Position, []error) {
		commit.Offsets = some
		return owner.Inside(c.store.Groups()).PublishTransactional(c.ctx, commit)
	})
	c.reportDeletedIDs(by)
	return later(func(ctx context.Context) kmsg.Response {
		errs := c.groups.AwaitCommit(ctx, by)
		resp := kmsg.NewPtrTxnOffsetCommitResponse()
		for _, t := range req.Topics {
			answers := kmsg.NewTxnOffsetCommitResponseTopic()
			answers.Topic, answers.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				a := kmsg.NewTxnOffsetCommitResponseTopicPartition()
				a.Partition, a.ErrorCode = p.Partition, txnOffsetCode(errs[0], req.Version)
				errs = errs[1:]
				answers.Partitions = append(answers.Partitions, a)
			}
			resp.Topics = append(resp.Topics, answers)
		}
		return resp
	})
}

// Versions of TxnOffsetCommit that change what a client knows or does.
const (
	txnOffsetAbortable = 4 // it knows the code TransactionAbortable
	txnOffsetEnlists   = 5 // it leaves it to the broker to add the group to the transaction
)

func txnOffsetCode(err error, version int16) int16 {
	code := errorcode.Older(groups.Code(err))
	if code == errorcode.TransactionAbortable && version < txnOffsetAbortable {
		return errorcode.InvalidTxnState
	}
	return code
}

// refuseTxnOffsetCommit also records that the producer has sent its offsets; see lateOffsets.
func refuseTxnOffsetCommit(c *call, req *kmsg.TxnOffsetCommitRequest, reason *refusal.Error) reply {
	c.conn.offsetsArrived(req.TransactionalID)
	return refuseEach(c, req, reason)
}
