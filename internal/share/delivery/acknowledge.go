package delivery

import (
	"errors"
	"fmt"
	"math"
)

// Errors of acknowledgements.
var (
	// ErrRecordState: the owner does not hold a record. Its lock may have expired.
	ErrRecordState = errors.New("queue: the record is not held by this consumer")
	// ErrInvalidAck: the acknowledgement is malformed, or names records that were never delivered.
	ErrInvalidAck = errors.New("queue: invalid acknowledgement")
)

// The types of acknowledgements, with Kafka's numbers.
const (
	Gap     = 0 // there is no record at the offset
	Accept  = 1
	Release = 2
	Reject  = 3
	Renew   = 4
)

// Ack acknowledges a range of offsets. It has one type for all of them, or one for each.
type Ack struct {
	First, Last int64
	Types       []int8
}

// endsLockAt reports whether the range ends at an offset, and does anything else there than renew the lock.
func (a *Ack) endsLockAt(offset int64) bool {
	return a.Last == offset && a.Types[len(a.Types)-1] != Renew
}

// Acknowledge applies all acknowledgements or none. They must be ascending and must not overlap, except that a range
// may begin at the last offset of the previous one if that renews its lock.
//
// Offsets below the start are ignored, as in Kafka. For an owner with a serial number they are an
// ErrRecordState, because it wants to know that its lock was lost.
func (w *Window) Acknowledge(rules *Rules, o Owner, acks []Ack) error {
	if err := checkForm(acks); err != nil {
		return err
	}
	for i := range acks {
		if err := w.checkAck(rules, o, &acks[i]); err != nil {
			return err
		}
		if first := acks[i].First; i > 0 && first >= w.start && acks[i-1].endsLockAt(first) {
			return notHeld(first)
		}
	}
	for _, a := range acks {
		if len(a.Types) == 1 {
			w.apply(rules, a.First, a.Last, a.Types[0])
			continue
		}
		for from, i := 0, 1; i <= len(a.Types); i++ {
			if i == len(a.Types) || a.Types[i] != a.Types[from] {
				w.apply(rules, a.First+int64(from), a.First+int64(i)-1, a.Types[from])
				from = i
			}
		}
	}
	w.advance()
	return nil
}

func checkForm(acks []Ack) error {
	for i, a := range acks {
		switch {
		case a.Last < a.First:
			return fmt.Errorf("%w: offsets %d to %d are no range", ErrInvalidAck, a.First, a.Last)
		case i > 0 && a.First < acks[i-1].Last:
			return fmt.Errorf("%w: offset %d follows offset %d; ranges must ascend and not overlap", ErrInvalidAck, a.First, acks[i-1].Last)
		case len(a.Types) == 0 || len(a.Types) > 1 && int64(len(a.Types)-1) != a.Last-a.First:
			return fmt.Errorf("%w: offsets %d to %d have %d types; send one, or one for each offset", ErrInvalidAck, a.First, a.Last, len(a.Types))
		}
		for _, t := range a.Types {
			if t < Gap || t > Renew {
				return fmt.Errorf("%w: there is no type %d", ErrInvalidAck, t)
			}
		}
	}
	return nil
}

func (w *Window) checkAck(rules *Rules, o Owner, a *Ack) error {
	switch {
	case a.First < w.start && o.Serial != 0:
		return notHeld(a.First)
	case a.Last < w.start:
		return nil
	case len(w.runs) == 0:
		return notHeld(a.Last)
	case a.Last >= w.End():
		return fmt.Errorf("%w: offset %d was never delivered", ErrInvalidAck, a.Last)
	}
	first := max(a.First, w.start)
	for i := w.find(first); i < len(w.runs) && w.runs[i].first <= a.Last; i++ {
		if r := &w.runs[i]; !r.locked() || r.owner != o {
			return notHeld(max(first, r.first))
		}
	}
	for i, t := range a.Types {
		if t == Renew && rules.NoRenew && (len(a.Types) == 1 || a.First+int64(i) >= first) {
			return fmt.Errorf("%w: the group does not allow renewing locks; see share.renew.acknowledge.enable", ErrRecordState)
		}
	}
	return nil
}

