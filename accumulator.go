package oncelog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// accumulator collects the records of a producer for one partition in a batch. A batch gets its
// sequence when it is appended, one after the other, and only successful appends use one, so a
// refused batch leaves no gap.
type accumulator struct {
	TopicPartition
	producer *Producer
	at       *Partition

	mu       sync.Mutex     // held during an append, which keeps the batches in order
	identity batch.Producer // NoProducer: the producer's own identity when the next batch begins
	sequence int32
	clock    recordClock
	builder  batch.Builder
	buffer   *bufpool.Buffer // memory of the batch; nil if there is none
	size     int             // uncompressed size of the batch; approximate until it is complete
	usual    int             // size of the largest recent batches, as stored
	most     int             // maximum size of a batch that the topic certainly accepts, compressed or not
	bytes    batch.Batch     // the batch, once it is complete
	open     *sent           // result of the current batch; nil if there is none

	expect Expectation // of the next batch

	listed bool // the partition was added to the transaction, so the append need not do it

	log *log.Log // the log of the last appended batch
	end int64    // offset after that batch, or 0 if it is known to be durable
	err error    // the first loss since the last Flush, or in the transaction

	unseen *unseenLoss // of the last lost batch, for Store.Close

	began *sent // the first batch of the ongoing transaction in log; nil if there is none
}

// sent is a batch of an accumulator, whose lock guards it.
type sent struct {
	accumulator *accumulator
	log         *log.Log
	base        int64 // set when the batch is appended
	end         int64
	count       int32
	err         error       // why it was not appended
	unseen      *unseenLoss // nil once Wait has returned err
}

// Ack refers to a record that was sent.
type Ack struct {
	sent *sent
	nth  int32 // in its batch
}

// Partition returns the partition of the record, or the zero value if it was not sent.
func (a Ack) Partition() TopicPartition {
	if a.sent == nil {
		return TopicPartition{}
	}
	return a.sent.accumulator.TopicPartition
}

// Wait returns the offset of the record once it is visible and has the durability level of the
// topic or producer. If its batch was not appended yet, Wait appends it. A record of a
// transaction becomes durable with the commit, so waiting before that costs an additional
// flush.
//
// Errors: the reason if the record is not in the log and will not be; ErrOutcomeUnknown if that
// is uncertain, for example because ctx ended, the disk is full or the partition failed. Then
// call Wait again, but do not send the record again.
func (a Ack) Wait(ctx context.Context) (offset int64, err error) {
	if a.sent == nil {
		return -1, ErrNotSent
	}
	l := a.sent.accumulator
	if err := wait.Lock(ctx, &l.mu); err != nil {
		return -1, pendingError(err)
	}
	if l.open == a.sent {
		err = l.publish(ctx)
	}
	l.producer.store.producers.noteSeen(a.sent.unseen, 1)
	a.sent.unseen = nil
	s := *a.sent
	l.mu.Unlock()
	switch {
	case s.err != nil:
		return -1, s.err
	case err != nil:
		return -1, pendingError(err)
	}
	if err := s.log.Await(ctx, s.end, l.producer.o.Durability); err != nil {
		return -1, fmt.Errorf("%s, offset %d: %w", l.TopicPartition, s.base+int64(a.nth), l.producer.markIfStopped(err))
	}
	return s.base + int64(a.nth), nil
}

// pendingError returns the error for records that could not be appended now. They will be
// appended as soon as possible, so sending them again would store them twice.
func pendingError(err error) error {
	return fmt.Errorf("%w: still on the way: %w", ErrOutcomeUnknown, err)
}

// recordOverhead is approximately how much a record adds to its key, value and headers.
const recordOverhead = 16

func sizeOf(m *Message) int {
	n := len(m.Key) + len(m.Value) + recordOverhead
	for i := range m.Headers {
		n += len(m.Headers[i].Key) + len(m.Headers[i].Value)
	}
	return n
}

// sizeMost returns the maximum encoded size of a record, because lengths and timestamps have
// variable length.
func sizeMost(m *Message, size int) int {
	return size + 2*recordOverhead + 2*binary.MaxVarintLen32*len(m.Headers)
}

// add adds a record to the current batch.
func (l *accumulator) add(ctx context.Context, m *Message, identity batch.Producer) (Ack, error) {
	o := &l.producer.o
	size := sizeOf(m)
	if !l.mu.TryLock() {
		if err := wait.Lock(ctx, &l.mu); err != nil {
			return Ack{}, err
		}
	}
	defer l.mu.Unlock()
	if s := l.producer.store; s.producers.stopped.Load() {
		return Ack{}, l.producer.markIfStopped(s.stoppedErr())
	}
	var at int64
	if m.Timestamp.IsZero() {
		s := l.producer.store
		at = s.clock.Correct(l.clock.now(s.options.Now))
	} else {
		at = m.Timestamp.UnixMilli()
	}
	if at < 0 {
		return Ack{}, fmt.Errorf("%w: %s lies before 1970", batch.ErrInvalidTimestamp, m.Timestamp)
	}
	if l.open != nil && (l.bytes != nil || l.size+size > o.BatchBytes || l.builder.Len()+sizeMost(m, size) > l.most) {
		if err := l.publish(ctx); err != nil && l.open != nil {
			return Ack{}, err // the full batch could not be appended, so there is no room
		}
	}
	if l.open == nil {
		l.begin(identity)
	}
	l.builder.Add(at, m.Key, m.Value, m.Headers...)
	l.size += size
	a := Ack{l.open, l.open.count}
	l.open.count++
	if l.size >= o.BatchBytes || o.Linger < 0 {
		// Ack and Flush return its error.
		_ = l.publish(ctx)
	}
	return a, nil
}

