package log

import (
	"sync"

	"github.com/oncelog/oncelog/internal/partition/eventlog"
	"github.com/oncelog/oncelog/log/storage"
)

// EventKind is the kind of an Event.
type EventKind uint8

// Kinds of events.
const (
	EventRecovered         = EventKind(storage.EventRecovered)         // a log was recovered after an unclean stop
	EventTailCut           = EventKind(storage.EventTailCut)           // a torn tail was removed; File is the file that keeps it, or "" if it was zeros before segments that were removed too
	EventIndexRebuilt      = EventKind(storage.EventIndexRebuilt)      // an index could not be used and was rebuilt
	EventSnapshotBad       = EventKind(storage.EventSnapshotBad)       // a producer snapshot was ignored
	EventProducerStateLost = EventKind(storage.EventProducerStateLost) // there is no snapshot, and the start of the log is missing
	EventLatched           = EventKind(storage.EventLatched)           // an I/O error disabled appends
	EventNoSpace           = EventKind(storage.EventNoSpace)           // the disk is full; once per shortage
	EventSegmentsDeleted   = EventKind(storage.EventSegmentsDeleted)   // retention or DeleteRecords removed segments
	EventProducersExpired  = EventKind(storage.EventProducersExpired)  // the state of idle producers was removed
	EventPointBeyondEnd    = EventKind(storage.EventPointBeyondEnd)    // the recovery point is after the log end
	EventTransactionCut    = EventKind(storage.EventTransactionCut)    // DeleteRecords removed the records [From, To) of Count ongoing transactions
)

func (k EventKind) String() string { return storage.EventKind(k).String() }

// Event reports something that can be of interest to an operator or the embedding
// program. A store passes it on as an oncelog.Event, which has more fields.
type Event struct {
	Kind      EventKind
	Partition storage.TopicPartition
	File      string
	From, To  int64 // offsets, if they apply; equal if only the start is known
	Bytes     int64
	Count     int
	// ValidAfter is set if complete batches follow the damage in a removed tail.
	ValidAfter bool
	// Unacknowledged is set if a removed tail has only appends that the crash interrupted, so that nothing
	// is lost. A store erases File together with removed records.
	Unacknowledged bool
	Err            error
}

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
	if l.maintainMu.TryLock() {
		l.maintainMu.Unlock()
	}
}

// maintainLock is a mutex that reports pending events after it is unlocked. Events are
// added to the outbox before checking whether the lock is held, and the outbox is emptied
// after unlocking, so that no event remains there.
type maintainLock struct {
	sync.Mutex
	unlocked func() // set before the first use
}

func (m *maintainLock) Unlock() {
	m.Mutex.Unlock()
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