func notHeld(offset int64) error { return fmt.Errorf("%w: offset %d", ErrRecordState, offset) }

func (w *Window) apply(rules *Rules, first, last int64, ackType int8) {
	w.update(first, last, func(r *run) {
		switch ackType {
		case Gap:
			r.become(archived)
		case Accept:
			w.Tally.Accepted += r.size()
			r.become(acknowledged)
		case Release:
			w.Tally.Released += r.size()
			w.release(rules, r)
		case Reject:
			w.Tally.Rejected += r.size()
			w.fail(rules, r, CauseRejected)
		case Renew:
			r.deadline = rules.Now + rules.LockDuration
		}
	})
}

// release ends a delivery that has not succeeded.
func (w *Window) release(rules *Rules, r *run) {
	if r.count < rules.DeliveryLimit {
		r.become(available)
		return
	}
	w.Tally.Exhausted += r.size()
	w.fail(rules, r, CauseExhausted)
}

// fail ends all deliveries of a run.
func (w *Window) fail(rules *Rules, r *run, cause Cause) {
	w.LastGivenUp = r.last
	if !rules.DeadLetters {
		r.become(archived)
		return
	}
	r.become(archiving)
	r.cause = cause
}

// ReleaseMember releases the records of all owners with a member name, except pinned ones.
func (w *Window) ReleaseMember(rules *Rules, member string) {
	w.update(w.start, w.End()-1, func(r *run) {
		if r.locked() && r.owner.Member == member {
			w.Tally.Released += r.size()
			w.release(rules, r)
		}
	})
	w.advance()
}

// Locked reports whether a lock or a delay may still end.
func (w *Window) Locked() bool { return len(w.runs) > 0 && w.firstDeadline != math.MaxInt64 }

// Expire releases the records whose locks have expired, and ends the delays that are over. Call it before every
// other method that takes Rules.
func (w *Window) Expire(rules *Rules) {
	if rules.Now < w.firstDeadline {
		return
	}
	w.firstDeadline = math.MaxInt64
	w.update(w.start, w.End()-1, func(r *run) {
		switch {
		case !r.timed() || r.deadline > rules.Now:
		case r.state == delayed:
			r.state, r.deadline = available, 0
		default:
			w.Tally.Expired += r.size()
			w.release(rules, r)
		}
	})
	w.advance()
}

// Held is a record with its owner.
type Held struct {
	Owner  Owner
	Offset int64
	Kept   bool // if a transaction pins the record and aborts, the owner gets its lock back
}

// Pin hands all of these records to a transaction, or none. Their locks no longer expire, and only Unpin
// changes them. Errors: ErrRecordState.
func (w *Window) Pin(held []Held) error {
	for _, h := range held {
		if !w.holds(h) {
			return notHeld(h.Offset)
		}
	}
	for _, h := range held {
		w.update(h.Offset, h.Offset, func(r *run) { r.pinned, r.kept, r.deadline = true, h.Kept, 0 })
	}
	return nil
}

// Unpin accepts a pinned record if its transaction has committed, and otherwise releases it, unless its owner
// has asked for something else.
func (w *Window) Unpin(rules *Rules, offset int64, committed bool) {
	w.update(offset, offset, func(r *run) {
		switch due := r.deadline; {
		case !r.pinned: // the log start has passed it
		case committed:
			w.Tally.Accepted++
			r.become(acknowledged)
		case r.cause == CauseRejected:
			w.Tally.Rejected++
			w.fail(rules, r, CauseRejected)
		case r.spared:
			r.unacquire()
			r.delay(due)
		case r.kept:
			r.pinned, r.kept, r.deadline = false, false, rules.Now+rules.LockDuration
		default:
			w.Tally.Released++
			w.release(rules, r)
			r.delay(due)
		}
	})
	w.advance()
}
