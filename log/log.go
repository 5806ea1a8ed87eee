package log

import (
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/log/internal/appendlock"
	"github.com/oncelog/oncelog/log/internal/epochs"
	"github.com/oncelog/oncelog/log/internal/frontier"
	"github.com/oncelog/oncelog/log/internal/snapshots"
	"github.com/oncelog/oncelog/log/internal/throttle"
	"github.com/oncelog/oncelog/log/storage"
)

// Log is the log of one partition. All methods are safe for concurrent use.
type Log struct {
	// Set by Load.
	o          Options // FS shows the segments with the overlay pieces applied, until Recover has written them
	env        *segment.Environment
	opening    opening
	gaps       gapCheck
	tier       tiering
	shownEnded sync.Map // ids of producers whose transactions ShowEnded ended
	markers    farMarkers
	swaps      swaps
	jobs       jobs
	advance    advance
	idle       idleTimes
	alone      standalone // guarded by maintainMu

	config atomic.Pointer[Config]
	view   atomic.Pointer[view] // what readers see; replaced under appendMu

	life     lifecycle          // whether the log takes appends
	front    frontier.Frontiers // how far the log reaches, and who waits for that
	sleepers sync.Pool          // of *sleeper

	reservedEnd atomic.Int64 // end of the last batch that was appended with AppendOptions.Reserve

	maintainMu maintainLock // one seal, checkpoint, retention, truncation or close at a time
	// Guarded by maintainMu.
	recoveryPoint int64
	postponed     postponed
	indexed       map[int64]int64 // by base of the active segment: how many bytes of the log its index files cover
	snapshots     snapshots.Files
	heldSnapshot  heldSnapshot
	snapshotBytes int64 // AppendedBytes at the newest snapshot, about; negative if that is from before the opening
	unacked       unackedCuts
	removal       removal
	markOffered   int64   // high watermark of the last checkpoint, which the caller of the checkpoint records
	markRecorded  int64   // high watermark after a crash
	loader        *loader // nil after Recover

	hasWrongIndexes atomic.Bool // see scheduleIndexes

	searchMu sync.Mutex // held during one step of the search for retried batches; taken before appendMu

	resetMu sync.Mutex // held while Reset has no segment for readers; see awaitReset

	flushMu       flushLock
	pace          wait.Pace    // measures the disk
	unsyncedNames atomic.Int64 // changes of the directory, such as a new segment, that are not durable yet

	gate     throttle.Gate // makes appends pause while they outrun the disk
	appendMu appendlock.Lock
	// Guarded by appendMu.
	table     *producerstate.Table
	shown     []batch.Marker // of the transactions that ShowEnded ended
	refusals  producerstate.Refusals
	usedIDs   *producerstate.UsedIDs // of the store; nil if the log has none
	active    *segment.Segment
	head      [batch.HeaderSize]byte // stamped copy of a batch's header
	vecs      [2][]byte
	sealing   []sealing // rolled segments that are not sealed yet
	rollAfter int64     // ms: when the active segment was created
	noSpace   bool      // EventNoSpace was reported, and there has been no space since
	appends   int64     // number of appends; several batches of a replica in one call count once
	// snapshotting is set while snapshotNow runs: at most one snapshot of a table is made at a
	// time.
	snapshotting bool
	forgotten    int  // producers that have expired or were forgotten since a checkpoint last took a snapshot
	buffered     bool // the log is registered with Workers as having write buffer

	outbox outbox

	epochs       epochs.Cache
	unflushed    atomic.Int64               // approximate bytes published since the last flush began, of appends whose caller does not wait
	writer       atomic.Pointer[wal.Writer] // nil until the first append at the current durability level
	syncedOffset atomic.Int64               // offsets below are synced in their segment files
	recorded     atomic.Int64               // a recovery point that is known to be durable
	unsealed     atomic.Int32               // rolled segments that are not sealed yet
	copies       copySet
	metrics      counters
}

// sealing is a rolled segment that is not sealed yet, and the producer state at its end.
type sealing struct {
	segment  *segment.Segment
	end      int64 // base offset of the next segment
	snapshot *producerstate.Snapshot
}

// view is an immutable list of the segments, ascending.
type view struct{ segments []*segment.Segment }

// find returns the index of the segment for an offset: the last one that begins at or before
// it. It returns -1 if offset is before the first segment.
func (v *view) find(offset int64) int {
	i, found := slices.BinarySearchFunc(v.segments, offset, func(s *segment.Segment, o int64) int {
		switch {
		case s.Base < o:
			return -1
		case s.Base > o:
			return 1
		}
		return 0
	})
	if found {
		return i
	}
	return i - 1
}

// after returns the base offset of the segment after s, or -1 if there is none.
func (v *view) after(s *segment.Segment) int64 {
	if v != nil {
		if i := v.find(s.Base) + 1; i < len(v.segments) {
			return v.segments[i].Base
		}
	}
	return -1
}

// Partition returns the partition of this log.
func (l *Log) Partition() storage.TopicPartition { return l.o.Partition }

