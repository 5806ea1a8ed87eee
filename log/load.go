package log

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// smallFileMax limits the size of checkpoints and other small files that are read whole.
// snapshotMax is the limit for producer snapshots (some 20 million producers).
const (
	smallFileMax = 64 << 20
	snapshotMax  = 1 << 30
)

// loadPlan is what Load found out, for Recover to act on.
type loadPlan struct {
	listing *segment.Listing
	kept    []segment.SegmentFiles // segments of the recovered log
	first   int                    // index in kept of the first segment that was scanned
	walked  []walkedSegment        // the scanned segments, in order; the last is the active one
	cuts    []cut
	damage  []damage // below the recovery point, in order; with Options.ReadAround
	// epochsLost is set if the file of leader epochs is missing or damaged.
	epochsLost  bool
	epochsEmpty bool                    // the file exists, without entries
	epochsFiled []checkpoint.EpochEntry // the entries of the file
	emptied     bool                    // the log ends before its start: everything in it was deleted
	bad         []int64                 // unusable producer snapshots, which Recover removes
	events      []Event

	idle       bool // see checkIdle
	timesEnded bool // the log is idle, and its time index has the entry that closing adds
}

// walkedSegment is a segment whose batches were scanned.
type walkedSegment struct {
	files    segment.SegmentFiles
	size     int64 // up to the end of the last whole batch
	next     int64 // offset after the last batch
	from     int64 // offset at which the scan began
	txnFrom  int64 // the transaction index must be rebuilt from here on
	indexer  *segment.Indexer
	txns     *index.Txn
	segment  *segment.Segment
	checkPos int64 // position at which the scan began
}

// cut is a part of the log that Recover removes.
type cut struct {
	files      segment.SegmentFiles
	pos        int64 // removed from this byte on
	offset     int64
	zeros      bool // allocated space that was never written: nothing is lost, and nothing has to be saved
	whole      bool // the whole segment is removed
	cause      error
	validAfter bool
}

// Load opens a log for reading and decides what recovery has to do. It changes nothing on disk.
// With Options.ReadOnly the log can be read at once, as it would be after recovery. Otherwise
// call Recover next.
//
// Errors: a *CorruptionError for damage below the recovery point, batch.ErrLegacyMagic for logs
// in a format older than record batches, errors of the file system.
func Load(o Options) (*Log, error) {
	l := &Log{o: o.withDefaults(), undecided: undecidedNone, refusals: o.Refusals}
	l.config.Store(&l.o.Config)
	l.waiters.New = newWaiter
	l.indexed = map[int64]int64{}
	l.maintainMu.unlocked = l.deliver
	l.env = &segment.Environment{FS: l.o.FS, Dir: l.o.Dir, Files: l.o.Files, IndexIntervalBytes: l.o.Config.IndexIntervalBytes,
		SyncLog: l.syncIdle, Txns: l.rebuildTxns, Rebuilt: l.indexRebuilt, Buffered: l.o.Backing != nil, Topic: l.o.TopicID, Partition: l.o.Partition.Index}
	if err := l.layPieces(); err != nil {
		return nil, fmt.Errorf("load %s: %w", l.o.Partition, err)
	}
	listing, err := segment.List(l.o.FS, l.o.Dir)
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", l.o.Partition, err)
	}
	p := &loadPlan{listing: listing}
	l.plan = p
	if err := l.load(p); err != nil {
		return nil, fmt.Errorf("load %s: %w", l.o.Partition, joinClose(err, l.view.Load()))
	}
	if l.o.ReadOnly {
		l.emitPlanned(p)
		for _, d := range p.damage {
			l.damage = append(l.damage, d.CorruptionError)
		}
		l.plan = nil
	}
	return l, nil
}

func (l *Log) emitPlanned(p *loadPlan) {
	for _, e := range p.events {
		l.event(e)
	}
}

func (l *Log) indexRebuilt(file string, cause error) {
	l.metrics.indexFallbacks.Add(1)
	l.event(Event{Kind: EventIndexRebuilt, File: file, Err: cause})
}

