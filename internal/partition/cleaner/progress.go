package cleaner

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
)

// Each node of a cluster cleans its own copy of a log, and a reader may move from one node to another.
// If it has read an old value on the first node, the next node must still have the tombstone. So a
// tombstone or marker is removed only below the settled offset of every node: the offset up to which
// that node had cleaned at least TombstoneAge ago. For the markers of commits, their shorter age applies.

// mark records that a log was clean below an offset from a time on, in ms.
type mark struct{ offset, time int64 }

// progress is the recent marks of a log, by ascending offset. Without a mark the settled offset is
// lower, so it is always safe to drop one.
type progress []mark

const (
	// marksPerAge limits the marks within one TombstoneAge. The settled offset is late by at most
	// the time between two of them.
	marksPerAge = 8
	// marksMax limits the marks of a log whose clock or TombstoneAge keeps changing.
	marksMax = 4 * marksPerAge
)

// settled returns the offset below which the log was clean at a cutoff.
func (p progress) settled(then clock.Cutoff) (offset int64) {
	for _, m := range p {
		if then.IsOld(m.time) {
			offset = m.offset
		}
	}
	return offset
}

// with returns the progress of a log that is now clean below m.offset, which may be lower than before.
// The cutoff then is that of TombstoneAge. Marks within commitAgeMax stay denser, for the markers of commits.
func (p progress) with(m mark, then clock.Cutoff, age time.Duration) progress {
	if i := slices.IndexFunc(p, func(old mark) bool { return old.offset >= m.offset }); i >= 0 {
		return append(p[:i:i], mark{m.offset, p[i].time})
	}
	for len(p) > 1 && (then.IsOld(p[1].time) || len(p) >= marksMax) {
		p = p[1:]
	}
	p = append(slices.Clone(p), m)
	for i := len(p) - 2; i > 0; i-- {
		gapMax := age.Milliseconds() / marksPerAge
		if m.time-p[i+1].time < commitAgeMax.Milliseconds() {
			gapMax = min(gapMax, commitAgeMax.Milliseconds()/2)
		}
		if p[i+1].time-p[i-1].time < gapMax {
			p = slices.Delete(p, i, i+1)
		}
	}
	return p
}

// stored is what a node keeps in a file about the cleaning of its copy.
type stored struct {
	marks progress
	// dropped is an offset from which on the copy has lost no tombstone and no marker. It rises before
	// they are removed. A node whose log ends at or above it can continue with the compacted batches.
	dropped int64
}

// The file oncelog.cleaned has the version byte 2, dropped in eight bytes, up to 32 marks with an offset and a time of
// eight bytes each, and the CRC-32 (IEEE) of all that. Numbers are big-endian. From the offset dropped on, this node
// has removed no tombstone or marker. The file is not included in copies or backups.
//
// Version 1 lacks dropped, and the offset of oncelog.compacted is then used. A release that knows only that version
// replaces the file before it removes a tombstone, so dropped is never stale.
const (
	progressVersion = 2
	markBytes       = 16
	unknown         = -1
	// ProgressBytesMax is the greatest size of the stored progress of a log.
	ProgressBytesMax = 1 + 8 + marksMax*markBytes + 4
)

func (s stored) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{progressVersion}, uint64(s.dropped))
	for _, m := range s.marks {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(m.offset)), uint64(m.time))
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decodeStored returns no marks and an unknown offset if b is empty, damaged or of a later version.
func decodeStored(b []byte) stored {
	s, _ := decodeChecked(b)
	return s
}

// Mark records that a log was clean below an offset from a time on.
type Mark struct{ Offset, UnixMilli int64 }

// ReadProgress returns the content of the file, for tools. dropped is -1 if the file does not have it.
func ReadProgress(b []byte) (dropped int64, marks []Mark, err error) {
	s, isValid := decodeChecked(b)
	if !isValid {
		return unknown, nil, errors.New("its size, version or checksum is wrong")
	}
	for _, m := range s.marks {
		marks = append(marks, Mark{m.offset, m.time})
	}
	return s.dropped, marks, nil
}

