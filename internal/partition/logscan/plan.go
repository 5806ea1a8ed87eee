package logscan

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Plan is what opening a log finds in its files: the segments and the end that it has after
// recovery, and the indexes of those segments that are not wholly below the recovery point.
type Plan struct {
	End
	Listing *segment.Listing
	Epochs  EpochFile
	// Begun has the first batch of each leader epoch that was read.
	Begun   []checkpoint.EpochEntry
	Sealed  []segment.SegmentFiles // the first segments, which were not read
	Walked  []Walked               // the others; the last is the active one
	Damage  []*Damage              // in the order in which it was found; with PlanOptions.ReadAround
	Rebuilt []RebuiltIndex
	// Emptied is set if the batches end before the log start. Then recovery removes all segments,
	// and the log continues at its start.
	Emptied bool

	options PlanOptions
}

// PlanOptions of NewPlan.
type PlanOptions struct {
	IndexIntervalBytes int
	ReadAround         bool     // damage is listed in the Plan; otherwise it is the error of NewPlan
	Follower           Follower // may be nil
	// Windows, if set, provides mappings for the walk. After a fault the log is read again by copies.
	Windows *segment.Files
}

// Follower gets the batches that a Plan keeps while they are read, so that it need not read them
// again.
type Follower interface {
	// Begin is called before the first batch, which is at start in file, and again if the walk
	// begins anew. Of the Plan only the listing and the segments up to that one are set. file is nil
	// if the segment is empty.
	Begin(p *Plan, file vfs.File, start Place)
	// Batch is called for each batch in order. An error ends the walk.
	Batch(b batch.Batch) error
}

// Walked is a segment whose batches were read.
type Walked struct {
	Files   segment.SegmentFiles
	From    int64 // position at which the reading began
	Durable int64 // position of the first batch that is not below the recovery point, or End.Pos
	End     Place // after the last batch that is kept
	Indexer *segment.Indexer
	Txns    *index.Txn // the entries of the transaction index below TxnFrom
	TxnFrom int64
	InFiles [segment.KindSnapshot]int // how many of the first entries of each index come from its file

	filed [segment.KindSnapshot]fileSum // of the index files as they were read

	lastTime               index.TimeEntry // of the file's entries below the recovery point
	filedTimes, rightTimes int             // the number of those entries, and of those that are trusted or confirmed by a batch
}

// Filed reports whether an index file of the segment was read, and had exactly these bytes.
func (w *Walked) Filed(k segment.Kind, content []byte) bool { return w.filed[k] == sumOf(content) }

// EndsWithInFiles reports whether the index files of a segment that was closed cleanly or just copied have only the entries of InFiles.
// The time index may also have the entry that closing adds, if the Indexer will put one in its place.
func (w *Walked) EndsWithInFiles() bool {
	extra := func(k segment.Kind, entrySize int) int { return w.filed[k].size - w.InFiles[k]*entrySize }
	if extra(segment.KindOffsetIndex, index.OffsetEntrySize) != 0 || extra(segment.KindTxnIndex, index.TxnEntrySize) != 0 {
		return false
	}
	last, _ := w.Indexer.TimeIndex.Last()
	hasLaterTime := w.Indexer.Times.Max.Timestamp > last.Timestamp
	closing := extra(segment.KindTimeIndex, index.TimeEntrySize)
	return closing == 0 || (closing == index.TimeEntrySize && hasLaterTime)
}

// OnlyLags is EndsWithInFiles after a crash. A last time entry must be confirmed then, because a truncation may have left it.
func (w *Walked) OnlyLags() bool {
	return w.EndsWithInFiles() && w.filed[segment.KindTimeIndex].size == w.rightTimes*index.TimeEntrySize
}

// RebuiltIndex is an index file that cannot be used.
type RebuiltIndex struct {
	File string
	Base int64 // of its segment
	Err  error
}

// NewPlan reads a log from its recovery point on. The pieces of s must be laid over its files.
//
// Errors: a *storage.CorruptionError for damage, and those of Walk.Run.
func NewPlan(s *Source, o PlanOptions) (*Plan, error) {
	listing, err := s.list()
	if err != nil {
		return nil, err
	}
	epochs, err := s.ReadEpochs()
	if err != nil {
		return nil, err
	}
	// A segment that ends exactly at the recovery point may not be sealed yet.
	first := max(len(listing.Segments)-1, 0)
	for first > 0 && listing.Segments[first].Base >= s.Durable() {
		first--
	}
	// An empty segment below the recovery point may hide the end of the segment before it.
	if !s.Clean && first > 0 && listing.Segments[first].Size == 0 {
		first--
	}
	for indexed := true; ; {
		p := &planner{indexed: indexed, Listing: listing, Epochs: epochs, Sealed: slices.Clone(listing.Segments[:first]), options: o}
		p.walk = Walk{Source: s, Listing: listing, Epochs: epochs.Entries, First: first, Visitor: p, SkipEmpty: true, Windows: o.Windows}
		switch err := p.run(); {
		case err == nil:
			return &p.Plan, nil
		case o.Windows != nil && errors.Is(err, vfs.ErrFault):
			o.Windows = nil
		case indexed && errors.Is(err, index.ErrUnordered): // the index belongs to another part of the log
			indexed = false
		default:
			return nil, err
		}
	}
}