func (l *Log) load(p *loadPlan) error {
	if err := l.loadEpochs(p); err != nil {
		return err
	}
	end, err := l.loadExtents(p)
	if err != nil {
		return err
	}
	start := l.o.Points.LogStart
	if len(p.kept) > 0 {
		start = l.o.startOf(p.kept[0].Base, p.epochsFiled)
	}
	if end, err = l.checkLost(p, start, end); err != nil {
		return err
	}
	if err := l.checkOrphans(p, start, end); err != nil {
		return err
	}
	if end < start { // all segments are below the log start: the log is empty and continues there
		p.emptied, p.kept, p.walked = true, nil, nil
		end = start
	}
	if err := l.openSegments(p); err != nil {
		return err
	}
	l.logStart.Store(start)
	lost, err := l.emptyEpochs(p)
	if err != nil {
		return err
	}
	if p.epochsLost || lost {
		if err := l.scanEpochs(p); err != nil {
			return err
		}
	}
	if err := l.loadProducers(p, end); err != nil {
		return err
	}
	if l.o.Clean && !l.o.OwnOnly {
		l.kept = keptOffsets(l.table)
	}
	// An epoch that began at the log end stays: BeginEpoch made it durable, though no batch has
	// it yet.
	if l.o.OwnOnly && len(p.kept) > 0 && p.kept[0].Base > start {
		l.epochs.extendStart(start)
	}
	l.epochs.truncateEnd(end + 1)
	l.epochs.truncateStart(start)
	l.startFrontiers(end)
	return nil
}

// startFrontiers sets the frontiers of a loaded log. All of it is visible, unless the log is
// replicated.
func (l *Log) startFrontiers(end int64) {
	undecided, open := l.table.FirstUndecided()
	if !open {
		undecided = undecidedNone
	}
	l.frontierMu.Lock()
	defer l.frontierMu.Unlock()
	l.undecided = undecided
	l.logEnd.Store(end)
	l.loadedStart, l.loadedEnd = l.logStart.Load(), end
	l.durable.Store(end)
	l.filed.Store(end)
	l.highWatermark.Store(l.loadedHighWatermark(end))
	l.deriveLocked()
	l.recoveryPoint = end
	l.markRecorded = l.highWatermark.Load()
	l.markOffered = l.markRecorded
}

// loadedHighWatermark returns the initial high watermark of a log that ends at end.
func (l *Log) loadedHighWatermark(end int64) int64 {
	if l.o.Replicated {
		return min(max(l.o.Points.HighWatermark, l.logStart.Load()), end)
	}
	return end
}

// loadEpochs reads the leader epochs. If the file is damaged, its entries are rebuilt from the
// batches. If the file cannot be read at the moment, that is an error: it may be intact, and it
// is the only record of epochs that began without a batch.
func (l *Log) loadEpochs(p *loadPlan) error {
	path := filepath.Join(l.o.Dir, EpochsName)
	b, err := vfs.ReadFile(l.o.FS, path, smallFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		l.epochs.dirty, p.epochsLost = true, true
		return nil
	}
	if err == nil {
		l.epochs.entries, err = checkpoint.ReadEpochs(b)
		l.epochs.dirty = checkpoint.CheckEntries(b) != nil // write it in a form that Kafka accepts
	} else if info, e := l.o.FS.Stat(path); !errors.Is(err, vfs.ErrTooLarge) && (e != nil || !info.IsDir()) {
		return err
	}
	p.epochsEmpty, p.epochsFiled = err == nil && len(l.epochs.entries) == 0, l.epochs.entries
	if err != nil {
		l.epochs.entries, l.epochs.dirty, p.epochsLost = nil, true, true
		p.events = append(p.events, Event{Kind: EventIndexRebuilt, File: path, Err: err})
	}
	return nil
}

