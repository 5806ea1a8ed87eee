package oncelog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/txn"
)

// This file follows the batches of an accumulator from their append until they are stored or lost. Outside a
// transaction they keep their bytes meanwhile, and are appended again if Reopen drops them. A log loses only its newest
// records, so the pending batches are stored from the front, and dropped or lost from the back.

// keptBytesMax limits the memory of a producer's pending batches. It is the default of Kafka's buffer.memory. Each
// partition may have one more batch, so that a partition that has failed does not stop the others.
const keptBytesMax = 32 << 20

// addPending adds the open batch, which has just been appended. A transaction appends nothing again, so there a batch
// stands for the earlier ones in the same log.
func (l *accumulator) addPending(s *sent) {
	n := len(l.pending)
	switch {
	case l.txn == nil:
		l.producer.keptBytes.Add(int64(cap(l.buffer.B)))
		s.kept.Store(l.buffer)
		l.buffer = nil
	case n > 0 && l.pending[n-1].tenure == s.tenure && l.pending[n-1].generation == s.generation:
		l.pending = l.pending[:n-1]
	}
	l.pending = append(l.pending, s)
}

// hasRoom reports whether keptBytesMax allows a new batch. The caller holds mu.
func (l *accumulator) hasRoom() bool {
	return len(l.pending) == 0 || l.producer.keptBytes.Load() < keptBytesMax
}

// makeRoom waits until keptBytesMax allows a new batch. The caller holds mu.
func (l *accumulator) makeRoom(ctx context.Context) error {
	if l.hasRoom() {
		return nil
	}
	l.settle()
	if l.hasRoom() {
		return nil
	}
	for _, other := range l.producer.all() { // An idle partition may still count batches that are stored.
		other.trySettle()
	}
	for !l.hasRoom() {
		if err := l.pending[0].await(ctx); errors.Is(err, ErrOutcomeUnknown) { // settle records any other error.
			return err
		}
		if err := l.resend(ctx); err != nil {
			return err
		}
		l.settle()
	}
	return nil
}

// mustResend reports whether Reopen has dropped a pending batch. The caller holds mu.
func (l *accumulator) mustResend() bool {
	n := len(l.pending)
	return n > 0 && l.pending[n-1].tenure.Ending() != nil && slices.ContainsFunc(l.pending, (*sent).isDropped)
}

// resend appends the batches again that Reopen has dropped, in their order and all to the same log. It returns an error
// if some are left. The caller holds mu.
func (l *accumulator) resend(ctx context.Context) error {
	if !l.mustResend() {
		return nil
	}
	_, unavailable := l.log()
	defer l.settle()
	for i, s := range l.pending {
		if !s.isDropped() {
			continue
		}
		again := &sent{accumulator: l, tenure: s.tenure, count: s.count, seen: s.seen}
		again.kept.Store(s.kept.Load())
		err := unavailable
		if err == nil {
			err = l.appendAgain(ctx, again)
		}
		if err != nil && l.producer.keepsAfter(err) {
			return fmt.Errorf("%s: %w", l.TopicPartition, err)
		}
		if err != nil {
			_ = again.lose(err) // settle records it.
		}
		l.pending[i] = again
		s.again.Store(again)
		s.kept.Store(nil)
	}
	return nil
}

// appendAgain appends the bytes of a dropped batch.
func (l *accumulator) appendAgain(ctx context.Context, s *sent) error {
	b := s.kept.Load().B
	o := AppendOptions{NoWait: true, built: owner.Accepted()}
	err := l.appendOnce(ctx, s, b, &o)
	if outOfStep(err) { // The log certainly lacks the batch, so no sequence is needed to prevent a duplicate.
		batch.Retarget(b, batch.NoProducer, batch.None)
		err = l.appendOnce(ctx, s, b, &o)
	}
	return err
}

// trySettle calls settle unless the accumulator is in use. It only releases memory earlier than the next append would.
func (l *accumulator) trySettle() {
	if l.mu.TryLock() {
		l.settle()
		l.mu.Unlock()
	}
}

