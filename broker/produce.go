package broker

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
)

// produceKey is the key of the API.
const produceKey = 0

// produceOldest is the first version with record batches. Versions below are listed, because
// some clients enable compression only then, and not served, as with Kafka.
const produceOldest = 3

// Versions of Produce that change what a client knows or does.
const (
	produceZstd      = 7  // a client knows zstd
	produceAbortable = 11 // it knows the code TransactionAbortable
	produceEnlists   = 12 // it leaves it to the broker to add partitions to a transaction
	produceByID      = 13 // it names topics by id
)

// appended is the response to Produce while its batches wait to be durable.
type appended struct {
	*kmsg.ProduceResponse
	positions []oncelog.Position
	answers   []*kmsg.ProduceResponseTopicPartition // of the positions
	failed    error                                 // of the first batch that was refused
}

// produce answers Produce. It appends all batches in the order of the request, and then waits
// once for all of them.
func produce(c *call, req *kmsg.ProduceRequest) reply {
	if req.Version < produceOldest {
		return hangUpFor("versions below 3 have no record batches")
	}
	a := c.appendAll(req)
	switch {
	case req.Acks == 0 && a.failed != nil:
		return hangUpFor("with acks=0: " + a.failed.Error())
	case req.Acks == 0:
		c.conn.unseen.add(a.positions)
		return noResponse
	case visible(c.store, a.positions...):
		return ready(a.ProduceResponse)
	}
	return laterFor(a.positions, func(ctx context.Context) kmsg.Response {
		for i, err := range c.store.Await(ctx, a.positions, oncelog.DurabilityDefault) {
			if err != nil {
				refuseBatch(a.answers[i], c.afterAppend(err), req.Version)
			}
		}
		return a.ProduceResponse
	})
}

// appendAll appends the batches of a request. It does not wait for the device.
func (c *call) appendAll(req *kmsg.ProduceRequest) *appended {
	a := &appended{ProduceResponse: kmsg.NewPtrProduceResponse()}
	transactional, whole := refusedWhole(req)
	var denied error
	if transactional && req.TransactionID == nil {
		denied = oncelog.ErrNoTransactionalID
	} else if transactional {
		denied = c.mayTxn(kmsg.ACLOperationWrite, *req.TransactionID)
	}
	seen := map[partitionKey]bool{} // as the client names them: an unknown id has no name
	for i := range req.Topics {
		t := &req.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		answers := kmsg.NewProduceResponseTopic()
		answers.Topic, answers.TopicID = t.Topic, t.TopicID
		name, refused := c.topicName(t.Topic, t.TopicID, req.Version >= produceByID)
		if refused == nil {
			refused = c.mayTopic(kmsg.ACLOperationWrite, name)
		}
		// The answers do not move any more: positions point to them.
		answers.Partitions = make([]kmsg.ProduceResponseTopicPartition, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			tp := oncelog.TopicPartition{Topic: name, Index: p.Partition}
			key := partitionKey{t.Topic, t.TopicID, p.Partition}
			if seen[key] { // one batch a partition and request
				continue
			}
			seen[key] = true
			answers.Partitions = append(answers.Partitions, kmsg.NewProduceResponseTopicPartition())
			answer := &answers.Partitions[len(answers.Partitions)-1]
			answer.Partition, answer.BaseOffset = p.Partition, -1
			err := cmp.Or(denied, refused)
			if err == nil {
				err = c.appendOne(req, tp, p.Records, whole, answer)
			}
			if err != nil {
				refuseBatch(answer, err, req.Version)
				a.failed = cmp.Or(a.failed, err)
			} else {
				a.positions = append(a.positions, oncelog.Position{TopicPartition: tp, End: answer.BaseOffset + int64(batch.Batch(p.Records).LastOffsetDelta()) + 1})
				a.answers = append(a.answers, answer)
			}
		}
		a.Topics = append(a.Topics, answers)
	}
	return a
}

// badRecordBytes is the memory of a refused record in a response and its frame.
const badRecordBytes = 256

// appendOne appends the batch for one partition, unless the whole request is refused.
func (c *call) appendOne(req *kmsg.ProduceRequest, tp oncelog.TopicPartition, records []byte, whole error, answer *kmsg.ProduceResponseTopicPartition) error {
	if err := cmp.Or(oneBatch(records, req.Version), whole); err != nil {
		if _, absent := c.store.Find(tp); errors.Is(absent, oncelog.ErrUnknownPartition) { // Kafka looks at that first
			return absent
		}
		return err
	}
	o := oncelog.AppendOptions{NoWait: true, Verify: req.Version < produceEnlists, Budget: c}
	if req.TransactionID != nil {
		o.TransactionalID = *req.TransactionID
	}
	held := c.claim.Held()
	done, err := c.store.Append(c.ctx, tp, batch.Batch(records), o)
	bad := badRecords(records, err) // decompresses the batch again, in the memory that is charged
	c.releaseTo(held)
	if err != nil {
		answer.LogStartOffset = c.logStart(tp, records, err)
		// The list is optional: without it all records of the batch fail with the code.
		if len(bad) > 0 && c.tryTake(badRecordBytes*len(bad)) {
			answer.ErrorRecords = bad
		}
		return err
	}
	answer.BaseOffset, answer.LogAppendTime, answer.LogStartOffset = done.BaseOffset, done.Timestamp, done.LogStart
	return nil
}

