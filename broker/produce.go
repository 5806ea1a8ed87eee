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
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// produceKey is the key of the API.
const produceKey = 0

// produceOldest is the first version with record batches. Versions below are listed, because
// some clients enable compression only then, and not served, as with Kafka.
const produceOldest = 3

// Versions of Produce that change what a client knows or does.
const (
	produceZstd    = 7  // a client knows zstd
	produceEnlists = 12 // it leaves it to the broker to add partitions to a transaction
	produceByID    = 13 // it names topics by id
)

// appended is the response to Produce while its batches wait to be durable.
type appended struct {
	kmsg.ProduceResponse
	positions []oncelog.Position
	answers   []*kmsg.ProduceResponseTopicPartition // of the positions
	failed    error                                 // of a batch that was refused

	// Room for a request with one batch.
	onePosition  [1]oncelog.Position
	oneAnswer    [1]*kmsg.ProduceResponseTopicPartition
	oneTopic     [1]kmsg.ProduceResponseTopic
	onePartition [1]kmsg.ProduceResponseTopicPartition
}

// produce answers Produce. It appends all batches in the order of the request, and then waits
// once for all of them.
func produce(c *call, req *kmsg.ProduceRequest) reply {
	if req.Version < produceOldest {
		return hangUpTooOld
	}
	a := c.appendAll(req)
	switch {
	case req.Acks == 0 && a.failed != nil:
		return hangUpUnacknowledged(a.failed)
	case req.Acks == 0:
		c.conn.effects().add(a.positions)
		return noResponse
	case visible(c.store, a.positions...):
		return ready(&a.ProduceResponse)
	}
	// The wait must not refer to req, which would keep the frame in memory after its charge has ended.
	return laterFor(a.positions, func(ctx context.Context) kmsg.Response {
		for i, err := range c.store.Await(ctx, a.positions, oncelog.DurabilityDefault) {
			if err != nil {
				refuseBatch(a.answers[i], c.afterAppend(err), c.version)
			}
		}
		return &a.ProduceResponse
	})
}

var hangUpTooOld = hangUpFor("versions below 3 have no record batches")

// hangUpUnacknowledged reports a refused batch to a client that expects no response.
func hangUpUnacknowledged(reason error) reply { return hangUpFor("with acks=0: " + reason.Error()) }

func refuseProduce(_ *call, req *kmsg.ProduceRequest, reason *refusal.Error) reply {
	if req.Version < produceOldest {
		return hangUpTooOld
	}
	resp, seen := kmsg.NewPtrProduceResponse(), map[partitionKey]bool{}
	for _, t := range req.Topics {
		answers := kmsg.NewProduceResponseTopic()
		answers.Topic, answers.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			if key := (partitionKey{t.Topic, t.TopicID, p.Partition}); !seen[key] {
				seen[key] = true
				a := kmsg.NewProduceResponseTopicPartition()
				a.Partition = p.Partition
				refuseBatch(&a, reason, req.Version)
				answers.Partitions = append(answers.Partitions, a)
			}
		}
		if len(t.Partitions) > 0 {
			resp.Topics = append(resp.Topics, answers)
		}
	}
	switch {
	case req.Acks != 0:
		return ready(resp)
	case len(seen) > 0:
		return hangUpUnacknowledged(reason)
	}
	return noResponse
}

// appendedTogether is the largest number of batches in one call of the store. It bounds the memory
// of their errors, each of which may list many records.
const appendedTogether = 16

// appendAll appends the batches of a request. It does not wait for the disk.
func (c *call) appendAll(req *kmsg.ProduceRequest) *appended {
	a := &appended{}
	a.ProduceResponse.Default()
	a.positions, a.answers = a.onePosition[:0], a.oneAnswer[:0]
	a.Topics = a.oneTopic[:0]
	var room [8]oncelog.Submission
	list := c.submissions(req, a, room[:0])
	o := oncelog.AppendOptions{NoWait: true, Verify: req.Version < produceEnlists, Budget: &c.memory}
	o.DecompressedMax = c.decompressedMax()
	owner.Inside(&o).AsKafka()
	if req.TransactionID != nil {
		o.TransactionalID = *req.TransactionID
	}
	answers := a.answers
	a.answers = a.answers[:0] // keeps those of the batches that are taken
	codecs := compressions{store: c.store}
	for len(list) > 0 {
		// A batch that is or gets compressed ends a call, so that the request is charged for one at a time.
		n := 1
		for n < min(len(list), appendedTogether) && !isCompressed(list[n-1].Batch) && !codecs.changes(&list[n-1]) {
			n++
		}
		held, sent, taken := c.memory.claim.Held(), list[n-1].Batch, n
		if list[n-1].Err = c.recompress(&list[n-1], &codecs); list[n-1].Err != nil {
			taken--
		}
		_ = c.store.AppendAll(c.ctx, list[:taken], o) // each batch has its error
		// For the last batch first: it is decompressed again, in the memory that is charged.
		bad := badRecords(list[n-1].Batch, list[n-1].Err)
		list[n-1].Batch = sent
		c.memory.releaseTo(held)
		for i := range n - 1 {
			c.answerBatch(a, &list[i], answers[i], badRecords(list[i].Batch, list[i].Err), req.Version)
		}
		c.answerBatch(a, &list[n-1], answers[n-1], bad, req.Version)
		list, answers = list[n:], answers[n:]
	}
	return a
}

