package repair

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// damage decides what happens to invalid bytes, and returns the position of the next valid
// batch.
func (s *scan) damage(pos int64) (int64, error) {
	again, err := s.soundFrom(pos)
	if err != nil {
		return 0, err
	}
	after, err := s.offsetAt(again)
	if err != nil {
		return 0, err
	}
	if !s.o.Clean && again == s.from.Size {
		last := s.i+1 == len(s.segments)
		above := s.next >= s.o.Points.RecoveryPoint
		if zeros := after <= s.next && errors.Is(s.cause, segment.ErrZeros) && (above || s.o.Unrecovered && s.next >= s.o.sealed || s.o.Points.RecoveryPoint == math.MaxInt64); last && (zeros || above) {
			s.out.copy(s.from.Paths[segment.KindLog], pos, again-pos) // recovery cuts it
			return again, nil
		} else if zeros {
			return again, nil // allocated and never written
		}
	}
	var b batch.Batch
	if n := again - pos; n >= batch.HeaderSize && n <= damageBytesMax {
		b = make(batch.Batch, n)
		if _, err := s.file.ReadAt(b, pos); err != nil {
			return 0, err
		}
		said := batch.Batch(append([]byte(nil), b[:batch.HeaderSize]...))
		if reframe(b) || correctBit(b) {
			if due, _, fits := s.offsetOf(b, after); fits {
				epoch, err := s.restoredEpoch(b, again, due)
				if err != nil {
					return 0, err
				}
				b.Stamp(due, epoch)
				s.restore(b, pos, fmt.Sprintf("the checksum proves what was there: %v", s.cause))
				return again, nil
			}
		}
		b = said
		if size, err := batch.Frame(b); err != nil || size != n {
			b = nil // the header is not credible
		}
	}
	if after < 0 {
		after = s.next
		if b != nil && b.LastOffsetDelta() >= 0 {
			after += int64(b.LastOffsetDelta()) + 1
		}
	}
	s.removeBytes(pos, b, again-pos, max(after, s.next), s.cause.Error())
	return again, nil
}

// damageBytesMax is the maximum size of damage that is examined as one batch.
const damageBytesMax = 128 << 20

// offsetOf returns the offset of a valid batch whose base offset may be wrong, if the batch
// after it has the offset after (-1: unknown). In a compacted log several offsets may be
// possible. Then it returns the one that differs in a single bit, or otherwise the lowest with
// exact set to false. fits reports whether there are enough offsets for the batch.
func (s *scan) offsetOf(b batch.Batch, after int64) (due int64, exact, fits bool) {
	size := int64(b.LastOffsetDelta()) + 1
	if !s.compacted || after == s.next+size {
		return s.next, true, after < 0 || after == s.next+size
	}
	limit := after
	if after < 0 {
		limit = s.limit()
	}
	inside := func(base int64) bool { return base >= s.next && base+size <= limit }
	if base := b.BaseOffset(); inside(base) {
		return base, true, true
	}
	due = int64(-1)
	for bit := range 63 {
		if base := b.BaseOffset() ^ 1<<bit; inside(base) && after >= 0 {
			if due >= 0 {
				return s.next, false, true
			}
			due = base
		}
	}
	if due < 0 {
		return s.next, false, inside(s.next)
	}
	return due, true, true
}

// soundFrom returns the position of the next valid batch after damage at pos, or the end of the
// file.
func (s *scan) soundFrom(pos int64) (int64, error) {
	size := s.from.Size
	head, err := s.head(pos)
	if err != nil {
		return 0, err
	}
	if head != nil { // use its length if that is right, because its records may look like batches themselves
		n, _ := batch.Frame(head)
		scan := segment.NewScanner(s.file, pos+n, size, true)
		defer scan.Close()
		if pos+n == size || scan.Next() && scan.Batch().BaseOffset() >= s.next {
			return pos + n, nil
		}
	}
	// In steps of half the search range, because a batch may cross its end.
	for from := pos + 1; from+batch.HeaderSize <= size; from += logscan.FindBytesMax / 2 {
		if err := s.ctx.Err(); err != nil {
			return 0, err
		}
		_, at, err := logscan.FindBatch(s.file, from, size, s.next)
		if err != nil || at >= 0 {
			return at, err
		}
	}
	return size, nil
}

