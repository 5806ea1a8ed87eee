package delivery

import (
	"math"
	"sort"

	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// This file has the rules that only the library's queues use. Kafka has none of them.

// crashesTolerated is how many crashes in a row a record may meet before it is a suspect. A single crash
// is more likely a kill or a power loss than the fault of a job.
const crashesTolerated = 1

// sharedLastDeliveries is how many last deliveries of a suspect may end in a crash without showing its guilt, because
// other records ran next to it.
const sharedLastDeliveries = 3

// NextForQueue is Next for a queue, for which finished records take no room.
func (w *Window) NextForQueue(rules *Rules) (offset int64, ok bool) {
	offset = w.next()
	return offset, offset < w.End() || !w.Full(rules)
}

// NextPastSuspects is NextForQueue for the records that are no suspects.
func (w *Window) NextPastSuspects(rules *Rules) (offset int64, ok bool) {
	for i := w.find(w.firstAvailable); i < len(w.runs); i++ {
		if r := &w.runs[i]; r.state == available && !r.suspect(rules) {
			return r.first, true
		}
	}
	return w.End(), !w.Full(rules)
}

// Full reports whether so many records are unfinished that a queue takes no new ones.
func (w *Window) Full(rules *Rules) bool { return w.End()-w.start-w.sums.done >= rules.UnfinishedMax }

// Running returns the number of records that the workers of queues have, and how many of them are marked as alone.
func (w *Window) Running() (all, alone int64) { return w.sums.running, w.sums.alone }

// Pending has the numbers of offsets in a window that wait for a worker.
type Pending struct {
	Delayed, Available int64
	Suspects           int64 // among the available ones
}

// Pending counts the offsets that wait for a worker.
func (w *Window) Pending(rules *Rules) (n Pending) {
	for i := range w.runs {
		switch r := &w.runs[i]; r.state {
		case delayed:
			n.Delayed += r.size()
		case available:
			n.Available += r.size()
			if r.suspect(rules) {
				n.Suspects += r.size()
			}
		}
	}
	return n
}

// Suspect is an available record that may have caused a crash, and should run alone.
type Suspect struct {
	Offset int64
	Last   bool // its next delivery reaches the limit
	Final  bool // it has crashed in so many last deliveries that the next crash counts even next to other records
}

// suspect reports whether an available run should run alone.
func (r *run) suspect(rules *Rules) bool {
	return r.crashes > crashesTolerated || (r.crashes > 0 && r.count >= rules.DeliveryLimit-1)
}

// Suspect returns the first suspect.
func (w *Window) Suspect(rules *Rules) (s Suspect, found bool) {
	for i, left := w.find(w.firstAvailable), w.sums.crashed; left > 0; i++ {
		r := &w.runs[i]
		if r.state != available || r.crashes == 0 {
			continue
		}
		if r.suspect(rules) {
			lastDeliveries := int(r.count) - int(rules.DeliveryLimit) + 1
			final := min(lastDeliveries, int(r.crashes)) >= sharedLastDeliveries
			return Suspect{Offset: r.first, Last: lastDeliveries >= 0, Final: final}, true
		}
		left -= r.size()
	}
	return s, false
}

// EndAlone records that other records run next to those that began alone, so that a crash gives none of them up.
func (w *Window) EndAlone() {
	if w.sums.alone == 0 {
		return
	}
	w.update(w.start, w.End()-1, func(r *run) {
		if r.running && r.alone {
			r.alone, r.changed = false, true
		}
	})
}

// GiveUpCrashed gives up the records whose last delivery ran alone and ended in a crash. A record that ran
// next to others is never given up for a crash, and may so exceed the delivery limit.
func (w *Window) GiveUpCrashed(rules *Rules) {
	if !w.crashedAlone {
		return
	}
	w.crashedAlone = false
	w.update(w.start, w.End()-1, func(r *run) {
		if r.state == available && r.alone {
			w.release(rules, r)
		}
	})
	w.advance()
}

// AcquireOne locks the record at an offset that NextForQueue or Suspect has returned. spans are as in Request,
// and end at that offset or later. If they have no record there, it archives the offsets up to the next span and
// returns false. The caller sets alone if it runs no other record until this one has ended.
func (w *Window) AcquireOne(rules *Rules, o Owner, offset int64, spans []Span, alone bool) (a Acquired, ok bool) {
	switch s := spans[sort.Search(len(spans), func(i int) bool { return spans[i].Last >= offset })]; {
	case s.First > offset:
		w.Skip(offset, s.First-1)
	case s.Removed:
		w.Miss(offset, s.Last)
	case s.Skip:
		w.Skip(offset, s.Last)
	default:
		w.extend(offset+1, status{})
		w.update(offset, offset, func(r *run) {
			w.lock(rules, o, r)
			r.running, r.alone, r.changed = true, alone, true
			if r.unit.size == 0 {
				r.unit = unit{offset, 1}
			}
			a, ok = Acquired{offset, offset, r.count}, true
		})
	}
	return a, ok
}

// holds reports whether an owner has the lock of a record.
func (w *Window) holds(h Held) bool {
	if h.Offset < w.start || h.Offset >= w.End() {
		return false
	}
	r := &w.runs[w.find(h.Offset)]
	return r.locked() && r.owner == h.Owner
}

// Delivery returns the delivery count of a record that an owner holds, also in a transaction, and otherwise 0.
func (w *Window) Delivery(h Held) int16 {
	if h.Offset < w.start || h.Offset >= w.End() {
		return 0
	}
	if r := &w.runs[w.find(h.Offset)]; r.state == acquired && r.owner == h.Owner {
		return r.count
	}
	return 0
}

// ReleaseAfter releases a record, which becomes available at the time due. Errors: ErrRecordState.
func (w *Window) ReleaseAfter(rules *Rules, h Held, due int64) error {
	if !w.holds(h) {
		return notHeld(h.Offset)
	}
	w.Tally.Released++
	w.update(h.Offset, h.Offset, func(r *run) {
		w.release(rules, r)
		r.delay(due)
	})
	w.advance()
	return nil
}

// delay holds an available run back until the time due, unless that is 0.
func (r *run) delay(due int64) {
	if r.state == available && due != 0 {
		r.state, r.deadline, r.changed = delayed, due, true
	}
}

// AfterAbort answers for a kept record that is still pinned. If its transaction aborts, it is rejected, or released
// until the time due. It does nothing to other records.
func (w *Window) AfterAbort(h Held, due int64, reject bool) {
	w.update(h.Offset, h.Offset, func(r *run) {
		if r.kept && r.owner == h.Owner {
			if r.kept, r.deadline = false, due; reject {
				r.cause = CauseRejected
			}
		}
	})
}

// LockUntil moves the end of a lock, if the owner still has it.
func (w *Window) LockUntil(h Held, deadline int64) {
	if w.holds(h) {
		w.update(h.Offset, h.Offset, func(r *run) { r.deadline = deadline })
	}
}

// GiveBack ends the delivery of a record without counting it. If the record is pinned, that happens when its
// transaction aborts. Errors: ErrRecordState.
func (w *Window) GiveBack(h Held) error { return w.Postpone(h, 0) }

// Postpone is GiveBack, but the record becomes available only at the time due.
func (w *Window) Postpone(h Held, due int64) error {
	err := notHeld(h.Offset)
	w.update(h.Offset, h.Offset, func(r *run) {
		if r.state == acquired && r.owner == h.Owner {
			if r.giveBack(); r.pinned {
				r.deadline = due
			}
			r.delay(due)
			err = nil
		}
	})
	return err
}

// GiveBackMember is GiveBack for the records of all owners with a member name.
func (w *Window) GiveBackMember(member string) {
	w.update(w.start, w.End()-1, func(r *run) {
		if r.state == acquired && r.owner.Member == member {
			r.giveBack()
		}
	})
}

func (r *run) giveBack() {
	if r.pinned {
		r.spared, r.running, r.alone, r.changed = true, false, false, true
	} else {
		r.unacquire()
	}
}

// CrashMember does to the locked records of a member what a crash does. Pinned ones are left to the next start.
func (w *Window) CrashMember(member string) {
	w.update(w.start, w.End()-1, func(r *run) {
		if r.locked() && r.owner.Member == member {
			r.crash()
		}
	})
}

// crash ends a delivery that is already part of the count.
func (r *run) crash() {
	crashes, alone := min(r.crashes+1, staterecord.CrashesMax), r.alone
	r.become(available)
	r.crashes, r.alone = crashes, alone
}

// nextCount returns the delivery count after one more delivery.
func (r *run) nextCount() int16 { return min(r.count, math.MaxInt16-1) + 1 }
