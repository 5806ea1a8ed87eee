package log

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/ordered"
	"github.com/oncelog/oncelog/internal/producerstate"
)

// Frontier identifies one of the Frontiers.
type Frontier uint8

const (
	FrontierLogStart Frontier = iota
	FrontierLastStable
	FrontierHighWatermark
	FrontierLogEnd
	FrontierDurable
)

// Frontiers are the offsets that bound a log. All but LogStart are exclusive.
type Frontiers struct {
	LogStart      int64 // first offset that may be read
	LastStable    int64 // read_committed stops here
	HighWatermark int64 // every reader stops here
	LogEnd        int64 // offset of the next append
	Durable       int64 // everything below is on the disk
}

// Of returns one of the frontiers.
func (f Frontiers) Of(which Frontier) int64 {
	switch which {
	case FrontierLogStart:
		return f.LogStart
	case FrontierLastStable:
		return f.LastStable
	case FrontierHighWatermark:
		return f.HighWatermark
	case FrontierLogEnd:
		return f.LogEnd
	default:
		return f.Durable
	}
}

// Frontiers returns the current frontiers. Their order is right even if they move meanwhile.
func (l *Log) Frontiers() Frontiers { return l.front.now() }

// AdvanceHighWatermark raises the high watermark of a replicated log to offset, but not
// above the log end or the offset of a truncation in progress. It never lowers it. A store
// moves the high watermark of its logs itself, and for them the call does nothing.
func (l *Log) AdvanceHighWatermark(offset int64) {
	if !l.o.Replicated && l.storeOnly() != nil {
		return
	}
	l.front.advance(offset)
}

// frontiers owns how far a log reaches, and who waits for that: the offsets of Frontiers, the
// waiters (waiters.go), and the eras between truncations (era.go). It knows no files. The log
// reports what was published, flushed and truncated, and frontiers decides what readers see.
//
// The log loads the offsets directly. Only methods of frontiers store them, or take its locks.
type frontiers struct {
	// Written with mu held. Waiters are woken after it is unlocked, so release order is enough.
	logStart, lastStable, highWatermark, logEnd, durable atomic.Int64

	mu sync.Mutex // leaf
	// Guarded by mu.
	rule      watermarkRule
	ordered   bool  // appends go through the journal
	journaled reach // everything below is in the journal
	undecided int64 // first offset of the earliest ongoing transaction
	completed completed
	cutting   bool  // a truncation is beginning,
	cutAt     int64 // at an offset that the high watermark and the durable frontier must not pass
	heldBack  int64 // end of what was flushed meanwhile

	waitMu       sync.Mutex // only wakeQueue.mu is locked under it
	waiting      []*waiter  // guarded by waitMu
	waitingCount atomic.Int32
	endAwaited   atomic.Bool // there is or was a waiter for FrontierLogEnd
	waiters      sync.Pool   // of *waiter

	firstEra era
	lastEra  atomic.Pointer[era] // nil if there was no truncation yet
}

// watermarkRule is what the high watermark follows.
type watermarkRule uint8

const (
	followsDurable watermarkRule = iota // DurabilityFsync
	followsEnd                          // DurabilityOS
	followsCaller                       // a replicated log, at any level
)

// ruleFor returns the rule of a log.
func ruleFor(level Durability, replicated bool) watermarkRule {
	switch {
	case replicated:
		return followsCaller
	case level == DurabilityOS:
		return followsEnd
	}
	return followsDurable
}

// now returns the frontiers. It loads the last stable offset before the high watermark, and
// that before the log end, so that their order is right even if they move meanwhile.
func (f *frontiers) now() Frontiers {
	var now Frontiers
	now.LogStart = f.logStart.Load()
	now.LastStable = f.lastStable.Load()
	now.Durable = f.durable.Load()
	now.HighWatermark = f.highWatermark.Load()
	now.LogEnd = f.logEnd.Load()
	return now
}

// atOneInstant calls read while none of the frontiers moves. No other code locks two of them.
func atOneInstant(all []*frontiers, read func()) {
	for _, f := range all {
		f.mu.Lock()
	}
	read()
	for _, f := range all {
		f.mu.Unlock()
	}
}

// foundUnstable adds a transaction of a log that is being loaded, whose marker is not below the
// high watermark.
func (f *frontiers) foundUnstable(t producerstate.CompletedTxn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.completed.push(t.First, t.Last)
}

// start sets the frontiers of a loaded log, which is durable up to its end.
func (f *frontiers) start(rule watermarkRule, highWatermark, end, undecided int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rule, f.undecided, f.waiters.New = rule, undecided, newWaiter
	f.logEnd.Store(end)
	f.durable.Store(end)
	f.highWatermark.Store(highWatermark)
	f.deriveLocked()
}

// follow changes the rule. leftJournal is set if appends take another path from now on.
func (f *frontiers) follow(rule watermarkRule, leftJournal bool) {
	f.mu.Lock()
	f.rule, f.ordered = rule, f.ordered && !leftJournal
	if rule == followsEnd {
		f.raiseLocked(f.logEnd.Load())
	}
	f.mu.Unlock()
	f.wake()
}

