package oncelog

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/goroutine"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// claim says that a goroutine has records in an appended batch that is not known to be stored. If the batch is lost,
// the claim becomes an entry in the producer's losses.
//
// A log loses only its newest records. So the claims of an accumulator are stored from the front and lost from the
// back, and a claim on a batch also covers the sender's earlier batches in the same log.
type claim struct {
	batch  *sent
	sender goroutine.Token
	warned bool // Flush has reported to the sender that the partition has failed
}

// noteSender records that a goroutine has a record in the open batch.
func (l *accumulator) noteSender(sender goroutine.Token) {
	const recentSenders = 8 // A sender that is listed twice only costs memory.
	recent := l.senders[max(len(l.senders)-recentSenders, 0):]
	if !slices.Contains(recent, sender) {
		l.senders = append(l.senders, sender)
	}
}

// claimAppended adds the claims on the open batch, which has just been appended.
func (l *accumulator) claimAppended() {
	s := l.open
	for _, sender := range l.senders {
		if n := len(l.claims); n > 0 && l.claims[n-1].isCoveredBy(s, sender) {
			l.claims[n-1] = claim{batch: s, sender: sender}
		} else {
			l.claims = append(l.claims, claim{batch: s, sender: sender})
		}
	}
}

// isCoveredBy reports whether a claim of sender on the later batch s makes c unnecessary.
func (c *claim) isCoveredBy(s *sent, sender goroutine.Token) bool {
	sameLog := c.batch.tenure == s.tenure && c.batch.generation == s.generation
	return sameLog && c.sender == sender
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
	return pendingIn == nil
}

// await waits until the appended batches are stored or lost. The losses are then in the producer's list. It returns
// ErrOutcomeUnknown if it cannot wait any longer.
func (l *accumulator) await(ctx context.Context, caller goroutine.Token) error {
	var awaited *sent
	var err error
	for {
		if e := wait.Lock(ctx, &l.mu); e != nil {
			return pendingError(e)
		}
		l.settle()
		if errors.Is(err, ErrOutcomeUnknown) {
			l.warnIfFailed(caller, err)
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

// warnIfFailed marks the claims of a caller that gets err, if that says that the partition has failed. A program may
// then reopen the partition and send its records again, without asking which of them are lost.
func (l *accumulator) warnIfFailed(caller goroutine.Token, err error) {
	if !errors.Is(err, ErrLatched) {
		return
	}
	for i := range l.claims {
		c := &l.claims[i]
		c.warned = c.warned || c.sender == caller
		c.batch.seen = true
	}
}

// noteWaited records that Ack.Wait returns an error for a batch, so that Store.Close need not report its loss.
func (l *accumulator) noteWaited(ctx context.Context, s *sent, err error) {
	mayBeStored := errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, ErrLatched)
	if mayBeStored || wait.Lock(ctx, &l.mu) != nil {
		return
	}
	defer l.mu.Unlock()
	l.producer.store.producers.noteSeen(s.unseen, 1)
	s.unseen = nil
	s.seen = true
}
