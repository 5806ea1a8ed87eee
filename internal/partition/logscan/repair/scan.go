package repair

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// scan is the Visitor of a walk over a damaged partition. It decides what each segment
// contains after the repair.
type scan struct {
	ctx       context.Context
	o         Partition
	plan      *plan
	listing   *segment.Listing
	watch     storage.RepairWatch // may be nil
	segments  []segment.SegmentFiles
	orphans   []segment.SegmentFiles // segments of which only the indexes exist
	compacted bool                   // offsets may have gaps
	point     int64                  // recovery decides from this offset on
	end       int64                  // minimum log end; -1: unknown
	epochs    epochs
	txns      transactions

	next      int64 // next expected offset
	refilled  int64 // where the last local batch ended that the bucket's have replaced; -1: none
	exchanged bool  // a segment had the name of another one
	err       error // of the bucket; it ends the scan

	// Of the current segment.
	i      int
	from   segment.SegmentFiles
	file   vfs.File
	out    *repairedSegment
	unsure string // added to the reason if an offset is a guess
	placed bool   // the current position follows the previous batch
	cause  error  // why the bytes at the current position are not a batch
}

func newScan(ctx context.Context, p *plan, report *storage.VerifyReport, ro storage.RepairOptions) (*scan, error) {
	s := &scan{ctx: ctx, watch: ro.Watch, o: p.o, plan: p, compacted: report.Compacted && !p.o.Gaps.None(), point: p.o.Durable(), end: -1, refilled: -1}
	if cutsSound(&s.o.Source, report) {
		s.point = math.MaxInt64
	}
	isPointCertain := s.o.Clean || s.o.Reached >= s.o.Points.RecoveryPoint
	if (isPointCertain || endsShort(report, ro)) && s.o.Points.RecoveryPoint > 0 && s.o.Points.RecoveryPoint < math.MaxInt64 {
		s.end = s.o.Points.RecoveryPoint
	}
	if s.o.start.short {
		s.end = max(s.end, s.o.Remote.End())
	}
	listing, err := segment.List(s.o.FS, s.o.Dir)
	if err != nil {
		return nil, err
	}
	s.setAside(listing, report.LogEnd)
	s.listing, s.segments, s.orphans = listing, listing.Segments, s.o.Orphans(listing, 0, math.MaxInt64)
	first := int64(-1)
	if s.o.start.moved {
		first = s.o.start.offset
	} else if len(s.segments) > 0 {
		first = s.segments[0].Base
	}
	if err := s.txns.load(s.o.FS, listing, first); err != nil {
		return nil, err
	}
	s.o.Gaps.Kept = logscan.KeptOffsets(s.txns.later)
	if err := s.epochs.load(&s.o.Source); err != nil {
		return nil, err
	}
	err = s.decideEpochs()
	if s.o.start.moved && len(s.epochs.entries) == 0 { // the first epoch of the log will also stand for its uploads
		s.epochs.before = 0
	}
	return s, err
}

// run processes all segments and the log end.
func (s *scan) run() error {
	s.next = s.logStart()
	s.plan.LogStart = max(s.o.Points.LogStart, s.next)
	walked := s.o.Source
	if !walked.Clean {
		walked.Points.RecoveryPoint = s.point
	}
	walk := logscan.Walk{Source: &walked, Listing: s.listing, Epochs: s.epochs.entries, Visitor: s}
	end, err := walk.Run()
	if err != nil {
		return err
	}
	if len(end.Cuts) > 0 { // the rest is left to recovery
		s.end = -1
	}
	if s.end-s.next > missingMax {
		return fmt.Errorf("%w: the recovery point is %d, and the log ends at %d: correct the point in %s", storage.ErrCorrupt, s.end, s.next, checkpoint.RecoveryPointFile)
	}
	if s.end > s.next {
		if err := s.fillMissing(s.end, "the log was on the device up to there, and ends before"); err != nil {
			return err
		}
	}
	if len(end.Cuts) == 0 && s.o.start.short {
		s.endDecided()
	}
	if s.err != nil {
		return s.err
	}
	s.plan.LogEnd = max(s.next, s.plan.LogStart)
	s.plan.Transactions = s.txns.list
	for _, at := range s.txns.misleading() {
		path := s.txns.listing.SnapshotPath(at)
		s.plan.remove("it says that a transaction is over whose marker is lost, and not how", path)
	}
	if s.epochs.wrong {
		s.plan.remove("the batches have other leader epochs", filepath.Join(s.o.Dir, checkpoint.LeaderEpochFile))
	} else if s.epochs.learned {
		s.plan.epochs = checkpoint.AppendEpochs(nil, s.epochs.entries)
	}
	return nil
}