// publish moves the log end after the bytes below it are visible in their segment. done is the
// transaction that they end, or nil. The caller must hold the append lock of the log.
func (f *frontiers) publish(end, undecided int64, done *producerstate.CompletedTxn) {
	f.mu.Lock()
	f.undecided = undecided
	if done != nil {
		f.completed.push(done.First, done.Last)
	}
	ordered.Int64(&f.logEnd, end)
	moved := true
	if f.rule == followsEnd && !f.ordered {
		f.raiseLocked(end)
	} else {
		moved = f.catchUpLocked(end)
	}
	f.mu.Unlock() // it also keeps the stores before the look at the waiters
	// At level fsync usually only the log end moves, while many appends wait for their flush.
	if moved || f.endAwaited.Load() {
		f.wake()
	}
}

// catchUpLocked moves the other frontiers after the log end, and reports whether any has moved.
func (f *frontiers) catchUpLocked(end int64) bool {
	durable, highWatermark, lastStable := f.durable.Load(), f.highWatermark.Load(), f.lastStable.Load()
	// Records are queued in the journal before they are published. Their flush may
	// already have ended, so update the durable frontier here.
	if safe := min(f.journaled.next, end); safe > durable && f.ordered {
		f.durableLocked(safe)
	}
	if f.rule == followsEnd {
		f.raiseLocked(end)
	} else {
		f.deriveLocked()
	}
	return highWatermark != f.highWatermark.Load() || lastStable != f.lastStable.Load() || durable != f.durable.Load()
}

// advance raises the high watermark for a caller that moves it.
func (f *frontiers) advance(highWatermark int64) {
	f.mu.Lock()
	f.raiseLocked(highWatermark)
	f.mu.Unlock()
	f.wake()
}

// raiseLocked raises the high watermark.
func (f *frontiers) raiseLocked(highWatermark int64) {
	highWatermark = min(highWatermark, f.logEnd.Load())
	if f.cutting {
		highWatermark = min(highWatermark, f.cutAt)
	}
	if highWatermark > f.highWatermark.Load() {
		ordered.Int64(&f.highWatermark, highWatermark)
	}
	f.deriveLocked()
}

// deriveLocked computes the last stable offset. A transaction that began below the log start
// limits it to the log start, because the rest of its records follow there.
func (f *frontiers) deriveLocked() {
	highWatermark := f.highWatermark.Load()
	f.completed.dropStable(highWatermark)
	unstable := max(min(f.undecided, f.completed.min()), f.logStart.Load())
	ordered.Int64(&f.lastStable, min(highWatermark, unstable))
}

// flushed moves the durable frontier. If the rule requires it, it moves the high
// watermark first, so that records are readable when they are reported as durable.
func (f *frontiers) flushed(end int64) {
	f.mu.Lock()
	// Records that are not published yet become durable when they are published. Records
	// that a truncation is removing do not count.
	f.durableLocked(min(end, f.logEnd.Load()))
	f.mu.Unlock()
	f.wake()
}

func (f *frontiers) durableLocked(end int64) {
	if f.cutting { // the durable frontier acknowledges appends, and those from cutAt on may be removed
		f.heldBack, end = max(f.heldBack, end), min(end, f.cutAt)
	}
	if f.rule == followsDurable {
		f.raiseLocked(end)
	}
	if end > f.durable.Load() {
		f.durable.Store(end)
	}
}

// enterJournal records that appends from a place on go through the journal: after the log has
// joined it, and after a truncation.
func (f *frontiers) enterJournal(at reach) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ordered, f.journaled = true, at
}

// journalFlushed is flushed for a flush of the journal. It returns how far the journal held the
// log before. The caller wakes the waiters.
func (f *frontiers) journalFlushed(to reach) (before reach) {
	f.mu.Lock()
	before, f.journaled = f.journaled, to
	f.durableLocked(min(to.next, f.logEnd.Load()))
	f.mu.Unlock()
	return before
}

// journalEnd returns how far the journal holds the log.
func (f *frontiers) journalEnd() reach {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.journaled
}

// setStart moves the log start, and the last stable offset if that is below. The caller wakes the
// waiters.
func (f *frontiers) setStart(start int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.logStart.Store(start)
	f.deriveLocked()
}

// setUndecided is for producer state that has changed without an append. It also forgets the
// transactions whose marker was truncated.
func (f *frontiers) setUndecided(undecided int64) {
	f.mu.Lock()
	f.undecided = undecided
	f.completed.truncate(f.logEnd.Load())
	f.deriveLocked()
	f.mu.Unlock()
	f.wake()
}

// hold stops the high watermark and the durable frontier at the offset of a truncation while that
// begins, so that the records to be removed are neither read nor acknowledged. Afterwards the log
// end does that. It returns ErrBelowHighWatermark if the high watermark is above the offset already.
func (f *frontiers) hold(offset int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if seen := f.highWatermark.Load(); offset < seen {
		return fmt.Errorf("%w: truncation to %d, readers have seen up to %d", ErrBelowHighWatermark, offset, seen)
	}
	f.cutting, f.cutAt, f.heldBack = true, offset, 0
	return nil
}

// release ends hold. If the truncation was refused, the flushes since then take effect now.
func (f *frontiers) release() {
	f.mu.Lock()
	f.cutting = false
	f.durableLocked(min(f.heldBack, f.logEnd.Load()))
	f.mu.Unlock()
	f.wake()
}

// truncate lowers the log end, and ends the era. The caller must hold the append lock of the log.
func (f *frontiers) truncate(offset int64) {
	f.mu.Lock()
	f.logEnd.Store(offset)
	f.durable.Store(min(f.durable.Load(), offset))
	f.mu.Unlock()
	f.endEra(offset)
	f.wakeAll()
}
