package cleaner

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// ErrBusy reports that EraseBelow has done nothing, because the log is being cleaned or its first
// segment cannot be replaced yet.
var ErrBusy = errors.New("the log cannot be rewritten now")

// partBytesMin is the size of the first part into which EraseBelow splits a segment.
const partBytesMin = 256 << 10

// EraseBelow rewrites the first segment of a log without the records below start, which must not be
// above the log start. It returns how many bytes it wrote; 0 if there is no such record.
//
// It splits a large segment into parts that double in size. A later call therefore rewrites only a part
// that is about as large as all that was deleted before it. The first part may end at or below start.
//
// Each batch keeps its header and all markers stay, so offsets, producers and transactions are as
// before. The topic need not be compacted. emptyJournal must remove the segment from the commit
// journal; it is called only if the segment is replaced. If the copy does not fit, the error is a *SpaceError.
// If it cannot end before the deadline of Hurry, the error is ErrNoTime.
func (c *Cleaner) EraseBelow(ctx context.Context, t Target, start int64, emptyJournal func() error) (int64, error) {
	if !c.claim(t.Log) {
		return 0, ErrBusy
	}
	defer c.unclaim(t.Log)
	e := &erasure{start: start, Target: t, cleaner: c, ctx: ctx}
	e.pace = pace{ctx: ctx, limit: c.options.BytesPerSecond, bandwidth: c.bandwidth, deadline: &c.deadline}
	e.pace.begin(t.Log)
	defer e.filter.close()
	if due, err := e.isDue(); !due || err != nil {
		return 0, err
	}
	s, err := t.Log.State()
	if err == nil {
		err = e.checkSpace(&s)
	}
	if err == nil {
		s, err = t.Log.SecureFirst(ctx)
	}
	if err != nil || s.Segments[0].Base >= start { // retention may have removed the segment meanwhile
		return 0, err
	}
	if s.sealedEnd() < s.endOf(0) || len(s.Segments) == 1 {
		return 0, ErrBusy
	}
	if err := emptyJournal(); err != nil {
		return 0, err
	}
	if _, compacted := c.store.Target(t.Partition); compacted {
		if err := e.noteDropping(0); err != nil {
			return 0, err
		}
	}
	if _, err := t.Log.Prepare(ctx, s.endOf(0), false); err != nil {
		return 0, err
	}
	if err = e.replace(&s); err == nil {
		if e.pace.limit > 0 { // Small segments end no step, but many of them must keep to the limit too.
			_ = e.pace.step() // The segment is replaced, even if ctx ends now.
		}
		return e.written, nil
	}
	for _, part := range e.parts {
		part.Abandon()
	}
	discarded := t.Log.Discard() // first, because the disk may be full
	return 0, errors.Join(e.explain(&s, err), discarded)
}

// claim keeps runs away from a log until unclaim, and returns false if one is in progress. It does not
// count as one of the runs that Options.Parallelism limits, which can take hours.
func (c *Cleaner) claim(l Log) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running[l] != nil {
		return false
	}
	c.running[l] = make(chan struct{})
	return true
}

func (c *Cleaner) unclaim(l Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.running[l])
	delete(c.running, l)
}

// erasure is one call of EraseBelow.
type erasure struct {
	run
	start    int64
	modified time.Time          // of the segment, which all parts keep
	parts    []*segment.Cleaned // all but the last are finished
	limit    int64              // the size at which the last part ends
	written  int64
}

// isDue reports whether the first segment has a record below the start.
func (e *erasure) isDue() (due bool, err error) {
	s, err := e.Log.State()
	if err != nil || s.Segments[0].Base >= e.start {
		return false, err
	}
	c := e.newScan(&s)
	_, err = c.segment(0, func(_ *source, b batch.Batch) (bool, error) {
		out, err := e.erased(b)
		due = err == nil && &out[0] != &b[0]
		return !due && b.NextOffset() < e.start, err
	})
	return due, err
}