// loadExtents finds the end of each segment and of the log. It scans only the segments from the
// recovery point on.
func (l *Log) loadExtents(p *loadPlan) (end int64, err error) {
	segments := p.listing.Segments
	if len(segments) == 0 {
		return l.o.Points.LogStart, nil
	}
	point := l.o.Points.RecoveryPoint
	if l.o.Clean {
		point = math.MaxInt64
	}
	p.first = len(segments) - 1
	// A segment that ends exactly at the recovery point may not be sealed yet.
	for p.first > 0 && segments[p.first].Base >= point {
		p.first--
	}
	if err := l.checkEmpty(p); err != nil {
		return 0, err
	}
	next := segments[p.first].Base
	for i := p.first; i < len(segments); i++ {
		f := segments[i]
		if i > p.first && f.Base > next && f.Base > l.limit() {
			p.cuts = append(p.cuts, l.cutAll(segments[i:], errNotJournaled)...)
			break
		}
		if i > p.first && (f.Base < next || l.o.skips(next, f.Base)) {
			cause := fmt.Errorf("%w: the segment before ends at offset %d", ErrUnexpectedOffset, next)
			left, err := leftovers(l.o.FS, segments[i:i+1], next, point)
			if err != nil {
				return 0, err
			}
			if left > 0 {
				p.cuts = append(p.cuts, cut{files: f, offset: f.Base, zeros: true, whole: true, cause: cause})
				continue
			}
			if err := l.overrun(p.kept[len(p.kept)-1], f); err != nil {
				return 0, err
			}
			if min(next, f.Base) >= point {
				p.cuts = append(p.cuts, l.cutAll(segments[i:], cause)...)
				break
			}
			size := p.walked[len(p.walked)-1].size
			if err := l.addDamage(p, newDamage(segments[i-1], size, size, next, f.Base, cause)); err != nil {
				return 0, err
			}
			next = f.Base
		}
		w, e, err := l.walkSegment(p, i, point, next, true)
		if errors.Is(err, index.ErrUnordered) { // the index belongs to another part of the log
			w, e, err = l.walkSegment(p, i, point, next, false)
		}
		if err != nil {
			return 0, err
		}
		p.kept, p.walked = append(p.kept, f), append(p.walked, w)
		next = max(e.next, f.Base)
		if e.err == nil {
			continue
		}
		stop, err := l.handleTorn(p, segments[i:], e, point)
		if err != nil {
			return 0, err
		}
		if stop {
			break
		}
	}
	p.kept = append(append([]segment.SegmentFiles(nil), segments[:p.first]...), p.kept...)
	return next, nil
}

// leftovers counts the leading segments that begin inside the log and in which nothing was ever
// written. A failed roll left them, or a crash restored their directory entry, and the log
// continued without them.
func leftovers(fsys vfs.FS, segments []segment.SegmentFiles, next, point int64) (n int, err error) {
	for n < len(segments) && point <= segments[n].Base && segments[n].Base < next {
		file, err := fsys.Open(segments[n].Paths[segment.KindLog])
		if err != nil {
			return 0, err
		}
		zeros, err := onlyZeros(file, 0, segments[n].Size)
		file.Close()
		if err != nil || !zeros {
			return n, err
		}
		n++
	}
	return n, nil
}

// handleTorn decides what happens to the bytes after the last whole batch of the first of these
// segments. stop is true if nothing after them is kept.
func (l *Log) handleTorn(p *loadPlan, segments []segment.SegmentFiles, e extent, point int64) (stop bool, err error) {
	f := segments[0]
	left, err := leftovers(l.o.FS, segments[1:], e.next, point)
	if err != nil {
		return false, err
	}
	rest := segments[1+left:]
	if len(rest) > 0 {
		if err := l.overrun(f, rest[0]); err != nil {
			return false, err
		}
	}
	follows := len(rest) == 0 || rest[0].Base == e.next || rest[0].Base > e.next && !l.o.skips(e.next, rest[0].Base)
	if e.zeros && follows && e.next >= point {
		// Space that was allocated and never written. The segments after it are valid, because
		// they continue where the batches end.
		p.cuts = append(p.cuts, cut{files: f, pos: e.end, offset: e.next, zeros: true, cause: e.err})
		return false, nil
	}
	file, err := l.o.FS.Open(f.Paths[segment.KindLog])
	if err != nil {
		return false, err
	}
	defer file.Close()
	after, at, err := readableAgain(file, segments, e.end+1, e.next)
	if err != nil {
		return false, err
	}
	if errors.Is(e.err, errNotJournaled) {
		after, at = e.next, e.end
	}
	if e.next < point {
		return false, l.addDamage(p, newDamage(f, e.end, at, e.next, after, e.err))
	}
	p.cuts = append(p.cuts, cut{files: f, pos: e.end, offset: e.next, zeros: e.zeros, cause: e.err, validAfter: after >= 0 || len(segments) > 1})
	p.cuts = append(p.cuts, l.cutAll(segments[1:], e.err)...)
	return true, nil
}