func isCompressed(b batch.Batch) bool {
	return len(b) >= batch.HeaderSize && b.Codec() != batch.CodecNone
}

// partitionKey names a partition as a request does.
type partitionKey struct {
	topic string // "" if the client gives the id
	id    oncelog.TopicID
	index int32
}

// submissions gives the response an answer for each partition of the request. It appends to list
// the batches that the broker does not refuse itself, and to a.answers their answers.
func (c *call) submissions(req *kmsg.ProduceRequest, a *appended, list []oncelog.Submission) []oncelog.Submission {
	transactional, whole := refusedWhole(req)
	var denied error
	if transactional && req.TransactionID == nil {
		denied = oncelog.ErrNoTransactionalID
	} else if transactional {
		denied = c.access.mayTxn(kmsg.ACLOperationWrite, *req.TransactionID)
	}
	several := len(req.Topics) > 1 || len(req.Topics) == 1 && len(req.Topics[0].Partitions) > 1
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
			refused = c.access.mayTopic(kmsg.ACLOperationWrite, name)
		}
		// The answers do not move any more: a.answers points to them.
		answers.Partitions = a.onePartition[:0]
		if several {
			answers.Partitions = make([]kmsg.ProduceResponseTopicPartition, 0, len(t.Partitions))
		}
		for _, p := range t.Partitions {
			if key := (partitionKey{t.Topic, t.TopicID, p.Partition}); several {
				if seen[key] { // one batch a partition and request
					continue
				}
				seen[key] = true
			}
			answers.Partitions = append(answers.Partitions, kmsg.NewProduceResponseTopicPartition())
			answer := &answers.Partitions[len(answers.Partitions)-1]
			answer.Partition = p.Partition
			tp := oncelog.TopicPartition{Topic: name, Index: p.Partition}
			err := cmp.Or(denied, refused)
			if err == nil {
				err = unlessAbsent(c.store, tp, cmp.Or(oneBatch(p.Records, req.Version), whole))
			}
			if err == nil {
				err = c.checkOrder(tp, p.Records)
			}
			if err != nil {
				a.refuse(answer, err, req.Version)
			} else {
				list, a.answers = append(list, oncelog.Submission{Partition: tp, Batch: p.Records}), append(a.answers, answer)
			}
		}
		a.Topics = append(a.Topics, answers)
	}
	return list
}

// unlessAbsent returns why a batch is refused, or nil. Kafka first looks whether its partition exists.
func unlessAbsent(store *oncelog.Store, tp oncelog.TopicPartition, refused error) error {
	if refused != nil {
		if _, absent := store.Find(tp); errors.Is(absent, oncelog.ErrUnknownPartition) {
			return absent
		}
	}
	return refused
}

// refuse answers for a batch that is not taken.
func (a *appended) refuse(answer *kmsg.ProduceResponseTopicPartition, err error, version int16) {
	refuseBatch(answer, err, version)
	a.failed = cmp.Or(a.failed, err)
}

// badRecordBytes is the memory of a refused record in a response and its frame.
const badRecordBytes = 256