// replace writes the parts of the first segment, and puts them in its place.
func (e *erasure) replace(s *State) (err error) {
	if e.modified, err = e.Log.Modified(s.Segments[0]); err != nil {
		return err
	}
	e.pace.begin(e.Log) // The time of the preparations says nothing about the rate.
	if err := e.pace.expect(s.size(1) + s.bytes(e.start, s.endOf(0))); err != nil {
		return err
	}
	e.limit = partBytesMin
	if err := e.beginPart(s.Segments[0].Base); err != nil {
		return err
	}
	c := e.newScan(s)
	if _, err := c.segment(0, e.copyBatch); err != nil {
		return err
	}
	if err = c.reach(1); err == nil {
		err = e.last().Finish(e.modified)
	}
	for err == nil && e.cleaner.store.Borrowed() { // a swap would make that copy begin again
		err = e.pace.sleep(borrowedPause)
	}
	if err != nil {
		return err
	}
	return e.Log.Replace(e.ctx, s.Segments[:1], e.parts)
}

func (e *erasure) last() *segment.Cleaned { return e.parts[len(e.parts)-1] }

func (e *erasure) beginPart(base int64) error {
	part, err := e.Log.Create(e.ctx, base)
	if err == nil {
		part.Pace, part.Lossless = e.pace.piece, true
		e.parts = append(e.parts, part)
	}
	return err
}

// splitBefore begins the next part if the last one is full, unless little of the segment is left. The
// headers of deleted batches stay together, and get a part of their own if they fill one.
func (e *erasure) splitBefore(s *source, b batch.Batch) error {
	part := e.last()
	if part.Size() < e.limit || b.NextOffset() <= e.start {
		return nil
	}
	if part.Next() > e.start {
		if s.size-s.pos < e.limit {
			return nil
		}
		e.limit *= 2
	}
	if err := part.Finish(e.modified); err != nil {
		return err
	}
	return e.beginPart(part.Next())
}

// copyBatch appends what stays of a batch to the replacement.
func (e *erasure) copyBatch(s *source, b batch.Batch) (more bool, err error) {
	if err := e.splitBefore(s, b); err != nil {
		return false, err
	}
	out, err := e.erased(b)
	if err == nil {
		e.written += int64(len(out))
		err = e.last().Append(out)
	}
	if err == nil && b.IsControl() {
		if entry, aborted := abortedAt(s.txns, b.BaseOffset()); aborted {
			err = e.last().AddAborted(entry)
		}
	}
	if err != nil {
		return false, err
	}
	return true, e.pace.wrote(len(out))
}

// erased returns a batch without its records below the start: b itself if it has none, or else bytes
// that are valid until the next call.
func (e *erasure) erased(b batch.Batch) (batch.Batch, error) {
	if b.BaseOffset() >= e.start || b.IsControl() || b.RecordCount() == 0 {
		return b, nil
	}
	f := &e.filter
	if b.LastOffset() >= e.start {
		s, err := e.from(b)
		switch {
		case err != nil:
			return nil, err
		case s.count == b.RecordCount():
			return b, nil
		case s.count > 0:
			return f.encode(b, &s, nil)
		}
	}
	copy(f.empty[:], b)
	setHeader(f.empty[:], b.Attributes()&^(attrCodec|attrHorizon), batch.None, b.MaxTimestamp(), 0)
	return f.empty[:], nil
}

// from selects the records of a batch from the start on.
func (e *erasure) from(b batch.Batch) (s selection, err error) {
	if s, err = e.filter.unpack(b); err != nil {
		return s, err
	}
	dropped := int32(0) // bytes
	for {
		records, err := e.filter.records.next()
		if err != nil {
			return s, err
		}
		if len(records) == 0 {
			break
		}
		for i := range records {
			if r := &records[i]; b.BaseOffset()+int64(r.offsetDelta) < e.start {
				dropped = r.end
			} else {
				s.count, s.maxTimestamp = s.count+1, max(s.maxTimestamp, b.BaseTimestamp()+r.timestampDelta)
			}
		}
	}
	kept, err := s.beginCopy(b, len(s.body))
	if err == nil {
		s.endCopy(append(kept, s.body[dropped:]...))
	}
	return s, err
}
