package log

import (
	"sync"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/eventlog"
	"github.com/oncelog/oncelog/internal/storage"
)

// Event reports something that an operator or the program may want to know. The fields that do not apply to its
// kind are zero. A store passes it on as an oncelog.Event, which has more fields.
type Event struct {
	Kind      EventKind
	Partition TopicPartition
	File      string
	// From and To are the offsets that the event concerns, without To. They are equal if only the first offset
	// is known.
	From, To int64
	Bytes    int64
	Count    int
	// ValidAfter is set if complete batches follow the damage in a removed tail.
	ValidAfter bool
	// Unacknowledged is set if a removed tail has only appends that the crash interrupted, so that nothing
	// is lost. A store erases File together with removed records.
	Unacknowledged bool
	Err            error
}

// EventKind is the kind of an Event.
type EventKind uint8

// These are the kinds of events.
const (
	// EventRecovered reports that the log was recovered after an unclean stop.
	EventRecovered = EventKind(storage.EventRecovered)
	// EventTailCut reports that a torn tail was removed. File is its copy, or "" if there is none.
	EventTailCut = EventKind(storage.EventTailCut)
	// EventIndexRebuilt reports that an index could not be used, and was rebuilt.
	EventIndexRebuilt = EventKind(storage.EventIndexRebuilt)
	// EventSnapshotBad reports that a producer snapshot could not be used, and was ignored.
	EventSnapshotBad = EventKind(storage.EventSnapshotBad)
	// EventProducerStateLost reports that the state of earlier producers is unknown, because there is no
	// producer snapshot and the start of the log is missing.
	EventProducerStateLost = EventKind(storage.EventProducerStateLost)
	// EventLatched reports that an I/O error has disabled appends.
	EventLatched = EventKind(storage.EventLatched)
	// EventNoSpace reports that the disk is full. It occurs once for each shortage.
	EventNoSpace = EventKind(storage.EventNoSpace)
	// EventSegmentsDeleted reports that retention or DeleteRecords has removed segments.
	EventSegmentsDeleted = EventKind(storage.EventSegmentsDeleted)
	// EventProducersExpired reports that the state of Count idle producers was removed.
	EventProducersExpired = EventKind(storage.EventProducersExpired)
	// EventPointBeyondEnd reports that the recorded recovery point is beyond the log end.
	EventPointBeyondEnd = EventKind(storage.EventPointBeyondEnd)
	// EventTransactionCut reports that DeleteRecords has removed records of Count ongoing transactions, between
	// the offsets From and To.
	EventTransactionCut = EventKind(storage.EventTransactionCut)
)

func (k EventKind) String() string { return storage.EventKind(k).String() }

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
		eventlog.Write(l.o.Logger, storage.Event{Kind: storage.EventKind(e.Kind), Partition: e.Partition, File: e.File, From: e.From, To: e.To,
			Bytes: e.Bytes, Count: e.Count, ValidAfter: e.ValidAfter, Unacknowledged: e.Unacknowledged, Err: e.Err})
		if l.o.Events != nil {
			l.o.Events(e)
		}
	}
}