// TopicID returns the id of the topic in the journal and the write buffer; see Options.
//
// Deprecated: only a store needs this.
func (l *Log) TopicID() [16]byte { return l.o.TopicID }

// Config returns the current configuration.
func (l *Log) Config() Config { return *l.config.Load() }

// level returns the current durability of the topic.
func (l *Log) level() Durability { return l.config.Load().Durability }

// setConfig does the same as SetConfig, also for a log that belongs to a store.
func (l *Log) setConfig(c Config) {
	c = c.withDefaults()
	l.appendMu.LockAfterBriefIO()
	changed := c.Durability != l.level()
	if w := l.writer.Load(); w != nil && changed {
		w.Leave()
		l.writer.Store(nil)
	}
	l.config.Store(&c)
	l.table.SetProducersMax(c.ProducersMax)
	l.front.Follow(ruleFor(c.Durability, l.o.Replicated), changed)
	l.appendMu.Unlock()
}

// writable returns why the log takes no appends, or nil if it does.
func (l *Log) writable() error {
	if l.life.stages.Load() == stageOpened {
		return nil
	}
	return l.whyUnwritable()
}

// whyUnwritable is the part of writable that appends rarely need, and that is not inlined.
func (l *Log) whyUnwritable() error {
	switch {
	case l.life.ended():
		return ErrClosed
	case l.o.ReadOnly:
		return ErrReadOnly
	case !l.life.is(stageOpened):
		return errors.New("log: not recovered yet")
	}
	return l.life.latched()
}

// Failed returns the I/O error that disabled appends, or nil.
func (l *Log) Failed() error { return l.life.latched() }

// Producers returns the state of every producer that the log remembers, in no particular order. Appends wait
// meanwhile, so it is meant for tools.
func (l *Log) Producers() []storage.ProducerInfo {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Collect(l.table.All())
}

// Producer returns the state of the producer with this id. It returns false if the log does not know the id.
func (l *Log) Producer(id int64) (storage.ProducerInfo, bool) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table.Info(id)
}

// Ongoing returns the ongoing transactions, ordered by their first offsets. Appends wait meanwhile, which can
// take milliseconds if there are very many.
func (l *Log) Ongoing() []storage.OngoingTxn {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Collect(l.table.Ongoing())
}

// FirstOngoing returns the ongoing transaction with the lowest first offset, which limits the
// last stable offset, or false if there is none. Its cost does not depend on the number of
// transactions.
func (l *Log) FirstOngoing() (first storage.OngoingTxn, open bool) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	for t := range l.table.Ongoing() {
		return t, true
	}
	return first, false
}

// HasOngoing reports whether the producer has an ongoing transaction in this log with this epoch.
func (l *Log) HasOngoing(p batch.Producer) bool {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table.HasOngoing(p)
}

// Guard returns the value for AppendOptions.Guard, which a transaction's first batch in this log needs. Get the
// guard, have the coordinator confirm that the partition belongs to the transaction, and then append. Any
// transactional batch or marker of the producer invalidates the guard, so the append fails if the transaction
// has ended in between.
//
// needed is false if the transaction is already ongoing in this log. Set tv2 for a producer that uses version 2
// of Kafka's transaction protocol.
func (l *Log) Guard(p batch.Producer, baseSequence int32, tv2 bool) (g storage.Guard, needed bool, err error) {
	if err := l.writable(); err != nil {
		return 0, false, err
	}
	now := l.coarse()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if !l.table.HasRoomFor(p.ID) {
		l.rememberOverLimitLocked(p, baseSequence, now)
		return 0, false, producerstate.ErrTooManyProducers
	}
	g, needed = l.table.Verify(p, baseSequence, tv2, now)
	return g, needed, nil
}

// ExpireProducers removes the state of the producers that have been idle for longer than
// Config.ProducerExpiration, and returns their number. A log from Open does this in the background. It works in
// small steps, so that appends wait only briefly.
func (l *Log) ExpireProducers() int {
	idle := l.config.Load().ProducerExpiration
	total := l.removeProducers(idle, l.o.Clock.Ago(idle), expiring)
	if total > 0 {
		l.event(Event{Kind: EventProducersExpired, Count: total})
	}
	return total
}

// Segments iterates over the segments, oldest first.
func (l *Log) Segments() iter.Seq[SegmentInfo] {
	v := l.view.Load()
	return func(yield func(SegmentInfo) bool) {
		for i, s := range v.segments {
			info := SegmentInfo{Base: s.Base, Bytes: s.Size(), Sealed: i < len(v.segments)-1, Path: s.Path(segment.KindLog)}
			if !yield(info) {
				return
			}
		}
	}
}

// SegmentInfo describes one segment.
type SegmentInfo struct {
	// Base is the base offset, after which the segment's files are named.
	Base int64
	// Bytes is the size of the segment's batches.
	Bytes int64
	// Sealed is set if the segment takes no more appends.
	Sealed bool
	// Path is the path of the .log file.
	Path string
}