// begin starts a new batch.
func (l *accumulator) begin(identity batch.Producer) {
	if l.producer.transactional() && l.identity != identity || l.identity == batch.NoProducer {
		l.identity, l.sequence = identity, 0
	}
	l.buffer = bufpool.Get(l.usual + l.usual/8)
	l.open, l.size, l.listed = &sent{accumulator: l}, 0, false
	l.most = math.MaxInt
	if at, err := l.at.writable(); err == nil { // otherwise the append returns the error
		most := at.Config().BatchMost()
		l.most = most - most/128 // incompressible data becomes slightly larger
	}
	l.builder.Reset(l.buffer.B[:0], batch.BuilderOptions{
		Producer: l.identity, BaseSequence: l.sequence, LeaderEpoch: batch.None, Transactional: l.producer.transactional(),
		Codec: l.producer.o.Compression, Level: l.producer.o.CompressionLevel,
	})
}

// joins reports whether the current batch will be the first one of the transaction in the
// partition. It returns false during an append, which adds the partition itself and may hang.
func (l *accumulator) joins() bool {
	if !l.mu.TryLock() {
		return false
	}
	defer l.mu.Unlock()
	return l.open != nil && l.sequence == 0
}

// list records that the partition was added to the transaction, unless an append is doing that.
func (l *accumulator) list() {
	if !l.mu.TryLock() {
		return
	}
	defer l.mu.Unlock()
	l.listed = l.open != nil && l.sequence == 0
}

// publish appends the current batch. It becomes durable soon. If there is still a current batch
// after an error, nothing is lost, and the next publish tries again.
func (l *accumulator) publish(ctx context.Context) error {
	if l.open == nil {
		return nil
	}
	if l.open.count == 0 { // its first record was mapped, and has faulted
		expect := l.expect
		l.close()
		l.expect = expect
		return nil
	}
	if l.bytes == nil {
		l.size = l.builder.Len()
		b, err := l.builder.Finish()
		if err != nil {
			return l.lose(err)
		}
		l.buffer.B, l.bytes, l.usual = b, b, max(len(b), l.usual-l.usual/16)
	}
	p := l.producer
	p.touched.Store(true)
	o := AppendOptions{NoWait: true, TransactionalID: p.o.TransactionalID, Expect: l.expect, listed: l.listed, built: owner.BuiltIf(l.size <= batch.DefaultDecompressedMax)}
	l.listed = false
	a, err := l.appendOnce(ctx, o)
	for try := 0; try < renewalsMax && outOfStep(err) && !p.transactional(); try++ {
		// The log lost earlier batches, is a new one, or has batches of another producer with this
		// id. Continue with a new producer id, which it does not know.
		if err = l.renew(ctx); err == nil {
			batch.Retarget(l.bytes, l.identity, l.sequence)
			a, err = l.appendOnce(ctx, o)
		}
	}
	if err != nil {
		if p.transactional() && errors.Is(err, ErrFenced) {
			p.noteNewerEpoch(l.identity)
		}
		if end, refused := errors.AsType[*UnexpectedEndError](err); refused {
			p.conflict.Store(&conflict{l.TopicPartition, end.End})
		}
		return l.refused(ctx, err)
	}
	s := l.open
	if s.log, err = l.at.writable(); err != nil {
		return l.lose(fmt.Errorf("%w: %w", ErrOutcomeUnknown, err))
	}
	s.base, s.end = a.BaseOffset, a.LastOffset+1
	if p.transactional() && (l.began == nil || l.began.log != s.log) {
		l.began = s
	}
	l.log, l.end = s.log, s.end
	l.sequence = batch.AddSequence(l.sequence, s.count)
	l.close()
	return nil
}

// renewalsMax is the number of new producer ids with which one batch is tried. A new id fails only
// if a batch of another producer arrives with it at the same moment.
const renewalsMax = 8