// eachSound calls do with the valid batches of the segment from pos on, including those after
// damage, until do returns false.
func (s *scan) eachSound(pos int64, do func(b batch.Batch, pos int64) (more bool)) error {
	for pos < s.from.Size {
		if err := s.ctx.Err(); err != nil {
			return err
		}
		tail, err := logscan.Batches(s.file, pos, s.from.Size, true, func(b batch.Batch, pos int64) (bool, error) { return do(b, pos), nil })
		if err != nil || tail.Kind == logscan.TailNone {
			return err
		}
		if pos, err = s.soundFrom(tail.Pos); err != nil {
			return err
		}
	}
	return nil
}

// inSegment calls do with a copy of the scan that is in another segment, and expects any offset.
func (s *scan) inSegment(f segment.SegmentFiles, do func(in *scan) error) (err error) {
	in := *s
	if in.file, err = s.o.FS.Open(f.Paths[segment.KindLog]); err != nil {
		return err
	}
	in.from, in.next = f, 0
	return errors.Join(do(&in), in.file.Close())
}

// eachSoundIn is eachSound for the whole of another segment.
func (s *scan) eachSoundIn(f segment.SegmentFiles, do func(b batch.Batch, pos int64) (more bool)) error {
	return s.inSegment(f, func(in *scan) error { return in.eachSound(0, do) })
}

// head returns the header of the batch at a position, or nil if no batch can begin there.
func (s *scan) head(pos int64) (batch.Batch, error) {
	if pos+batch.HeaderSize > s.from.Size {
		return nil, nil
	}
	head := make(batch.Batch, batch.HeaderSize)
	if _, err := s.file.ReadAt(head, pos); err != nil {
		return nil, err
	}
	if n, err := batch.Frame(head); err != nil || pos+n > s.from.Size || head.LastOffsetDelta() < 0 {
		return nil, nil
	}
	return head, nil
}

// votersMax is how many batches after a position are used to determine its offset.
const votersMax = 5

// offsetAt returns the offset at a position, or -1 if it is unknown. It is the one that agrees
// with most of the next batches and with the end of the segment or log, so a single wrong base
// offset does not matter.
func (s *scan) offsetAt(pos int64) (int64, error) {
	var said [votersMax]int64
	n, passed := 0, int64(0)
	for n < votersMax {
		head, err := s.head(pos)
		if err != nil {
			return -1, err
		}
		if head == nil {
			break
		}
		said[n] = head.BaseOffset() - passed
		size, _ := batch.Frame(head)
		pos, passed, n = pos+size, passed+int64(head.LastOffsetDelta())+1, n+1
	}
	limit := s.limit()
	if pos == s.from.Size && limit < math.MaxInt64 && n < votersMax {
		said[n] = limit - passed
		n++
	}
	possible := func(offset int64) bool { return offset >= s.next && offset <= limit }
	if s.compacted { // there may be gaps between the batches, so a later batch only limits the offset
		if n > 1 && (!possible(said[0]) || said[0] > said[1]) && possible(said[1]) {
			return said[1], nil
		}
		if n > 0 && possible(said[0]) {
			return said[0], nil
		}
		return -1, nil
	}
	best, votes := int64(-1), 0
	for _, offset := range said[:n] {
		count := 0
		for _, other := range said[:n] {
			if offset == other {
				count++
			}
		}
		if count > votes && possible(offset) {
			best, votes = offset, count
		}
	}
	return best, nil
}

// limit returns the highest offset at which the segment can end.
func (s *scan) limit() int64 {
	if s.i+1 < len(s.segments) && s.segments[s.i+1].Base > s.next {
		return s.segments[s.i+1].Base
	}
	if s.i+1 == len(s.segments) && s.o.Clean && s.end >= s.next { // after a crash there may be more
		return s.end
	}
	return math.MaxInt64
}

// removeBytes removes n bytes from the segment, so that the offsets up to next have no records. b is
// the damaged batch, or at least its header, or nil.
func (s *scan) removeBytes(pos int64, b batch.Batch, n, next int64, reason string) {
	step := storage.RepairStep{Kind: storage.RepairCut, File: s.from.Paths[segment.KindLog], Pos: pos, Bytes: n, First: s.next, Next: next, Producer: batch.NoProducer, Reason: reason}
	var of *batch.Header
	if b != nil {
		step.Batches = 1
		if h := b.Header(); s.next+int64(h.LastOffsetDelta)+1 == next && s.txns.plausible(&h) {
			of, step.Producer = &h, h.Producer
		}
	}
	s.cover(step, of)
}

