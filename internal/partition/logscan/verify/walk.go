package verify

import (
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// follow checks during the scan that each batch follows the previous one.
//
// A log that was not compacted has no gaps. A gap inside a file that is followed by a fitting
// batch proves that the log was compacted. Neither lost bytes nor a damaged base offset cause
// that, because the batch after a base offset that is too high has a lower one. A gap before
// the last batch proves nothing: only the recorded log end can show that its base offset is
// wrong.
type follow struct {
	next    int64            // next expected offset
	unsure  bool             // next is unknown because of damage
	pending *storage.Finding // a gap that is not proven to be due to compaction
	broken  int64            // end position of the last damage in this segment's file
	gone    bool             // all segments before the current one were deleted during the check
	head    int64            // base offset of the first existing segment
	unread  int64            // bytes that were not reported as progress yet
}

// start prepares the walk.
func (v *verifier) start() {
	r, listing := &v.report, v.walk.Listing
	r.Segments, r.LogStart = len(listing.Segments), max(v.src.Points.LogStart, v.first())
	v.follow.head, v.walk.Epochs = v.first(), v.epochs.entries
	if n := len(listing.Snapshots); n > 0 && !v.src.Gaps.None() && (v.src.Clean || listing.Snapshots[n-1] == v.point) {
		if b, err := vfs.ReadFile(v.src.FS, listing.SnapshotPath(listing.Snapshots[n-1]), logscan.SnapshotMax); err == nil {
			if _, table, err := parseSnapshot(b); err == nil { // otherwise a finding follows when the walk reaches it
				v.src.Gaps.Kept = logscan.KeptOffsets(table)
			}
		}
	}
	v.replay.start(v)
}

// first returns the offset at which the first segment begins, or the log start if there is none.
func (v *verifier) first() int64 {
	if segments := v.walk.Listing.Segments; len(segments) > 0 {
		return segments[0].Base
	}
	return v.src.Points.LogStart
}

// deletedMeanwhile notes a segment that a log in use has deleted or trimmed during the check.
func (v *verifier) deletedMeanwhile(f segment.SegmentFiles) (inUse bool) {
	if v.src.Clean {
		return false
	}
	v.addFinding(finding(storage.SeverityNote, storage.FindingFile, f.Paths[segment.KindLog], -1, f.Base, "the segment was deleted or trimmed meanwhile: the directory is in use"))
	v.follow.unsure, v.follow.gone = true, true
	return true
}

// Gap implements logscan.Visitor.
func (v *verifier) Gap(g logscan.Gap, d *logscan.Damage) error {
	end, base := d.Offset, d.ReadableFrom
	at := position{file: v.src.Path(base, segment.KindLog), offset: min(end, base)}
	v.resolveGap(base > end)
	switch {
	case base < end:
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingOffsets, "%s", boundaryText(end, base)))
		v.replay.reset(base)
	case g == logscan.GapDamage && v.src.Gaps.Chained:
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingOffsets, "%s: the cleaner leaves no gap between segments", boundaryText(end, base)))
	case g == logscan.GapDamage && (v.src.Clean || v.src.Gaps.Settled) && !v.src.Gaps.None():
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingOffsets, "%s: Kafka compacts less than that", boundaryText(end, base)))
	case g == logscan.GapDamage:
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingOffsets, "%s, and nothing shows that the partition was compacted", boundaryText(end, base)))
	case g == logscan.GapUnproven:
		v.findUnlessCompacted(at.finding(v.severityAt(end, storage.SeverityWarning), storage.FindingOffsets, "%s, and nothing shows that the partition was compacted", boundaryText(end, base)))
	}
	return nil
}

// boundaryText describes a segment that begins at base after one that ends elsewhere.
func boundaryText(end, base int64) string {
	if base < end {
		return fmt.Sprintf("the segment begins at offset %d, the one before it ends at %d", base, end)
	}
	return fmt.Sprintf("offsets %d to %d are missing before the segment", end, base-1)
}