// settle removes the batches that are stored or lost, and records the losses. The caller holds mu.
func (l *accumulator) settle() {
	first, end := 0, len(l.pending)
	for first < end && l.settleOne(l.pending[first]) {
		first++
	}
	for first+1 < end && l.settleOne(l.pending[end-1]) {
		end--
	}
	l.pending = slices.Delete(l.pending, end, len(l.pending))
	l.pending = slices.Delete(l.pending, 0, first)
}

// settleOne reports whether a batch is stored or lost. It then releases its bytes, and records a loss.
func (l *accumulator) settleOne(s *sent) bool {
	pendingIn, loss := s.locate()
	if pendingIn != nil || (loss != nil && s.isDropped()) {
		return false
	}
	if buffer := s.kept.Swap(nil); buffer != nil {
		l.producer.keptBytes.Add(-int64(cap(buffer.B)))
		bufpool.Put(buffer)
	}
	if loss != nil {
		l.producer.losses.add(s, loss)
	}
	// As in Kafka, the deletion of a topic does not prevent the commit in the other topics.
	if loss != nil && l.txn != nil && !errors.Is(loss, ErrUnknownPartition) {
		l.txn.lose(loss)
	}
	return true
}

// finishTransaction appends the open batch before a commit, and gives the transaction the losses of its batches.
// It returns an error if the commit must be tried again later.
func (l *accumulator) finishTransaction(ctx context.Context) error {
	if err := wait.Lock(ctx, &l.mu); err != nil {
		return err
	}
	defer l.mu.Unlock()
	if err := l.publish(ctx); l.open != nil {
		return err
	}
	l.settle()
	if len(l.pending) == 0 {
		return nil
	}
	at := l.pending[0].tenure.Log
	if at.Failed() == nil || at.Ordered() {
		return nil
	}
	// Only Reopen shows whether the log has the batches. If it ran during the commit, the coordinator would
	// flush the new log, and not notice that they are missing.
	return fmt.Errorf("%w: %s: %w", txn.ErrUnavailable, l.TopicPartition, at.Failed())
}

// await waits until the appended batches are stored or lost. The producer then has the losses. It returns
// ErrOutcomeUnknown if it cannot wait any longer.
func (l *accumulator) await(ctx context.Context) error {
	var awaited *sent
	var err error
	for {
		if e := wait.Lock(ctx, &l.mu); e != nil {
			return pendingError(e)
		}
		if e := l.resend(ctx); e != nil {
			err = pendingError(e)
		}
		l.settle()
		if errors.Is(err, ErrOutcomeUnknown) {
			l.mu.Unlock()
			return err
		}
		awaited = l.nextToAwait(awaited, err == nil)
		l.mu.Unlock()
		if awaited == nil {
			return nil
		}
		err = awaited.await(ctx)
	}
}

// nextToAwait returns the batch for which Flush must wait after the batch last, or nil. A stored batch stands for
// all earlier ones in its log, and later ones were sent after the call of Flush. The caller holds mu.
func (l *accumulator) nextToAwait(last *sent, stored bool) *sent {
	switch {
	case len(l.pending) == 0:
		return nil
	case last == nil || !stored:
		return l.pending[len(l.pending)-1]
	case l.pending[0].tenure != last.tenure:
		return l.pending[0]
	}
	return nil
}

// noteWaited records that Ack.Wait returns an error, so that Store.Close need not report the loss.
func (l *accumulator) noteWaited(ctx context.Context, s *sent, err error) {
	isLost := !errors.Is(err, ErrOutcomeUnknown)
	if (!isLost && !errors.Is(err, ErrLatched)) || wait.Lock(ctx, &l.mu) != nil {
		return
	}
	defer l.mu.Unlock()
	l.producer.store.producers.noteSeen(s.unseen, 1)
	s.unseen = nil
	s.seen = true
}
