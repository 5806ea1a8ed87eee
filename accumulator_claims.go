package oncelog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/goroutine"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/txn"
)

// claim says that a goroutine has records in a batch that is not known to be stored. If the batch is lost,
// the claim becomes an entry in the producer's losses.
//
// A log loses only its newest records. So the claims of an accumulator are stored from the front and lost from the
// back, and a claim on a batch also covers the sender's earlier batches in the same log.
type claim struct {
	batch   *sent
	sender  goroutine.Token
	records int64
}

// claimOpen records that a goroutine has added a record to the open batch.
func (l *accumulator) claimOpen(sender goroutine.Token) {
	const recentSenders = 8 // A sender that is listed twice only costs memory.
	for i := len(l.senders) - 1; i >= max(len(l.senders)-recentSenders, 0); i-- {
		if l.senders[i].sender == sender {
			l.senders[i].records++
			return
		}
	}
	l.senders = append(l.senders, claim{batch: l.open, sender: sender, records: 1})
}

// claimAppended keeps the claims on the open batch, which has just been appended.
func (l *accumulator) claimAppended() {
	for _, c := range l.senders {
		if n := len(l.claims); n > 0 && c.covers(l.claims[n-1]) {
			c.records += l.claims[n-1].records
			l.claims = l.claims[:n-1]
		}
		l.claims = append(l.claims, c)
	}
}

// covers reports whether c is lost whenever an earlier claim is.
func (c claim) covers(earlier claim) bool {
	sameLog := c.batch.tenure == earlier.batch.tenure && c.batch.generation == earlier.batch.generation
	return sameLog && c.sender == earlier.sender
}

// settle removes the claims whose batches are stored or lost, and records the losses. The caller holds mu.
func (l *accumulator) settle() {
	first, end := 0, len(l.claims)
	for first < end && l.settleOne(l.claims[first]) {
		first++
	}
	for first+1 < end && l.settleOne(l.claims[end-1]) {
		end--
	}
	l.claims = slices.Delete(l.claims, end, len(l.claims))
	l.claims = slices.Delete(l.claims, 0, first)
}

// settleOne reports whether the batch of a claim is stored or lost, and records a loss.
func (l *accumulator) settleOne(c claim) bool {
	pendingIn, loss := c.batch.locate()
	if loss != nil {
		l.producer.losses.add(c, loss)
	}
	// As in Kafka, the deletion of a topic does not prevent the commit in the other topics.
	if loss != nil && l.txn != nil && !errors.Is(loss, ErrUnknownPartition) {
		l.txn.lose(loss)
	}
	return pendingIn == nil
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
	if len(l.claims) == 0 {
		return nil
	}
	at := l.claims[0].batch.tenure.Log
	if at.Failed() == nil || at.Ordered() {
		return nil
	}
	// Only Reopen shows whether the log has the batches. If it ran during the commit, the coordinator would
	// flush the new log, and not notice that they are missing.
	return fmt.Errorf("%w: %s: %w", txn.ErrUnavailable, l.TopicPartition, at.Failed())
}

// await waits until the appended batches are stored or lost. The losses are then in the producer's list. It returns
// ErrOutcomeUnknown if it cannot wait any longer.
func (l *accumulator) await(ctx context.Context) error {
	var awaited *sent
	var err error
	for {
		if e := wait.Lock(ctx, &l.mu); e != nil {
			return pendingError(e)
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
	case len(l.claims) == 0:
		return nil
	case last == nil || !stored:
		return l.claims[len(l.claims)-1].batch
	case l.claims[0].batch.tenure != last.tenure:
		return l.claims[0].batch
	}
	return nil
}

// noteWaited records that Ack.Wait returns an error, so that other calls need not report the loss.
func (l *accumulator) noteWaited(ctx context.Context, a Ack, err error) {
	isLost := !errors.Is(err, ErrOutcomeUnknown)
	if (!isLost && !errors.Is(err, ErrLatched)) || wait.Lock(ctx, &l.mu) != nil {
		return
	}
	defer l.mu.Unlock()
	s := a.sent
	l.producer.store.producers.noteSeen(s.unseen, 1)
	s.unseen = nil
	s.seen = true
	if !isLost || s.waited[a.nth] {
		return
	}
	if s.waited == nil {
		s.waited = map[int32]bool{}
	}
	s.waited[a.nth] = true
	l.settle()
	l.producer.losses.reportRecord(a)
}