func decodeChecked(b []byte) (s stored, isValid bool) {
	s, end := stored{dropped: unknown}, len(b)-4
	if end < 1 || binary.BigEndian.Uint32(b[end:]) != crc32.ChecksumIEEE(b[:end]) {
		return s, false
	}
	marks := b[1:end]
	switch {
	case b[0] == progressVersion && len(marks)%markBytes == 8:
		s.dropped, marks = int64(binary.BigEndian.Uint64(marks)), marks[8:]
	case b[0] != 1 || len(marks)%markBytes != 0:
		return s, false
	}
	for m := range slices.Chunk(marks, markBytes) {
		s.marks = append(s.marks, mark{int64(binary.BigEndian.Uint64(m)), int64(binary.BigEndian.Uint64(m[8:]))})
	}
	return s, true
}

// load reads the file of a log. If that does not say what was dropped, all that was rewritten counts, and
// known is false.
func load(l Log) (s stored, known bool, err error) {
	b, err := l.Progress()
	if s = decodeStored(b); err != nil || s.dropped != unknown {
		return s, true, err
	}
	state, err := l.State()
	s.dropped = state.Rewritten
	return s, false, err
}

// DroppedBelow returns an offset from which on a log has lost no tombstone and no marker to compaction.
func DroppedBelow(l Log) (int64, error) {
	s, _, err := load(l)
	return s.dropped, err
}

// noteDropping records in a cluster that tombstones and markers below an offset may be removed. With 0
// it fixes what was dropped so far, which must precede Log.Prepare.
func (r *run) noteDropping(below int64) error {
	if r.DryRun || !r.cleaner.store.InCluster() {
		return nil
	}
	s, known, err := load(r.Log)
	if err != nil || known && below <= s.dropped {
		return err
	}
	s.dropped = max(s.dropped, below)
	return r.Log.SetProgress(r.ctx, s.encode())
}

// ExpectCompacted prepares a log for batches below end that another node has compacted. A repair must not
// take them for batches as they were appended.
func (c *Cleaner) ExpectCompacted(ctx context.Context, l Log, end int64) error {
	r := run{Log: l, cleaner: c, ctx: ctx}
	if err := r.noteDropping(0); err != nil {
		return err
	}
	return l.MarkRewritten(ctx, end)
}

// noteCleaned records in a cluster how far a log is clean now.
func (c *Cleaner) noteCleaned(ctx context.Context, t *Target) error {
	if !c.store.InCluster() {
		return nil
	}
	s, offset, err := c.progress(t)
	if n := len(s.marks); err != nil || n == 0 && offset == 0 || n > 0 && s.marks[n-1].offset == offset {
		return err
	}
	age := t.Policy.withDefaults().TombstoneAge
	s.marks = s.marks.with(mark{offset, c.clock.Now()}, c.clock.Cutoff(age), age)
	return t.Log.SetProgress(ctx, s.encode())
}

// progress returns the file of a log, and its first dirty offset or 0 if all of it is dirty.
func (c *Cleaner) progress(t *Target) (p stored, offset int64, err error) {
	s, err := t.Log.State()
	if err != nil {
		return p, 0, err
	}
	if offset = c.firstDirty(t, &s); offset == s.Segments[0].Base {
		offset = 0
	}
	p, _, err = load(t.Log)
	return p, offset, err
}

// Settled returns the offset below which this node had cleaned a log at least TombstoneAge ago, and
// has it clean still. With forCommits, the age of the markers of commits applies instead.
func (c *Cleaner) Settled(t Target, forCommits bool) (int64, error) {
	p, offset, err := c.progress(&t)
	return min(offset, p.marks.settled(c.clock.Cutoff(t.Policy.age(forCommits)))), err
}

// removable returns the offset below which a round may remove the tombstones and markers whose horizon
// has passed. The log is clean below from.
func (r *run) removable(from int64, forCommits bool) (int64, error) {
	c := r.cleaner
	if !c.store.InCluster() {
		return from, nil
	}
	if !r.DryRun { // a mark must not outlive a setback of the first dirty offset
		if err := c.noteCleaned(r.ctx, &r.Target); err != nil {
			return 0, err
		}
	}
	own, err := c.Settled(r.Target, forCommits)
	if err != nil || own == 0 {
		return 0, err
	}
	below := min(from, own, c.store.SettledElsewhere(r.ctx, r.Target, forCommits))
	return below, r.noteDropping(below)
}
