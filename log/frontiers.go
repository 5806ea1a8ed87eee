package log

import (
	"math"

	"github.com/oncelog/oncelog/internal/plant"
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
	Durable       int64 // everything below is on the device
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

// Frontiers returns the current frontiers. It loads the last stable offset before the
// high watermark, and that before the log end, so that their order is right even if they
// move meanwhile.
func (l *Log) Frontiers() Frontiers {
	var f Frontiers
	f.LogStart = l.logStart.Load()
	f.LastStable = l.lastStable.Load()
	f.Durable = l.durable.Load()
	f.HighWatermark = l.highWatermark.Load()
	f.LogEnd = l.logEnd.Load()
	return f
}

// undecidedNone means that no transaction is ongoing.
const undecidedNone = math.MaxInt64

// completed has the transactions whose marker is not yet below the high watermark, as far
// as they can limit the last stable offset. A transaction never does if another one began
// at or before it and completed later. So both first and marker increase in the list.
type completed struct {
	queue []completedTxn
	head  int
}

type completedTxn struct{ first, marker int64 }

func (c *completed) push(first, marker int64) {
	for len(c.queue) > c.head && c.queue[len(c.queue)-1].first >= first {
		c.queue = c.queue[:len(c.queue)-1]
	}
	if c.head > 0 && len(c.queue) == cap(c.queue) {
		c.queue = c.queue[:copy(c.queue, c.queue[c.head:])]
		c.head = 0
	}
	c.queue = append(c.queue, completedTxn{first, marker})
}

// dropStable removes the transactions whose marker is below the high watermark.
func (c *completed) dropStable(highWatermark int64) {
	for c.head < len(c.queue) && c.queue[c.head].marker < highWatermark {
		c.head++
	}
	if c.head == len(c.queue) {
		c.queue, c.head = c.queue[:0], 0
	}
}

func (c *completed) min() int64 {
	if c.head == len(c.queue) {
		return undecidedNone
	}
	return c.queue[c.head].first
}

// publishLocked moves the log end after the bytes below it are visible in their segment.
// done is the transaction that they end, or nil. The caller must hold appendMu.
func (l *Log) publishLocked(end int64, done *producerstate.CompletedTxn) {
	undecided, open := l.table.FirstUndecided()
	if !open {
		undecided = undecidedNone
	}
	l.frontierMu.Lock()
	durable, highWatermark, lastStable := l.durable.Load(), l.highWatermark.Load(), l.lastStable.Load()
	l.undecided = undecided
	if done != nil {
		l.completed.push(done.First, done.Last)
	}
	l.logEnd.Store(end)
	// Records are queued in the journal before they are published. Their flush may
	// already have ended, so update the durable frontier here.
	if safe := min(l.journaled.next, end); safe > durable && l.journal() != nil {
		l.durableLocked(safe)
	}
	if !l.o.Replicated && (l.level() == DurabilityOS || plant.Enabled && plant.Is(plant.WatermarkEarly)) {
		l.raiseLocked(end)
	} else {
		l.deriveLocked()
	}
	moved := highWatermark != l.highWatermark.Load() || lastStable != l.lastStable.Load() || durable != l.durable.Load()
	l.frontierMu.Unlock()
	// At level fsync usually only the log end moves, while many appends wait for their flush.
	if moved || l.endAwaited.Load() {
		l.wake()
	}
}

// raiseLocked raises the high watermark. The caller must hold frontierMu.
func (l *Log) raiseLocked(highWatermark int64) {
	highWatermark = min(highWatermark, l.logEnd.Load())
	if l.cutting {
		highWatermark = min(highWatermark, l.cutAt)
	}
	if highWatermark > l.highWatermark.Load() {
		l.highWatermark.Store(highWatermark)
	}
	l.deriveLocked()
}

// deriveLocked computes the last stable offset. The caller must hold frontierMu. A
// transaction that began below the log start limits it to the log start, because the rest
// of its records follow there.
func (l *Log) deriveLocked() {
	highWatermark := l.highWatermark.Load()
	l.completed.dropStable(highWatermark)
	unstable := max(min(l.undecided, l.completed.min()), l.logStart.Load())
	l.lastStable.Store(min(highWatermark, unstable))
}

// flushed moves the durable frontier. If the level requires it, it moves the high
// watermark first, so that records are readable when they are reported as durable.
func (l *Log) flushed(end int64) {
	l.frontierMu.Lock()
	// Records that are not published yet become durable when they are published. Records
	// that a truncation is removing do not count.
	l.durableLocked(min(end, l.logEnd.Load()))
	l.frontierMu.Unlock()
	l.wake()
}

// durableLocked does the same as flushed with frontierMu held.
func (l *Log) durableLocked(end int64) {
	if !l.o.Replicated && l.level() == DurabilityFsync {
		l.raiseLocked(end)
	}
	if end > l.durable.Load() {
		l.durable.Store(end)
	}
}

// AdvanceHighWatermark raises the high watermark of a replicated log to offset, but not
// above the log end or the offset of a truncation in progress. It never lowers it. A store
// moves the high watermark of its logs itself, and for them the call does nothing.
func (l *Log) AdvanceHighWatermark(offset int64) {
	if !l.o.Replicated && storeOnly(l) != nil {
		return
	}
	l.frontierMu.Lock()
	l.raiseLocked(offset)
	l.frontierMu.Unlock()
	l.wake()
}

// level returns the current durability of the topic.
func (l *Log) level() Durability { return l.config.Load().Durability }