// Segment returns the i-th segment of the recovered log, which has len(Sealed) + len(Walked).
func (p *Plan) Segment(i int) *segment.SegmentFiles {
	if i < len(p.Sealed) {
		return &p.Sealed[i]
	}
	return &p.Walked[i-len(p.Sealed)].Files
}

// HasAllEpochs reports whether Begun is of all batches of the log, and no epoch in it decreases.
func (p *Plan) HasAllEpochs() bool {
	partly := func(w Walked) bool { return w.From > 0 }
	return len(p.Begun) > 0 && len(p.Sealed)+len(p.Damage) == 0 && !p.Emptied && !slices.ContainsFunc(p.Walked, partly) &&
		slices.IsSortedFunc(p.Begun, func(a, b checkpoint.EpochEntry) int { return cmp.Compare(a.Epoch, b.Epoch) })
}

// AddDamage returns damage as an error, or lists it with PlanOptions.ReadAround.
func (p *Plan) AddDamage(d *Damage) error {
	if d.Batch = nil; !p.options.ReadAround {
		return &d.CorruptionError
	}
	p.Damage = append(p.Damage, d)
	return nil
}

// DecidedTo returns the offset up to which producer snapshots can be used. If damage may have
// contained a marker, a later snapshot shows that the transaction has ended, but nothing shows
// whether it was committed.
func (p *Plan) DecidedTo() int64 {
	to := int64(math.MaxInt64)
	for _, d := range p.Damage {
		indexed := d.To > d.Pos && slices.ContainsFunc(p.Walked, func(w Walked) bool { return w.Files.Base == d.Base && w.TxnFrom > d.Offset })
		if !indexed {
			to = min(to, d.Offset)
		}
	}
	return to
}

// planner is the Visitor that makes a Plan.
type planner struct {
	Plan
	walk    Walk
	indexed bool  // reading begins at an entry of the offset index
	beyond  int64 // of the current segment; see loadedIndexes
}

func (p *planner) run() (err error) {
	// A segment that is followed by others had batches, unless compaction removed them.
	for i, f := range p.Sealed {
		if f.Size == 0 && p.walk.Source.Gaps.None() {
			cause := errors.New("the segment is empty, and others follow")
			if err := p.AddDamage(NewDamage(f, 0, f.Base, p.Listing.Segments[i+1].Base, cause)); err != nil {
				return err
			}
		}
	}
	if p.End, err = p.walk.Run(); err != nil {
		return err
	}
	for _, m := range p.Missing {
		if err := p.AddDamage(m.Damage); err != nil {
			return err
		}
		p.Offset = max(p.Offset, m.Until)
	}
	if p.Offset < p.Start {
		p.Emptied, p.Sealed, p.Walked, p.Offset = true, nil, nil, p.Start
	}
	return nil
}

func (p *planner) current() *Walked { return &p.Walked[len(p.Walked)-1] }

// Gap implements Visitor. A reader decides on a gap that is not certain to be damage.
func (p *planner) Gap(g Gap, d *Damage) error {
	if g != GapDamage {
		return nil
	}
	return p.AddDamage(d)
}