// answerBatch answers for a batch that the store has taken or refused.
func (c *call) answerBatch(a *appended, s *oncelog.Submission, answer *kmsg.ProduceResponseTopicPartition, bad []kmsg.ProduceResponseTopicPartitionErrorRecord, version int16) {
	if s.Err != nil {
		answer.LogStartOffset = logStart(c.store, s.Partition, s.Batch, s.Err)
		// The list is optional: without it all records of the batch fail with the code.
		if len(bad) > 0 && c.memory.tryTake(badRecordBytes*len(bad)) {
			answer.ErrorRecords = bad
		}
		a.refuse(answer, c.explainAppend(s.Partition, s.Err), version)
		return
	}
	done := &s.Appended
	answer.BaseOffset, answer.LogAppendTime, answer.LogStartOffset = done.BaseOffset, done.Timestamp, done.LogStart
	a.positions = append(a.positions, oncelog.Position{TopicPartition: s.Partition, End: done.LastOffset + 1})
	a.answers = append(a.answers, answer)
}

// oneBatch refuses what is not one batch with a codec that clients of the version know. The
// store checks everything else.
func oneBatch(records []byte, version int16) error {
	const lengthPos, magicPos = 8, 16 // in a batch; the length counts the bytes behind it
	if len(records) == 0 {
		return refusal.New(errorcode.InvalidRecord, "there are no records")
	}
	if len(records) > magicPos && records[magicPos] < 2 {
		return refusal.New(errorcode.InvalidRecord, batch.ErrLegacyMagic.Error())
	}
	if len(records) < batch.HeaderSize {
		return nil
	}
	switch size := int64(int32(binary.BigEndian.Uint32(records[lengthPos:]))) + lengthPos + 4; {
	case size > int64(len(records)):
		return refusal.New(errorcode.InvalidRecord, "the batch is shorter than its length says")
	case batch.Batch(records).Codec() == batch.CodecZstd && version < produceZstd:
		return refusal.New(errorcode.UnsupportedCompression, "zstd needs a newer version of the request")
	case size >= batch.HeaderSize && size < int64(len(records)):
		return refusal.New(errorcode.InvalidRecord, "there is more than one batch for the partition")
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
				err = refusal.New(errorcode.InvalidProducerIDMapping,
					"the request has transactional batches of several producers")
			}
			transactional, producer = true, b.ProducerID()
		}
	}
	switch {
	case req.Acks < -1 || req.Acks > 1:
		err = refusal.New(errorcode.InvalidRequiredAcks, "acks must be 0, 1 or -1 (all)")
	case req.TransactionID != nil && *req.TransactionID == "":
		err = refusal.New(errorcode.InvalidRequest, "the transactional id is empty")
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
func logStart(store *oncelog.Store, tp oncelog.TopicPartition, records []byte, err error) int64 {
	byLog := errors.Is(err, oncelog.ErrFenced) && !batch.Batch(records).IsTransactional()
	for _, refused := range []error{oncelog.ErrOutOfOrder, oncelog.ErrDuplicate, oncelog.ErrTxnState, batch.ErrInvalidRecord, batch.ErrInvalidTimestamp, batch.ErrUnsupportedCodec} {
		byLog = byLog || errors.Is(err, refused)
	}
	if !byLog {
		return -1
	}
	offsets, err := offsetsOf(store, tp)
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

// compressions looks up compression.type for the batches of a request, once for each topic.
type compressions struct {
	store *oncelog.Store
	topic string
	topicconfig.Compression
}

// changes reports whether the topic stores a batch with another codec than it has.
func (m *compressions) changes(s *oncelog.Submission) bool {
	if s.Partition.Topic != m.topic {
		m.topic, m.Compression = s.Partition.Topic, topicconfig.Compression{}
		if config, found := m.store.TopicConfig(m.topic); found && !s.Partition.Internal() {
			var d topicconfig.Defaults
			if live := owner.Inside(m.store).LiveDefaults(); live != nil {
				d = *live
			}
			m.Compression = topicconfig.CompressionOf((*topicconfig.Config)(&config), &d)
		}
	}
	return m.Fixed && len(s.Batch) >= batch.HeaderSize && s.Batch.Codec() != m.Codec
}

// recompress applies the topic's limit for compressed records, and gives a batch the codec of its topic. It charges the
// memory to the request.
func (c *call) recompress(s *oncelog.Submission, m *compressions) error {
	changes := m.changes(s)
	if err := c.checkRecordSizes(s, m.RecordMax); err != nil || !changes {
		return err
	}
	held, rules := c.memory.claim.Held(), batch.Rules{SizeMax: m.SizeMax, DecompressedMax: c.decompressedMax(), Budget: &c.memory}
	made, err := rules.Recompress(s.Batch, m.Codec, m.Level)
	c.memory.releaseTo(held + len(made))
	if err == nil {
		s.Batch = made
	}
	return unlessAbsent(c.store, s.Partition, err)
}