// missingMax is the maximum number of offsets that can be missing at the end of a log: those of
// 16 segments. If there are more, the recorded number is wrong.
const missingMax = 16 * math.MaxInt32

// logStart returns where the log has to begin. That is before the first existing segment if others
// are missing. With tiered storage they are in the remote store.
func (s *scan) logStart() int64 {
	if s.o.start.moved {
		return s.o.start.offset
	}
	if len(s.segments) == 0 {
		return s.o.Points.LogStart
	}
	first := s.segments[0].Base
	if s.o.Before(first) == logscan.GapRemote {
		return first
	}
	return min(s.o.Start(first, s.epochs.entries), first)
}

// Gap implements logscan.Visitor. Segment fills gaps, because there may be one before the first.
func (s *scan) Gap(logscan.Gap, *logscan.Damage) error { return nil }

// Segment implements logscan.Visitor.
func (s *scan) Segment(i int, f segment.SegmentFiles, file vfs.File) (start logscan.Place, err error) {
	if s.i = i; f.Base > s.next && s.lacksSegment(f.Base) {
		if err := s.fillMissing(f.Base, "the segment that held them is missing"); err != nil {
			return start, err
		}
	}
	if f.Size == 0 && f.Base < s.next {
		s.plan.Steps = append(s.plan.Steps, storage.RepairStep{Kind: storage.RepairRebuild, File: f.Paths[segment.KindLog], Producer: batch.NoProducer,
			Reason: "the segment is empty, and the one before it has its offsets"})
	}
	s.from, s.file, s.next, s.placed = f, file, max(s.next, f.Base), f.Base >= s.next
	if err := s.txns.segment(s.o.FS, f); err != nil {
		return start, err
	}
	s.begin(s.next, f)
	misnamed, err := s.misnamed()
	if misnamed {
		start.Pos = f.Size
	}
	start.Offset = s.next
	return start, err
}

// Damage implements logscan.Visitor.
func (s *scan) Damage(d *logscan.Damage) (resume logscan.Place, err error) {
	if d.Batch != nil {
		resume.Pos, err = d.Pos+int64(len(d.Batch)), s.batch(d.Batch, d.Pos)
	} else {
		s.cause = d.Err
		resume.Pos, err = s.damage(d.Pos)
	}
	resume.Offset = s.next
	return resume, cmp.Or(err, s.err, s.ctx.Err())
}

// Batch implements logscan.Visitor.
func (s *scan) Batch(b batch.Batch, pos int64) (next int64, err error) {
	err = cmp.Or(s.batch(b, pos), s.err, s.ctx.Err())
	return s.next, err
}

// SegmentEnd implements logscan.Visitor. What recovery cuts stays in the file.
func (s *scan) SegmentEnd(end logscan.Place) error {
	s.out.copy(s.from.Paths[segment.KindLog], end.Pos, s.from.Size-end.Pos)
	return nil
}

// lacksSegment reports whether a segment is missing between the expected offset and next, where
// another segment begins. Compaction leaves gaps too, but never before the first segment, and
// never an index without its segment.
func (s *scan) lacksSegment(next int64) bool {
	if gap := s.o.Between(s.next, next); !s.compacted || s.i == 0 || gap == logscan.GapDamage || gap == logscan.GapLost {
		return true
	}
	i := slices.IndexFunc(s.orphans, func(f segment.SegmentFiles) bool { return f.Base >= s.next && f.Base < next })
	if i >= 0 {
		s.next = s.orphans[i].Base
	}
	return i >= 0
}