// Segment implements logscan.Visitor.
func (v *verifier) Segment(i int, f segment.SegmentFiles, _ vfs.File) (start logscan.Place, err error) {
	if v.indexes, err = v.openIndexes(i, f); err != nil {
		return start, err
	}
	w := &v.follow
	if w.gone { // the log begins with this one
		w.head, w.gone = f.Base, false
		v.replay.reset(f.Base)
	}
	if w.unsure {
		w.pending = nil
	}
	v.resolveGap(true)
	w.next, w.unsure, w.broken = f.Base, false, 0
	return logscan.Place{Offset: f.Base}, nil
}

// SegmentEnd implements logscan.Visitor.
func (v *verifier) SegmentEnd(end logscan.Place) error {
	v.indexes.torn = v.indexes.torn || end.Pos < v.indexes.f.Size
	v.indexes.finish(v.follow.next)
	return v.progress()
}

// progressBytes is how often progress is reported and the context is checked.
const progressBytes = 1 << 20

func (v *verifier) progress() error {
	if v.vo.Progress != nil && v.follow.unread > 0 {
		v.vo.Progress(v.follow.unread)
	}
	v.follow.unread = 0
	return v.ctx.Err()
}

// Batch implements logscan.Visitor.
func (v *verifier) Batch(b batch.Batch, pos int64) (next int64, err error) {
	w, at := &v.follow, v.position(pos, b.BaseOffset())
	if w.unsure {
		v.replay.reset(at.offset)
	} else if v.resolveGap(true); at.offset > w.next {
		gap := at.finding(v.severityAt(w.next, storage.SeverityWarning), storage.FindingOffsets,
			"the batch has base offset %d where %d follows, and nothing shows that the partition was compacted", at.offset, w.next)
		w.pending = &gap
	}
	if int64(b.RecordCount()) <= int64(b.LastOffsetDelta()) {
		v.proveCompacted()
	}
	w.next, w.unsure = b.NextOffset(), false
	if err := v.checkBatch(b, at); err != nil {
		return 0, err
	}
	return w.next, v.replay.batch(v, b, at, v.indexes)
}

// checkBatch makes the checks of a whole batch that do not depend on its place in the log.
func (v *verifier) checkBatch(b batch.Batch, at position) error {
	v.report.Batches++
	v.report.Bytes += int64(len(b))
	if v.each != nil {
		v.each(b)
	}
	v.epochs.check(v, b, at)
	v.records.check(v, b, at)
	v.indexes.batch(b, at.pos)
	if v.follow.unread += int64(len(b)); v.follow.unread < progressBytes {
		return nil
	}
	return v.progress()
}

// Damage implements logscan.Visitor.
func (v *verifier) Damage(d *logscan.Damage) (logscan.Place, error) {
	if d.Batch != nil {
		return v.misplaced(d)
	}
	if err := v.walk.FindReadable(d); err != nil {
		return logscan.Place{}, err
	}
	again := logscan.Place{Pos: d.To, Offset: d.ReadableFrom}
	if d.To == v.indexes.f.Size || d.ReadableFrom < 0 {
		again.Pos, v.indexes.torn = 0, true
	}
	v.addFinding(v.position(d.Pos, d.Offset).finding(storage.SeverityDamage, storage.FindingBatch, "%v; %s", d.Err, readableText(again)))
	v.resolveGap(true)
	v.follow.unsure, v.follow.broken = true, d.To
	v.replay.reset(d.Offset)
	return logscan.Place{Pos: d.To, Offset: logscan.Unknown}, nil
}

// misplaced reports a whole batch whose offset or leader epoch does not fit its neighbours.
func (v *verifier) misplaced(d *logscan.Damage) (resume logscan.Place, err error) {
	b, at, before := d.Batch, v.position(d.Pos, d.Batch.BaseOffset()), v.report.Damage
	resume = logscan.Place{Pos: d.Pos + int64(len(b)), Offset: logscan.Unknown}
	stale := errors.Is(d.Err, segment.ErrStaleLeaderEpoch)
	if stale && at.offset == d.Offset {
		resume.Offset, err = v.Batch(b, d.Pos)
	} else {
		v.resolveGap(false)
		v.follow.next, v.follow.unsure = b.NextOffset(), true
		v.replay.reset(d.Offset)
		err = v.checkBatch(b, at)
	}
	if !stale {
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingOffsets, "%v", d.Err))
	} else if v.report.Damage == before { // the file of epochs does not show it
		v.addFinding(at.finding(storage.SeverityDamage, storage.FindingEpochs, "%v", d.Err))
	}
	return resume, err
}