// Segment implements Visitor. Reading begins at the last valid index entry below the recovery
// point, or at the start of the segment.
func (p *planner) Segment(_ int, f segment.SegmentFiles, file vfs.File) (Place, error) {
	point := p.walk.Source.Durable() // the indexes are used below this offset
	x, err := p.readIndexes(f, point)
	if err != nil {
		return Place{}, err
	}
	entry, err := p.firstRead(file, f, x, point)
	if err != nil {
		return Place{}, err
	}
	start, offsets, times := Place{0, f.Base}, index.NewOffset(f.Base), index.NewTime(f.Base)
	if entry.Pos > 0 && p.indexed {
		var head [batch.HeaderSize]byte
		if _, err := file.ReadAt(head[:], entry.Pos); err != nil {
			return Place{}, err
		}
		start = Place{entry.Pos, batch.Batch(head[:]).BaseOffset()}
		offsets, times = x.offsets.Truncated(entry.Offset+1), x.times.Truncated(entry.Offset+1)
	}
	w := Walked{Files: f, filed: x.filed, From: start.Pos, Durable: start.Pos, TxnFrom: start.Offset, Indexer: segment.NewIndexer(f.Base, offsets, times, int64(p.options.IndexIntervalBytes))}
	// Below the recovery point the transaction index is used as it is: it may have entries of
	// transactions whose records were compacted or deleted.
	switch {
	case x.txns == nil:
		w.TxnFrom, x.txns = f.Base, index.NewTxn(f.Base)
	case f.Paths[segment.KindTxnIndex] != "" || f.Paths[segment.KindOffsetIndex] != "":
		w.TxnFrom = max(start.Offset, point)
	}
	w.Txns = x.txns.Truncated(w.TxnFrom)
	w.InFiles[segment.KindOffsetIndex] = offsets.Len()
	w.InFiles[segment.KindTimeIndex] = times.Len()
	w.InFiles[segment.KindTxnIndex] = w.Txns.Len()
	w.lastTime, _ = x.times.Last()
	w.filedTimes, w.rightTimes = x.times.Len(), times.Len()
	p.Walked, p.beyond = append(p.Walked, w), x.beyond
	if p.options.Follower != nil && len(p.Walked) == 1 {
		p.options.Follower.Begin(&p.Plan, file, start)
	}
	return start, nil
}

// Batch implements Visitor.
func (p *planner) Batch(b batch.Batch, pos int64) (int64, error) {
	if n := len(p.Begun); !p.walk.Source.Clean && (n == 0 || p.Begun[n-1].Epoch != b.LeaderEpoch()) {
		p.Begun = append(p.Begun, checkpoint.EpochEntry{Epoch: b.LeaderEpoch(), Start: b.BaseOffset()})
	}
	p.assertNotCrossing(b)
	w, next := p.current(), b.NextOffset()
	if next <= p.walk.Source.Durable() {
		w.Durable = pos + int64(len(b))
	}
	if p.options.Follower != nil {
		if err := p.options.Follower.Batch(b); err != nil {
			return 0, err
		}
	}
	err := w.Indexer.Add(next-1, segment.TimeForIndex(b.RecordCount(), b.MaxTimestamp()), pos, len(b))
	if w.Indexer.Times.Max == w.lastTime {
		w.rightTimes = w.filedTimes
	}
	return next, err
}

// assertNotCrossing runs before recovery accepts a batch. It leaves out the logs that a cleaner may have changed.
func (p *planner) assertNotCrossing(b batch.Batch) {
	if !invariant.Enabled {
		return
	}
	s, from := p.walk.Source, p.walk.at.Offset
	point := s.Points.RecoveryPoint
	isProven := (s.Clean || s.isPointOwn()) && point > s.Points.LogStart && !s.mayFollowTruncation(b)
	isLast := p.walk.i == len(p.Listing.Segments)-1
	isUncleaned := (isLast || s.Gaps.None()) && max(s.Gaps.Rewritten, s.Gaps.CompactedTo) <= point
	crosses := from < min(point, b.BaseOffset()) && b.NextOffset() > point
	if !isProven || !isUncleaned || !crosses {
		return
	}
	// The cleaner of a running store may have passed the point since a reader of its directory has read that.
	rewritten, _ := ReadRewritten(s.FS, s.Dir) // CheckCrossing has returned the error.
	invariant.Check(rewritten > point, "%s: recovery accepts offset %d after %d, across the recovery point %d", s.Dir, b.BaseOffset(), from, point)
}

// Damage implements Visitor.
func (p *planner) Damage(d *Damage) (Place, error) {
	if err := p.walk.FindReadable(d); err != nil {
		return Place{}, err
	}
	resume := Place{d.To, d.ReadableFrom}
	if d.ReadableFrom < 0 { // the log ends there, and has lost at least one offset
		resume.Offset = max(p.walk.Source.Points.RecoveryPoint, d.Offset+1)
	}
	return resume, p.AddDamage(d)
}

// SegmentEnd implements Visitor. It completes the indexes.
func (p *planner) SegmentEnd(end Place) (err error) {
	w := p.current()
	w.End = end
	if last, ok := w.Txns.Last(); max(p.beyond, last.Last) >= end.Offset && (ok || p.beyond >= 0) {
		// The index has a marker that the log does not have. Either the log lost its end, or
		// the index is damaged and may lack others.
		w.TxnFrom, w.Txns = w.Files.Base, index.NewTxn(w.Files.Base)
		w.InFiles[segment.KindTxnIndex] = 0
	}
	if w.Indexer.Times.First, err = segment.FirstTimestamp(p.walk.file, end.Pos); err != nil {
		return err
	}
	if p.walk.i < len(p.Listing.Segments)-1 {
		return w.Indexer.Finish()
	}
	return nil
}
