package oncelog

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/recentid"
)

// SendOnce stores a record unless the topic has got one with the same id within Options.OnceWindow. Use it for requests
// that a client may repeat, with an id that the client has chosen:
//
//	ack, isRepeat, err := producer.SendOnce(ctx, "orders", requestID, oncelog.Message{Value: order})
//
// It returns when the record is visible and has the durability level of the topic or producer, as SendAndWait does.
// For a repeat it stores nothing and ignores m, and the Ack has the partition and offset of the original. Wait of the
// Ack returns at once. That holds for concurrent calls, for all producers of the store, and after a crash, a power loss
// or a change of leader. If the original is lost, as it can be with DurabilityOS, a repeat stores the record again.
//
// After any error, it is safe to call SendOnce again with the same id. That call also finds out the outcome after
// ErrOutcomeUnknown.
//
// The id has 1 to 256 bytes, and becomes the header "oncelog.id". A second header, "oncelog.once", distinguishes the
// record from copies. They replace headers of m with these keys. Records that other calls have written never count as
// originals.
//
// The log is the only durable state, so the first call for a topic reads the records of the window. If ctx ends
// meanwhile, the next call continues. The records must therefore stay for the window. If DeleteRecords removes one
// earlier, its id is known only until the store is closed or its leader changes.
//
// SendOnce returns the errors of Send and of Ack.Wait, and these:
//   - batch.ErrInvalidRecord if the id is empty or too long.
//   - batch.ErrInvalidTimestamp if m has a Timestamp, because the store finds the records of the window by theirs.
//   - ErrInvalidConfig if the topic's RetentionAge, or the CompactionLagMin of a compacted topic, is below the window.
//   - ErrTooManyIDs if the topic has Options.OnceIDsMax ids. Repeats are still recognized.
//   - ErrTxnNeeded if the producer is transactional.
//   - The error of a partition that cannot be read, because it may have the id. It is retriable if the bucket is not
//     available, or if RetentionBytes has removed records of the window before the store was opened.
func (p *Producer) SendOnce(ctx context.Context, topic, id string, m Message) (ack Ack, isRepeat bool, err error) {
	if err := p.checkOnce(ctx, topic, id, &m); err != nil {
		return Ack{}, false, err
	}
	digest := recentid.DigestOf(id)
	for {
		ids, err := p.store.once.loaded(ctx, topic)
		if err != nil {
			return Ack{}, false, p.markIfStopped(err)
		}
		c, err := ids.claim(digest)
		switch {
		case err != nil:
		case c.isGranted:
			ack, err = p.sendOriginal(ctx, ids, digest, id, &m)
			return ack, false, err
		case c.storedIn != nil:
			ack, err = p.confirm(ctx, c.storedIn, c.offset)
			if c.storedIn.Ending() == nil { // Otherwise the record may have gone meanwhile.
				return ack, err == nil, err
			}
			err = nil
		case c.pending.sent != nil:
			err = ids.await(ctx, digest, c.pending)
			if !errors.Is(err, ErrOutcomeUnknown) { // The original is now in the table, or lost.
				err = nil
			}
		case c.changed != nil:
			select {
			case <-c.changed:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if err != nil {
			return Ack{}, false, err
		}
	}
}

var errOnceTransactional = fmt.Errorf("%w, or call SendOnce of a producer without a TransactionalID", ErrTxnNeeded)

// checkOnce returns the error for a call of SendOnce that cannot work.
func (p *Producer) checkOnce(ctx context.Context, topic, id string, m *Message) error {
	switch {
	case p.transactional():
		return errOnceTransactional
	case id == "" || len(id) > recentid.IDBytesMax:
		return fmt.Errorf("%w: the id has %d bytes, want 1 to %d", batch.ErrInvalidRecord, len(id), recentid.IDBytesMax)
	case !m.Timestamp.IsZero():
		return fmt.Errorf("%w: SendOnce sets the timestamp itself, so put your own time into the value or a header", batch.ErrInvalidTimestamp)
	case TopicPartition{Topic: topic}.Internal():
		return fmt.Errorf("%w: %s is written by Transactions and Groups only", ErrInternalTopic, topic)
	}
	if err := p.enter(ctx, nil); err != nil {
		return err
	}
	p.gate.RUnlock()
	if p.store.producers.stopped.Load() {
		return p.markIfStopped(p.store.stoppedErr())
	}
	return p.store.once.checkTopic(topic)
}

// sendOriginal sends the record of an id that the caller has claimed, and waits for it.
func (p *Producer) sendOriginal(ctx context.Context, ids *topicIDs, digest recentid.Digest, id string, m *Message) (Ack, error) {
	var isBusy bool
	ack, err := func() (ack Ack, err error) {
		defer func() { isBusy = ids.noteSent(digest, ack) }() // A panic must end the claim too.
		return p.sendStamped(ctx, ids, id, m)
	}()
	if err != nil {
		return Ack{}, err
	}
	if isBusy {
		done := ack.sent.gather(ctx)
		defer done()
	}
	return ack, ids.await(ctx, digest, ack)
}

// gather lets concurrent callers share an open batch and its wait. One flush wakes many of them, and each would
// otherwise append a batch with only its own record. So the first caller yields before it appends the batch, and the
// others sleep until it calls done. That only delays them: each then asks the batch for the outcome itself.
func (s *sent) gather(ctx context.Context) (done func()) {
	if s.gathered.Load() == nil {
		own := make(chan struct{})
		if s.gathered.CompareAndSwap(nil, &own) {
			runtime.Gosched()
			return func() { close(own) }
		}
	}
	select {
	case <-*s.gathered.Load():
	case <-ctx.Done():
	}
	return func() {}
}

var stampedHeaders = sync.Pool{New: func() any { return new(recentid.Headers) }}

// sendStamped does the same as Send, and adds the headers and the timestamp of an original to m.
func (p *Producer) sendStamped(ctx context.Context, ids *topicIDs, id string, m *Message) (Ack, error) {
	s := p.store
	timestamp, err := s.once.timestamp(ctx)
	if err != nil {
		return Ack{}, err
	}
	m.Timestamp = time.UnixMilli(timestamp)
	headers := stampedHeaders.Get().(*recentid.Headers)
	defer stampedHeaders.Put(headers)
	defer headers.Clear()
	m.Headers = headers.Build(m.Headers, id)

	if err := p.enter(ctx, nil); err != nil {
		return Ack{}, err
	}
	defer p.gate.RUnlock()
	l, err := p.lockAccumulator(ctx, ids.topic, nil, m)
	if err != nil {
		return Ack{}, err
	}
	defer l.mu.Unlock()
	if _, err := l.log(); err != nil { // It moves on to a topic that was created again.
		return Ack{}, p.markIfStopped(err)
	}
	if !l.hasStamps {
		l.hasStamps = true
		l.origin = s.originOf(l.TopicPartition)
	}
	headers.Seal(recentid.Stamp{Run: ids.run, Lived: s.once.lived()}, l.origin, timestamp)
	return p.sendLocked(ctx, nil, l, m)
}

// originOf returns the value that seals the stamps of a partition.
func (s *Store) originOf(tp TopicPartition) recentid.Origin {
	topicID, _ := s.catalog.TopicID(tp.Topic) // If the topic is gone, the caller's log is closed.
	return recentid.OriginOf(tp.Topic, topicID, tp.Index)
}

// confirm returns the Ack for an original in the log of a tenure, once that has the producer's durability level. The
// producer of the original may have had a weaker one.
func (p *Producer) confirm(ctx context.Context, t *catalog.Tenure, offset int64) (Ack, error) {
	tp := t.Log.Partition()
	err := t.Log.Await(ctx, offset+1, p.o.Durability)
	if failed := t.Log.Failed(); err == nil && failed != nil && t.Log.Frontiers().Durable <= offset {
		err = fmt.Errorf("%w: %w", ErrOutcomeUnknown, failed) // Only Reopen shows whether the record is left.
	}
	if err != nil {
		return Ack{}, fmt.Errorf("the original in %s, offset %d: %w", tp, offset, p.markIfStopped(p.store.closedCause(tp, t.Log, err)))
	}
	original := &sent{accumulator: &accumulator{TopicPartition: tp}, base: offset, count: 1}
	original.outcome.Store(isStored)
	return Ack{sent: original}, nil
}
