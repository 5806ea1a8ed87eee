package log

import (
	"fmt"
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
	ahead      ahead // guarded by appendMu
	forecast   forecast
	idle       idleTimes
	lag        lag
	alone      standalone // guarded by maintainMu

	config atomic.Pointer[Config]
	view   atomic.Pointer[view] // what readers see; replaced under appendMu

	summary atomic.Pointer[summary] // nil until a search needs it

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

// Partition returns the partition of this log.
func (l *Log) Partition() storage.TopicPartition { return l.o.Partition }

// TopicID returns the id of the topic in the journal and the write buffer; see Options.
//
// Deprecated: only a store needs this.
func (l *Log) TopicID() [16]byte { return l.o.TopicID }

// Config returns the current configuration.
func (l *Log) Config() Config { return *l.config.Load() }

// SetConfig changes the configuration for all later operations. After a change to DurabilityFsync, earlier
// appends may be visible without being on the disk until the next flush. After a change to DurabilityOS,
// readers at once see the records that were waiting for a flush.
//
// If Open or Load would refuse c, the log keeps its configuration, and reports an event with ErrInvalidOptions.
// For a log of a store SetConfig does nothing, so use Store.AlterTopic instead.
func (l *Log) SetConfig(c Config) {
	if l.o.Owned {
		return
	}
	validate := c.validate
	if l.o.isFromOpen {
		validate = c.validateStrictly
	}
	if err := validate(); err != nil {
		l.reportMaintenance("configuration", fmt.Errorf("%w: %w", ErrInvalidOptions, err))
		return
	}
	l.o.checkUnits(c)
	l.setConfig(c)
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

// sealing is a rolled segment that is not sealed yet, and the producer state at its end.
type sealing struct {
	segment  *segment.Segment
	end      int64 // base offset of the next segment
	appended int64 // AppendedBytes at the roll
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