// readableText describes the next whole batch in a file after one that is not.
func readableText(again logscan.Place) string {
	if again.Pos == 0 {
		return "nothing readable follows in the file"
	}
	return fmt.Sprintf("readable again at byte %d, offset %d", again.Pos, again.Offset)
}

// reportCuts reports what recovery removes. The cut that ends the log stands for those after it.
func (v *verifier) reportCuts(end *logscan.End) {
	cuts := end.Cuts
	// Recovery refuses a log that ends before the journal does, and cuts nothing.
	refused := slices.ContainsFunc(end.Missing, func(m logscan.Missing) bool { return m.Kind == storage.FindingMemory })
	for i, c := range cuts {
		at, rest := position{c.Files.Paths[segment.KindLog], c.Pos, c.Offset}, c.Files.Size-c.Pos
		switch {
		case c.Zeros && c.Whole:
			v.addFinding(finding(storage.SeverityNote, storage.FindingFile, at.file, -1, at.offset, "nothing was ever written into the segment, and the log went on without it; recovery removes it"))
			continue
		case c.Zeros && !c.ValidAfter:
			v.resolveGap(true)
			v.addFinding(at.finding(storage.SeverityNote, storage.FindingTail, "%d zero bytes follow the last batch: allocated, never written", rest))
			continue
		case c.Err == logscan.ErrNotJournaled, end.Unjournaled && c.ValidAfter:
			v.addFinding(finding(storage.SeverityNote, storage.FindingMemory, v.src.Dir, -1, v.follow.next,
				fmt.Sprintf("batches from offset %d on are not in the journal: they were not acknowledged, and recovery cuts them", v.follow.next)))
		case refused && c.Whole:
			v.addFinding(at.finding(storage.SeverityDamage, storage.FindingOffsets, "%s", boundaryText(v.follow.next, c.Offset)))
		case refused:
			v.addFinding(at.finding(storage.SeverityDamage, storage.FindingBatch, "%v; %s", c.Err, readableText(c.Again)))
		case c.Whole:
			at.offset = min(at.offset, v.follow.next)
			v.addFinding(at.finding(storage.SeverityWarning, storage.FindingOffsets, "%s; recovery cuts it and all after it, and keeps a copy", boundaryText(v.follow.next, c.Offset)))
		case c.ValidAfter:
			v.addFinding(at.finding(storage.SeverityWarning, storage.FindingTail, "%v; %s; recovery cuts %d bytes of the file and %d later segments, and keeps a copy",
				c.Err, readableText(c.Again), rest, len(cuts)-1-i))
		default:
			v.addFinding(at.finding(storage.SeverityNote, storage.FindingTail, "torn tail of %d bytes, which recovery cuts, keeping a copy: %v", rest, c.Err))
		}
		v.resolveGap(c.Offset >= v.follow.next)
		return
	}
}

// resolveGap resolves the pending gap. fits reports whether the batch after it fits what
// follows.
func (v *verifier) resolveGap(fits bool) {
	gap := v.follow.pending
	v.follow.pending = nil
	switch {
	case gap == nil:
	case fits:
		v.proveCompacted()
	default:
		v.findUnlessCompacted(*gap)
	}
}

// proveCompacted records that the log was compacted.
func (v *verifier) proveCompacted() { v.compacted, v.excused = true, nil }

// position is the location of a batch, for findings.
type position struct {
	file   string
	pos    int64
	offset int64
}

func (p position) finding(s storage.Severity, kind, format string, args ...any) storage.Finding {
	return finding(s, kind, p.file, p.pos, p.offset, fmt.Sprintf(format, args...))
}

// position returns a location in the current segment.
func (v *verifier) position(pos, offset int64) position {
	return position{v.indexes.f.Paths[segment.KindLog], pos, offset}
}