// batch processes a batch with a valid checksum. The checksum covers neither the base offset
// nor the leader epoch.
func (s *scan) batch(b batch.Batch, pos int64) error {
	if replaced, err := s.refill(b, pos); replaced || err != nil {
		return err
	}
	base, size, due := b.BaseOffset(), b.NextOffset()-b.BaseOffset(), s.next
	if base != due {
		after, err := s.offsetAt(pos + int64(len(b)))
		if err != nil {
			return err
		}
		if after, err = s.limitByPoint(b, after); err != nil {
			return err
		}
		switch {
		case base > due && base+size <= s.limit() && after >= base+size,
			base > due && base+size <= s.limit() && after < 0 && s.compacted:
			if !s.compacted { // a batch is missing without a trace in the file
				s.fillSkipped(pos, base, "no batch holds them")
			}
			due = base
		case base < due && after == base+size, !s.placed && after < 0:
			s.removeBytes(pos, b, int64(len(b)), max(due, base+size), "earlier batches have the same offsets")
			return nil
		default:
			exact, fits := false, false
			if due, exact, fits = s.offsetOf(b, after); !fits {
				s.removeBytes(pos, b, int64(len(b)), max(s.next, after), fmt.Sprintf("its base offset is %d, where %d follows, and its place is not known", base, due))
				return nil
			}
			if !exact {
				s.unsure = fmt.Sprintf("; it may have been up to %d", after-size)
			}
		}
	}
	return s.placeBatch(b, pos, due)
}

// limitByPoint returns the offset after a batch, which is at most the recovery point if the batch must not cross that.
// after is the result of offsetAt.
func (s *scan) limitByPoint(b batch.Batch, after int64) (int64, error) {
	err := s.o.CheckCrossing(s.next, b, s.segments[s.i+1:])
	if !segment.Misplaced(err) {
		return after, err
	}
	point := s.o.Points.RecoveryPoint
	if after < 0 {
		return point, nil
	}
	return min(after, point), nil
}

// placeBatch keeps a batch at an offset and corrects its leader epoch.
func (s *scan) placeBatch(b batch.Batch, pos, due int64) error {
	base, epoch := b.BaseOffset(), b.LeaderEpoch()
	right := s.epochs.correctEpoch(b, s.i, pos)
	if base == due && right == epoch {
		s.keep(b, pos, 0)
		return nil
	}
	b = slices.Clone(b)
	b.Stamp(due, right)
	reason := fmt.Sprintf("its base offset is %d, not %d%s", due, base, s.unsure)
	s.unsure = ""
	if base == due {
		reason = fmt.Sprintf("its leader epoch is %d, not %d", right, epoch)
	}
	s.restore(b, pos, reason)
	return nil
}

// restore keeps a batch of which the header, or everything if it is a marker, was corrected.
func (s *scan) restore(b batch.Batch, pos int64, reason string) {
	s.plan.Steps = append(s.plan.Steps, storage.RepairStep{Kind: storage.RepairRestore, File: s.from.Paths[segment.KindLog], Pos: pos,
		First: b.BaseOffset(), Next: b.BaseOffset(), Producer: b.Producer(), Reason: reason})
	written := batch.HeaderSize
	if b.IsControl() {
		written = len(b)
	}
	s.keep(b, pos, written)
}

// keep copies a batch to the repaired segment, its first written bytes from memory.
func (s *scan) keep(b batch.Batch, pos int64, written int) {
	s.out.write(b[:written])
	s.out.copy(s.from.Paths[segment.KindLog], pos+int64(written), int64(len(b)-written))
	s.kept(b)
}

// kept accounts for a batch that was added to the repaired segment with its records.
func (s *scan) kept(b batch.Batch) {
	s.plan.Batches, s.plan.Bytes = s.plan.Batches+1, s.plan.Bytes+int64(len(b))
	s.next, s.placed = b.NextOffset(), true
	s.epochs.keep(b.LeaderEpoch())
	s.txns.apply(b)
	s.txns.compareSnapshot(s.next)
	if s.watch != nil {
		s.watch.Kept(b)
	}
}
