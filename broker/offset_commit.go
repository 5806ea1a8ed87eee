package broker

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
)

// offsetCommit answers OffsetCommit. Offsets are published while the membership of the group
// cannot change, and acknowledged when they are durable.
func offsetCommit(c *call, req *kmsg.OffsetCommitRequest) reply {
	expires := int64(0)
	if req.RetentionTimeMillis >= 0 { // versions 2 to 4
		now := time.Now().UnixMilli()
		expires = now + min(req.RetentionTimeMillis, math.MaxInt64-now)
	}
	var offsets []oncelog.OffsetCommit
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets = append(offsets, oncelog.OffsetCommit{Partition: oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition},
				Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: textOf(p.Metadata), ExpireMs: expires})
		}
	}
	published := c.publishAs(committer{group: req.Group, memberID: req.MemberID, instanceID: req.InstanceID, generation: req.Generation, version: req.Version, offsets: offsets},
		func(some []oncelog.OffsetCommit) (oncelog.Position, []error) {
			return c.store.Groups().Publish(c.ctx, req.Group, some)
		})
	return later(func(ctx context.Context) kmsg.Response {
		errs := published.await(ctx, c.store)
		if req.MemberID == "" {
			c.logReset(req.Group, offsets, errs)
		}
		resp := kmsg.NewPtrOffsetCommitResponse()
		for _, t := range req.Topics {
			answers := kmsg.NewOffsetCommitResponseTopic()
			answers.Topic = t.Topic
			for _, p := range t.Partitions {
				a := kmsg.NewOffsetCommitResponseTopicPartition()
				a.Partition, a.ErrorCode = p.Partition, groupCode(errs[0])
				errs = errs[1:]
				answers.Partitions = append(answers.Partitions, a)
			}
			resp.Topics = append(resp.Topics, answers)
		}
		return resp
	})
}

// logReset logs the offsets that a client has committed without being a member of the group. Tools
// reset offsets in this way, and consumers that assign their partitions themselves commit in this way.
func (c *call) logReset(group string, offsets []oncelog.OffsetCommit, errs []error) {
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
		c.logChange(nil, offsetsSet, "group", group, "offsets", listOf(committed, func(o oncelog.OffsetCommit) string {
			return fmt.Sprintf("%v at %d", o.Partition, o.Offset)
		}))
	}
}

// txnOffsetCommit answers TxnOffsetCommit: offsets that count when a transaction commits.
func txnOffsetCommit(c *call, req *kmsg.TxnOffsetCommitRequest) reply {
	if c.cluster != nil {
		c.cluster.late.arrive(req.TransactionalID)
	}
	var offsets []oncelog.OffsetCommit
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets = append(offsets, oncelog.OffsetCommit{Partition: oncelog.TopicPartition{Topic: t.Topic, Index: p.Partition},
				Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: textOf(p.Metadata)})
		}
	}
	commit := oncelog.TransactionalCommit{Group: req.Group, TransactionalID: req.TransactionalID,
		Producer: batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Verify: req.Version < txnOffsetEnlists}
	published := c.publishAs(committer{group: req.Group, memberID: req.MemberID, instanceID: req.InstanceID, generation: req.Generation,
		transactional: true, transactionalID: req.TransactionalID, version: req.Version, offsets: offsets},
		func(some []oncelog.OffsetCommit) (oncelog.Position, []error) {
			commit.Offsets = some
			return c.store.Groups().PublishTransactional(c.ctx, commit)
		})
	return later(func(ctx context.Context) kmsg.Response {
		errs := published.await(ctx, c.store)
		resp := kmsg.NewPtrTxnOffsetCommitResponse()
		for _, t := range req.Topics {
			answers := kmsg.NewTxnOffsetCommitResponseTopic()
			answers.Topic = t.Topic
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
	code := errorcode.Older(groupCode(err))
	if code == errorcode.TransactionAbortable && version < txnOffsetAbortable {
		return errorcode.InvalidTxnState
	}
	return code
}

// publishAs publishes offsets if the committer may commit, without those that are refused one by
// one.
func (c *call) publishAs(by committer, publish func([]oncelog.OffsetCommit) (oncelog.Position, []error)) publishedOffsets {
	p := publishedOffsets{errs: make([]error, len(by.offsets))}
	if err := c.mayCommit(&by); err != nil {
		p.refuse(err)
		return p
	}
	var some []oncelog.OffsetCommit
	full := c.groups.isFull()
	for i, o := range by.offsets {
		err := c.mayTopic(kmsg.ACLOperationRead, o.Partition.Topic)
		if err == nil {
			err = c.checkExists(o.Partition)
		}
		if err == nil && full {
			err = c.checkReplaces(by.group, &o)
		}
		if p.errs[i] = err; err == nil {
			some = append(some, o)
		}
	}
	if by.offsets = some; len(some) == 0 {
		return p
	}
	err := c.asMember(by, func() error {
		at, errs := publish(some)
		p.at = at
		for i := range p.errs {
			if p.errs[i] == nil && len(errs) > 0 {
				p.errs[i], errs = errs[0], errs[1:]
			}
		}
		return nil
	})
	if err != nil {
		p.refuse(err)
	}
	if i := slices.IndexFunc(p.errs, func(err error) bool { return groupCode(err) == errorcode.Unknown }); i >= 0 {
		c.logRefusal(by.group, p.errs[i])
	}
	return p
}

// mayCommit returns an error if the user may commit nothing for the group.
func (c *call) mayCommit(by *committer) error {
	if by.transactional {
		if err := c.mayTxn(kmsg.ACLOperationWrite, by.transactionalID); err != nil {
			return err
		}
	}
	return c.mayGroup(kmsg.ACLOperationRead, by.group)
}