func (l *Log) cutAll(segments []segment.SegmentFiles, cause error) []cut {
	var cuts []cut
	for _, f := range segments {
		cuts = append(cuts, cut{files: f, offset: f.Base, whole: true, cause: cause, validAfter: f.Size > 0})
	}
	return cuts
}

// walkSegment scans the i-th segment and completes its indexes. The scan begins at the start of
// the segment if indexed is false, at the last valid index entry if the log was closed cleanly,
// otherwise at the recovery point.
func (l *Log) walkSegment(p *loadPlan, i int, point, next int64, indexed bool) (walkedSegment, extent, error) {
	f := p.listing.Segments[i]
	w := walkedSegment{files: f, from: f.Base}
	believed := point // the indexes are used below this offset
	if plant.Enabled && plant.Is(plant.IndexBelieved) {
		believed = math.MaxInt64
	}
	file, err := l.o.FS.Open(f.Paths[segment.KindLog])
	if err != nil {
		return w, extent{}, err
	}
	defer file.Close()
	x, err := l.readIndexes(f, believed)
	if err != nil {
		return w, extent{}, err
	}
	start, err := l.lastValidEntry(file, f, x, believed)
	if err != nil {
		return w, extent{}, err
	}
	offsets, times, txns := index.NewOffset(f.Base), index.NewTime(f.Base), x.txns
	if !indexed {
		start = index.OffsetEntry{Offset: f.Base}
	}
	pos := start.Pos
	if pos > 0 {
		var head [batch.HeaderSize]byte
		if _, err := file.ReadAt(head[:], pos); err != nil {
			return w, extent{}, err
		}
		w.from = batch.Batch(head[:]).BaseOffset()
		offsets, times = x.offsets.Truncated(start.Offset+1), x.times.Truncated(start.Offset+1)
		next = w.from
	}
	// Below the recovery point the transaction index is used as it is: it may have entries of
	// transactions whose records were compacted or deleted.
	switch {
	case txns == nil:
		w.txnFrom, txns = f.Base, index.NewTxn(f.Base)
	case f.Paths[segment.KindTxnIndex] != "" || f.Paths[segment.KindOffsetIndex] != "":
		w.txnFrom = max(w.from, point)
	default:
		w.txnFrom = w.from
	}
	w.txns = txns.Truncated(w.txnFrom)
	w.checkPos = pos
	w.indexer = segment.NewIndexer(f.Base, offsets, times, int64(l.o.Config.IndexIntervalBytes))
	e, err := l.walkFile(p, i, file, pos, next, point, func(b batch.Batch, at int64) error {
		if !l.o.Clean {
			l.epochs.learn(b.LeaderEpoch(), b.BaseOffset())
		}
		return w.indexer.Add(b.LastOffset(), b.MaxTimestamp(), at, len(b))
	})
	if err != nil {
		return w, e, err
	}
	w.size, w.next = e.end, e.next
	if last, ok := w.txns.Last(); max(x.beyond, last.Last) >= e.next && (ok || x.beyond >= 0) {
		// The index has a marker that the log does not have. Either the log lost its end, or
		// the index is damaged and may lack others.
		w.txnFrom, w.txns = f.Base, index.NewTxn(f.Base)
	}
	if w.indexer.Times.First, err = segment.FirstTimestamp(file, e.end); err != nil {
		return w, e, err
	}
	if i < len(p.listing.Segments)-1 {
		err = w.indexer.Finish()
	}
	return w, e, err
}

// openSegments builds the list of segments for readers.
func (l *Log) openSegments(p *loadPlan) error {
	v := &view{}
	for i, f := range p.kept {
		if i < p.first {
			v.segments = append(v.segments, segment.OpenSealed(l.env, f))
			continue
		}
		w := &p.walked[i-p.first]
		s, err := segment.Continue(l.env, f, w.indexer, w.txns, w.size, l.o.Config.SegmentBytes, false)
		if err != nil {
			return joinClose(err, v)
		}
		w.segment = s
		v.segments = append(v.segments, s)
	}
	for _, s := range v.segments {
		s.Outcomes.Store(&unknownOutcomes)
	}
	l.view.Store(v)
	return nil
}