// oneBatch refuses what is not one batch with a codec that clients of the version know. The
// store checks everything else.
func oneBatch(records []byte, version int16) error {
	const lengthPos, magicPos = 8, 16 // in a batch; the length counts the bytes behind it
	if len(records) == 0 {
		return &refusal{errorcode.InvalidRecord, "there are no records"}
	}
	if len(records) > magicPos && records[magicPos] < 2 {
		return &refusal{errorcode.InvalidRecord, batch.ErrLegacyMagic.Error()}
	}
	if len(records) < batch.HeaderSize {
		return nil
	}
	switch size := int64(int32(binary.BigEndian.Uint32(records[lengthPos:]))) + lengthPos + 4; {
	case size > int64(len(records)):
		return &refusal{errorcode.InvalidRecord, "the batch is shorter than its length says"}
	case batch.Batch(records).Codec() == batch.CodecZstd && version < produceZstd:
		return &refusal{errorcode.UnsupportedCompression, "zstd needs a newer version of the request"}
	case size >= batch.HeaderSize && size < int64(len(records)):
		return &refusal{errorcode.InvalidRecord, "there is more than one batch for the partition"}
	}
	return nil
}

// refusedWhole reports whether a request has transactional batches, and returns why none of its
// batches is taken, or nil.
func refusedWhole(req *kmsg.ProduceRequest) (transactional bool, err error) {
	producer := int64(-1)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			b := batch.Batch(p.Records)
			if len(b) < batch.HeaderSize || !b.IsTransactional() {
				continue
			}
			if transactional && b.ProducerID() != producer && err == nil {
				err = &refusal{errorcode.InvalidProducerIDMapping, "the request has transactional batches of several producers"}
			}
			transactional, producer = true, b.ProducerID()
		}
	}
	switch {
	case req.Acks < -1 || req.Acks > 1:
		err = &refusal{errorcode.InvalidRequiredAcks, "acks must be 0, 1 or -1 (all)"}
	case req.TransactionID != nil && *req.TransactionID == "":
		err = &refusal{errorcode.InvalidRequest, "the transactional id is empty"}
	}
	return transactional, err
}

// refuseBatch puts an error into the answer for a partition.
func refuseBatch(a *kmsg.ProduceResponseTopicPartition, err error, version int16) {
	a.BaseOffset, a.LogAppendTime, a.ErrorCode, a.ErrorMessage = -1, -1, produceCode(err, version), message(err)
}

// badRecords returns the records for which a batch was refused. Clients send the others again,
// so there are none if the batch cannot be read.
func badRecords(b batch.Batch, err error) (list []kmsg.ProduceResponseTopicPartitionErrorRecord) {
	if err == nil {
		return nil
	}
	bad := batch.BadRecords(err)
	if len(bad) == 0 || !readable(b) {
		return nil
	}
	for _, one := range bad {
		r := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		r.RelativeOffset, r.ErrorMessage = int32(one.Index), &one.Reason
		list = append(list, r)
	}
	return list
}

func readable(b batch.Batch) bool {
	var records batch.Records
	defer records.Close()
	records.Reset(b)
	for records.Next() {
	}
	return records.Err() == nil
}

// logStart returns the log start offset for the answer to a refused batch: that of the
// partition if its log refused the batch, and -1 if the coordinator did.
func (c *call) logStart(tp oncelog.TopicPartition, records []byte, err error) int64 {
	byLog := errors.Is(err, oncelog.ErrFenced) && !batch.Batch(records).IsTransactional()
	for _, refused := range []error{oncelog.ErrOutOfOrder, oncelog.ErrDuplicate, oncelog.ErrTxnState, batch.ErrInvalidRecord, batch.ErrInvalidTimestamp, batch.ErrUnsupportedCodec} {
		byLog = byLog || errors.Is(err, refused)
	}
	if !byLog {
		return -1
	}
	offsets, err := offsetsOf(c.store, tp)
	if err != nil {
		return -1
	}
	return offsets.LogStart
}

// visible reports whether readers see everything below the positions, so that no response has
// to wait for it.
func visible(store *oncelog.Store, positions ...oncelog.Position) bool {
	for _, p := range positions {
		offsets, err := offsetsOf(store, p.TopicPartition)
		if err != nil || offsets.HighWatermark < p.End {
			return false
		}
	}
	return true
}