// appendOnce appends the complete batch, which is not in the log yet. It returns no error only if the
// log then has this very batch. The log recognizes duplicates by their producer id, epoch and sequence
// numbers alone, and a mirrored batch of another broker's producer can have the same ones.
func (l *accumulator) appendOnce(ctx context.Context, o AppendOptions) (Appended, error) {
	a, err := l.at.Append(ctx, l.bytes, o)
	if (err == nil && a.Duplicate) || errors.Is(err, ErrDuplicate) {
		// The error must not be ErrDuplicate, which means that the records are stored.
		return a, fmt.Errorf("%w: another producer has appended with the producer id %d", ErrOutOfOrder, l.identity.ID)
	}
	if !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrClosed) || ctx.Err() != nil {
		return a, err
	}
	// The second attempt stores the batch or finds it. If it does neither, the outcome stays unknown.
	found, again := l.at.Append(ctx, l.bytes, o)
	if again == nil && (!found.Duplicate || l.storedAt(found.BaseOffset)) {
		return found, nil
	}
	return a, err
}

// storedAt reports whether the log certainly has the records of the complete batch at an offset.
func (l *accumulator) storedAt(offset int64) bool {
	f, err := l.at.Read(offset, log.ReadOptions{Replica: true, BytesMax: -1})
	if err != nil {
		return false
	}
	defer f.Close()
	for stored := range f.Batches() {
		// The log stamps other fields of the header, which changes the checksum too.
		sameTime := stored.BaseTimestamp() == l.bytes.BaseTimestamp()
		return sameTime && bytes.Equal(stored[batch.HeaderSize:], l.bytes[batch.HeaderSize:])
	}
	return false
}

// outOfStep reports whether the log refused a batch because its last batch with the producer's id is
// not the last one that the producer has appended.
func outOfStep(err error) bool {
	return errors.Is(err, ErrOutOfOrder) || errors.Is(err, ErrFenced) || errors.Is(err, ErrTxnState)
}

// refused handles a batch that was not appended, as far as is known.
func (l *accumulator) refused(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		// It may be in the log, so the next batch must be valid in both cases.
		l.identity = batch.NoProducer
		if !l.producer.transactional() {
			if e := l.renew(context.WithoutCancel(ctx)); e != nil {
				err = errors.Join(err, e)
			}
		}
	case ctx.Err() != nil, txn.ClassOf(err) == txn.ClassRetriable:
		return fmt.Errorf("%s: %w", l.TopicPartition, err)
	}
	return l.lose(err)
}

// renew gets a new producer id.
func (l *accumulator) renew(ctx context.Context) error {
	identity, err := l.producer.store.Transactions().NewProducerID(ctx)
	if err != nil {
		return err
	}
	l.identity, l.sequence = identity, 0
	return nil
}

// lose drops the current batch with an error.
func (l *accumulator) lose(err error) error {
	err = fmt.Errorf("%d records to %s: %w", l.open.count, l.TopicPartition, l.producer.markIfStopped(err))
	l.open.err = err
	if l.err == nil {
		l.err = err
	}
	if p := l.producer; !p.transactional() { // A transaction cannot commit after a loss.
		l.unseen = p.store.producers.noteLoss(l.unseen, err)
		l.open.unseen = l.unseen
	}
	l.close()
	return err
}

// close releases the memory of the batch.
func (l *accumulator) close() {
	bufpool.Put(l.buffer)
	l.open, l.bytes, l.buffer, l.expect = nil, nil, nil, Expectation(0)
}

// drop discards what was not appended, for an abort.
func (l *accumulator) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open != nil {
		_ = l.lose(ErrAborted)
	}
	l.err, l.end, l.expect = nil, 0, Expectation(0)
	l.began = nil
}

// flush appends the current batch.
func (l *accumulator) flush(ctx context.Context) error {
	if err := wait.Lock(ctx, &l.mu); err != nil {
		return err
	}
	defer l.mu.Unlock()
	return l.publish(ctx)
}

// await waits until the appended batches are durable, and returns what was lost.
func (l *accumulator) await(ctx context.Context) error {
	if err := wait.Lock(ctx, &l.mu); err != nil {
		return err
	}
	at, end, lost := l.log, l.end, l.reportLoss()
	l.mu.Unlock()
	var err error
	if end > 0 {
		err = at.Await(ctx, end, l.producer.o.Durability)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", l.TopicPartition, l.producer.markIfStopped(err))
		if ctx.Err() != nil {
			return errors.Join(lost, err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end == end {
		l.end = 0
	}
	lost = cmp.Or(lost, l.reportLoss()) // A batch may have been lost during the wait.
	if !l.producer.transactional() {    // a commit must report the loss, even if it was returned before
		l.err = nil // returned only once
	}
	return errors.Join(lost, err)
}

// reportLoss returns the first loss, which the caller must return to the program. The caller holds mu.
func (l *accumulator) reportLoss() error {
	l.producer.store.producers.noteSeen(l.unseen, math.MaxInt)
	l.unseen = nil
	return l.err
}

// idle reports whether there is nothing left to append. It returns false during an append.
func (l *accumulator) idle() bool {
	if !l.mu.TryLock() {
		return false
	}
	defer l.mu.Unlock()
	return l.open == nil
}

// lost returns the first error of a lost batch.
func (l *accumulator) lost() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}