// lose adds a step whose offsets have no records afterwards. of is the header of their batch, or nil.
func (s *scan) lose(step storage.RepairStep, of *batch.Header) {
	if s.o.Remote != nil && step.First < step.Next && !s.o.Remote.Readable() && s.o.Remote.Doubtful() {
		s.err = cmp.Or(s.err, fmt.Errorf("the offsets %d to %d may be in the bucket; %w", step.First, step.Next-1, ErrNeedsBucket))
	}
	if step.Kind != storage.RepairCut || !s.plan.extend(&step) {
		s.plan.Steps = append(s.plan.Steps, step)
	}
	s.recordLost(step.Next, of)
	s.fillOffsets(step.Next, of)
}

// recordLost records that the offsets up to next have no records. of is the header of the batch that
// had them, or nil.
func (s *scan) recordLost(next int64, of *batch.Header) {
	s.txns.recordLost(s.next, next, of)
	if s.watch != nil && next > s.next {
		s.watch.Lost()
	}
}

// extend merges a step with the last one, if both are about the same damage.
func (p *plan) extend(step *storage.RepairStep) bool {
	if len(p.Steps) == 0 {
		return false
	}
	last := &p.Steps[len(p.Steps)-1]
	if last.Kind != step.Kind || last.File != step.File || last.Pos+last.Bytes != step.Pos || last.Next != step.First ||
		last.Reason != step.Reason || last.Producer != step.Producer {
		return false
	}
	last.Bytes, last.Next, last.Batches = last.Bytes+step.Bytes, step.Next, last.Batches+step.Batches
	return true
}

// fillSkipped covers offsets in the middle of a segment for which there is no batch.
func (s *scan) fillSkipped(pos, next int64, reason string) {
	s.cover(storage.RepairStep{Kind: storage.RepairSkip, File: s.from.Paths[segment.KindLog], Pos: pos, First: s.next, Next: next, Producer: batch.NoProducer, Reason: reason}, nil)
}

// fillMissing covers offsets between two segments, or at the log end, with new segments.
func (s *scan) fillMissing(next int64, reason string) error {
	for first := s.next; first < next && s.err == nil; first = s.next {
		if s.out == nil || s.out.base != first { // otherwise there is an empty one already
			s.begin(first, segment.SegmentFiles{Base: first})
		}
		// The indexes of the missing segment may still exist, and are valid.
		gone := segment.SegmentFiles{Base: first}
		for k := segment.KindOffsetIndex; k < segment.KindSnapshot; k++ {
			gone.Paths[k] = s.o.Path(first, k)
		}
		if err := s.txns.segment(s.o.FS, gone); err != nil {
			return err
		}
		end := min(next, first+math.MaxInt32)
		s.cover(storage.RepairStep{Kind: storage.RepairSkip, File: s.o.Path(first, segment.KindLog), First: first, Next: end, Producer: batch.NoProducer, Reason: reason}, nil)
	}
	return s.err
}

// fillOffsets covers the offsets up to next, whose records are lost. of is the header of their batch,
// or nil. It writes again what is known from other files: the last batches of producers,
// without records, and markers. Without the markers readers would wait forever, or skip what
// the producer wrote later.
func (s *scan) fillOffsets(next int64, of *batch.Header) {
	first := s.next
	if s.addDecided(next, of); of == nil || of.IsControl() {
		for _, b := range s.txns.known(first, next) {
			if b.BaseOffset() < s.next {
				continue
			}
			s.fillEmpty(b.BaseOffset(), nil)
			b.Stamp(s.next, s.epochs.likelyEpoch(s.next, s.epochs.before))
			s.add(b)
			of = nil
		}
	}
	s.fillEmpty(next, of)
}

// fillEmpty writes batches without records up to an offset.
func (s *scan) fillEmpty(next int64, of *batch.Header) {
	for _, b := range fillers(s.next, next, s.epochs.entries, s.epochs.before, of) {
		s.add(b)
	}
}

// add appends a new batch to the repaired segment.
func (s *scan) add(b batch.Batch) {
	s.out.write(b)
	s.next = b.NextOffset()
	s.txns.apply(b)
	s.txns.compareSnapshot(s.next)
}
