package broker

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/txn"
)

// addPartitionsBatched is the first version of AddPartitionsToTxn with several transactions. Only
// brokers send it.
const addPartitionsBatched = 4

// addPartitionsToTxn answers AddPartitionsToTxn, which adds all partitions of a transaction or
// none.
func addPartitionsToTxn(c *call, req *kmsg.AddPartitionsToTxnRequest) *kmsg.AddPartitionsToTxnResponse {
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	if req.Version >= addPartitionsBatched {
		if err := c.access.mayCluster(kmsg.ACLOperationClusterAction); err != nil {
			resp.ErrorCode = refusal.CodeOf(err)
			return resp
		}
		for i := range req.Transactions {
			resp.Transactions = append(resp.Transactions, c.addPartitions(&req.Transactions[i]))
		}
		return resp
	}
	one := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for _, t := range req.Topics {
		one.Topics = append(one.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	for _, t := range c.addPartitions(&one).Topics {
		answers := kmsg.NewAddPartitionsToTxnResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			answers.Partitions = append(answers.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return resp
}

// addPartitions adds partitions to one transaction, or only checks that they are part of it.
func (c *call) addPartitions(t *kmsg.AddPartitionsToTxnRequestTransaction) kmsg.AddPartitionsToTxnResponseTransaction {
	var list []oncelog.TopicPartition
	for _, topic := range t.Topics {
		for _, i := range topic.Partitions {
			list = append(list, oncelog.TopicPartition{Topic: topic.Topic, Index: i})
		}
	}
	own, others := c.addAll(t, list)
	a := kmsg.NewAddPartitionsToTxnResponseTransaction()
	a.TransactionalID = t.TransactionalID
	for _, topic := range t.Topics {
		answers := kmsg.NewAddPartitionsToTxnResponseTransactionTopic()
		answers.Topic = topic.Topic
		for _, i := range topic.Partitions {
			code := cmp.Or(own[oncelog.TopicPartition{Topic: topic.Topic, Index: i}], others)
			answers.Partitions = append(answers.Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: i, ErrorCode: code})
		}
		a.Topics = append(a.Topics, answers)
	}
	return a
}

// partitionCodes are the error codes of some partitions.
type partitionCodes map[oncelog.TopicPartition]int16

// addAll adds or verifies the partitions of a transaction. It returns the codes of those that have
// their own, and the code of the others.
func (c *call) addAll(t *kmsg.AddPartitionsToTxnRequestTransaction, list []oncelog.TopicPartition) (own partitionCodes, others int16) {
	byClient := c.version < addPartitionsBatched
	if byClient {
		if err := c.access.mayTxn(kmsg.ACLOperationWrite, t.TransactionalID); err != nil {
			return nil, refusal.CodeOf(err)
		}
	}
	own = partitionCodes{}
	for _, tp := range list {
		if byClient && (c.access.mayTopic(kmsg.ACLOperationWrite, tp.Topic) != nil || tp.Internal()) {
			own[tp] = errorcode.TopicDenied
		} else if _, err := c.store.Find(tp); errors.Is(err, oncelog.ErrUnknownPartition) {
			own[tp] = errorcode.UnknownTopicOrPartition
		}
	}
	if len(own) > 0 {
		return own, errorcode.OperationNotAttempted
	}
	producer, apply := batch.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}, c.store.Transactions().AddPartitions
	if t.VerifyOnly {
		apply = c.store.Transactions().Verify
	} else if err := c.reserveProducer(producer, list...); err != nil {
		return nil, refusal.CodeOf(c.noteLimit(err, "transactional_id", t.TransactionalID))
	}
	err := apply(c.ctx, t.TransactionalID, producer, list)
	if err == nil && !t.VerifyOnly {
		err = c.store.Transactions().AwaitAdded(c.ctx, t.TransactionalID)
	}
	code := transactionCode(err, kmsg.AddPartitionsToTxn, c.version)
	if unknown, ok := errors.AsType[*txn.UnknownPartitionsError](err); ok { // deleted meanwhile
		return own.set(unknown.Partitions, errorcode.UnknownTopicOrPartition), errorcode.OperationNotAttempted
	}
	if outside, ok := errors.AsType[*txn.PartitionsError](err); ok {
		return own.set(outside.Partitions, code), errorcode.None
	}
	return nil, code
}

func (codes partitionCodes) set(partitions []oncelog.TopicPartition, code int16) partitionCodes {
	for _, tp := range partitions {
		codes[tp] = code
	}
	return codes
}

// addOffsetsToTxn answers AddOffsetsToTxn, which makes offsets of a group a part of a
// transaction.
func addOffsetsToTxn(c *call, req *kmsg.AddOffsetsToTxnRequest) *kmsg.AddOffsetsToTxnResponse {
	resp := kmsg.NewPtrAddOffsetsToTxnResponse()
	err := c.access.mayTxn(kmsg.ACLOperationWrite, req.TransactionalID)
	if err == nil {
		err = c.access.mayGroup(kmsg.ACLOperationRead, req.Group)
	}
	producer := batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	if err == nil {
		err = c.reserveProducer(producer, c.store.Transactions().OffsetsPartition(req.Group))
		err = c.noteLimit(err, "transactional_id", req.TransactionalID)
	}
	if err != nil {
		resp.ErrorCode = refusal.CodeOf(err)
		return resp
	}
	err = c.store.Transactions().AddOffsets(c.ctx, req.TransactionalID, producer, req.Group)
	if err == nil {
		err = c.store.Transactions().AwaitAdded(c.ctx, req.TransactionalID)
	}
	resp.ErrorCode = transactionCode(err, kmsg.AddOffsetsToTxn, req.Version)
	if err == nil {
		c.conn.expectOffsets(req.TransactionalID)
	}
	return resp
}

func refuseAddPartitions(c *call, req *kmsg.AddPartitionsToTxnRequest, reason *refusal.Error) reply {
	if req.Version >= addPartitionsBatched {
		return refuseWhole(c, req, reason)
	}
	return refuseEach(c, req, reason)
}
