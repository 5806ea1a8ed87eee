package schedulesim

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog"
)

// request schedules or cancels a timer. The value of its record is its number.
type request struct {
	number int
	id     string
	at     int64 // in ms; 0: it cancels
	madeAt int64 // before it was sent, in ms

	// appendedBy is the highest time that the clock had shown when the request was known to be in the log; 0: unknown.
	appendedBy     int64
	isAcknowledged bool

	offset     int64
	isStored   bool
	hasOrder   bool
	deliveries int
	letters    int
}

func (r *request) wasAppendedBefore(at int64) bool { return r.appendedBy != 0 && r.appendedBy < at }

// read calls each for the committed records of a topic, with their requests.
func (l *life) read(topic string, each func(*request, *oncelog.Record)) {
	l.must(l.store.ReadTopic(context.Background(), topic, func(record *oncelog.Record) error {
		number, err := strconv.Atoi(string(record.Value))
		each(l.requests[number], record)
		return err
	}))
}

// check compares the store with the ledger. No timer is pending, and no other goroutine runs.
func (l *life) check() {
	var stored []*request
	l.read("later", func(r *request, record *oncelog.Record) {
		r.isStored = true
		r.offset = record.Offset
		stored = append(stored, r)
	})
	l.read("orders", func(r *request, _ *oncelog.Record) { r.hasOrder = true })
	l.read("later.failed", func(r *request, _ *oncelog.Record) { r.letters++ })
	l.checkDestination()
	l.checkLetters(stored)
	for _, r := range l.requests {
		switch {
		case r.isStored != r.hasOrder, r.isAcknowledged && !r.isStored, r.deliveries+r.letters > 0 && !r.isStored:
			l.failf("not atomic: %+v", *r)
		case r.deliveries+r.letters > 1:
			l.failf("delivered twice: %+v", *r)
		}
	}
	successors := map[string]*request{}
	for _, r := range slices.Backward(stored) {
		next := successors[r.id]
		if r.id != "" {
			successors[r.id] = r
		}
		switch {
		case r.at == 0 && r.deliveries > 0:
			l.failf("a cancellation was delivered: %+v", *r)
		case r.at == 0, r.letters > 0:
		case (next == nil || next.letters > 0) && r.deliveries == 0:
			l.failf("lost: %+v", *r)
		case next == nil:
			l.count("timers that had to fire")
		case next.wasAppendedBefore(r.at) && r.deliveries > 0:
			l.failf("fired although cancelled in time: %+v, by %+v", *r, *next)
		case next.wasAppendedBefore(r.at):
			l.count("cancelled or replaced in time")
		default:
			l.count("cancelled or replaced late")
		}
	}
	l.must(nil)
}

// checkLetters demands that a dead letter would have found the limit reached even if the timers had never been behind.
func (l *life) checkLetters(stored []*request) {
	var waiting []*request // if no timer had ever fired
	for _, r := range stored {
		if r.letters == 0 {
			waiting = slices.DeleteFunc(waiting, func(w *request) bool { return r.id != "" && w.id == r.id })
			waiting = append(waiting, r)
			continue
		}
		l.count("dead letters")
		pending := 0
		for _, w := range waiting {
			if w.at > r.madeAt {
				pending++
			}
		}
		if limit := l.timers.PendingMax; limit == 0 || pending < limit || r.at <= r.madeAt {
			l.failf("a needless dead letter, with %d timers pending and the limit %d: %+v", pending, limit, *r)
		}
	}
}

func (l *life) checkDestination() {
	var last [destinationWidth]*request
	var numbers [destinationWidth][]string
	l.read("due", func(r *request, record *oncelog.Record) {
		r.deliveries++
		numbers[record.Index] = append(numbers[record.Index], string(record.Value))
		if record.Timestamp < r.at {
			l.failf("early, at %d: %+v", record.Timestamp, *r)
		}
		if !r.wasAppendedBefore(r.at) || r.deliveries > 1 {
			return
		}
		if before := last[record.Index]; before != nil && cmp.Or(cmp.Compare(before.at, r.at), cmp.Compare(before.offset, r.offset)) > 0 {
			l.failf("out of order: %+v after %+v", *r, *before)
		}
		last[record.Index] = r
	})
	for partition, seen := range l.seen {
		if has := numbers[partition]; len(has) < len(seen) || !slices.Equal(has[:len(seen)], seen) {
			l.failf("partition %d has\n%q, but the consumer has seen\n%q", partition, has, seen)
		}
	}
}
