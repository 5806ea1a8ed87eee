package log

import (
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log/internal/epochs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// readSide is the part of a log that readers use. It has neither the locks nor the state of the writer, so a method
// of this type cannot make a reader wait for an append, a flush or a checkpoint.
type readSide struct {
	// Set by Load.
	o       Options // FS shows the segments with the overlay pieces applied, until Recover has written them
	opening opening
	gaps    gapCheck
	jobs    jobs

	config  atomic.Pointer[Config]
	view    atomic.Pointer[view]    // what readers see; replaced under appendMu
	summary atomic.Pointer[summary] // nil until a search needs it

	life     lifecycle          // whether the log takes appends
	front    frontier.Frontiers // how far the log reaches, and who waits for that
	epochs   epochs.Cache
	recorded atomic.Int64 // a recovery point that is known to be durable

	isTiered     atomic.Bool // The store may have the offsets before the first segment in its bucket.
	wasCompacted atomic.Bool // A swap since Load may have left offsets without a batch.
	owesRewrite  atomic.Bool // postponed.ranges is not empty.

	shownEnded      sync.Map // ids of producers whose transactions ShowEnded ended
	markers         farMarkers
	peeks           segment.Peeks
	hasWrongIndexes atomic.Bool // see scheduleIndexes
	resetMu         sync.Mutex  // held while Reset has no segment for readers; see awaitReset
	metrics         counters
}

// Partition returns the partition of this log.
func (l *readSide) Partition() TopicPartition { return l.o.Partition }

// Config returns the current configuration.
func (l *readSide) Config() Config { return *l.config.Load() }

// Segments iterates over the segments, oldest first.
func (l *readSide) Segments() iter.Seq[SegmentInfo] {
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

// Postponed reports whether the next checkpoint has to rewrite something that recovery left.
func (in inside) Postponed() bool { return in.Of.owesRewrite.Load() }

// awaitReset blocks while Reset is between removing the old segments and creating the new one.
func (l *readSide) awaitReset() {
	l.resetMu.Lock()
	defer l.resetMu.Unlock()
}

// scheduleIndexes has the indexes that a reader has found wrong written soon. An idle log may have no checkpoint.
func (l *readSide) scheduleIndexes() {
	l.hasWrongIndexes.Store(true)
	if !l.o.ReadOnly {
		l.jobs.seal.Schedule()
	}
}

// view is an immutable list of the segments.
//
// Invariant: their base offsets ascend.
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
