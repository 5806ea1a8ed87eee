package log

import (
	"sync"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/eventlog"
	"github.com/oncelog/oncelog/internal/storage"
)

// Event reports something that an operator or the program may want to know, and prints as a sentence. The fields that
// do not apply to its kind are zero. It is the same type as oncelog.Event, and only a store sets Group, Total, WaitsFor
// and Waited.
//
//	Kind           EventKind
//	Partition      TopicPartition
//	File           string
//	From, To       int64 // the offsets that it concerns, without To; equal if only the first is known
//	Bytes          int64
//	Count          int
//	ValidAfter     bool // complete batches follow the damage in a removed tail
//	Unacknowledged bool // a removed tail has only appends that the crash interrupted, so nothing is lost
//	Err            error
type Event = storage.Event

// EventKind is the kind of an Event.
type EventKind = storage.EventKind

// These are the kinds of events.
const (
	// EventRecovered reports that the log was recovered after an unclean stop.
	EventRecovered = storage.EventRecovered
	// EventTailCut reports that a torn tail was removed. File is its copy, or "" if there is none.
	EventTailCut = storage.EventTailCut
	// EventIndexRebuilt reports that an index could not be used, and was rebuilt.
	EventIndexRebuilt = storage.EventIndexRebuilt
	// EventSnapshotBad reports that a producer snapshot could not be used, and was ignored.
	EventSnapshotBad = storage.EventSnapshotBad
	// EventProducerStateLost reports that the state of earlier producers is unknown, because there is no
	// producer snapshot and the start of the log is missing.
	EventProducerStateLost = storage.EventProducerStateLost
	// EventLatched reports that an I/O error has disabled appends.
	EventLatched = storage.EventLatched
	// EventNoSpace reports that the disk is full. It occurs once each time the disk fills up.
	EventNoSpace = storage.EventNoSpace
	// EventSegmentsDeleted reports that retention or DeleteRecords has removed segments.
	EventSegmentsDeleted = storage.EventSegmentsDeleted
	// EventProducersExpired reports that the state of Count idle producers was removed.
	EventProducersExpired = storage.EventProducersExpired
	// EventPointBeyondEnd reports that the recorded recovery point is beyond the log end.
	EventPointBeyondEnd = storage.EventPointBeyondEnd
	// EventTransactionCut reports that DeleteRecords has removed records of Count ongoing transactions, between
	// the offsets From and To.
	EventTransactionCut = storage.EventTransactionCut
)

// outbox has the events until they can be reported.
type outbox struct {
	mu     sync.Mutex // leaf
	events []Event
}

// event reports an event to the embedding program and the logger. If maintainMu is held,
// its holder reports the event after unlocking it, because the called functions may need
// that lock. The caller may hold maintainMu, but no other lock.
func (l *Log) event(e Event) {
	e.Partition = l.o.Partition
	l.outbox.mu.Lock()
	l.outbox.events = append(l.outbox.events, e)
	l.outbox.mu.Unlock()
	if l.maintainMu.LockOrHandOver() {
		l.maintainMu.Unlock()
	}
}

// maintainLock is a mutex that reports pending events after it is unlocked. Events are
// added to the outbox before checking whether the lock is held, and the outbox is emptied
// after unlocking, so that no event remains there.
type maintainLock struct {
	wait.Handover
	unlocked func() // set before the first use
}

func (m *maintainLock) Unlock() {
	m.Handover.Unlock()
	m.unlocked()
}

// deliver reports the events in the outbox.
func (l *Log) deliver() {
	l.outbox.mu.Lock()
	events := l.outbox.events
	l.outbox.events = nil
	l.outbox.mu.Unlock()
	for _, e := range events {
		eventlog.Write(l.o.Logger, e)
		if l.o.Events != nil {
			l.o.Events(e)
		}
	}
}
