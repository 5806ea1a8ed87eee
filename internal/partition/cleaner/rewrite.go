package cleaner

import (
	"errors"
	"math"
	"sort"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// SegmentBytesMax is the size of the largest segment: positions in it have 32 bits. Only tests change it.
var SegmentBytesMax int64 = math.MaxInt32

// groupEnd returns the end of the group that begins with the i-th of the first n segments. A group
// has as many segments as would fit into one if nothing were removed. It has at most limit bytes, unless it is
// a single segment.
func (s *State) groupEnd(i, n int, limit int64) int {
	entries := int64(s.IndexBytesMax / index.TimeEntrySize)
	bytesMax := min(limit, s.SegmentBytes, entries*int64(max(s.IndexIntervalBytes, batch.HeaderSize)))
	base, bytes := s.Segments[i].Base, s.Segments[i].Size()
	for i++; i < n; i++ {
		size := s.Segments[i].Size()
		if bytes += size; size > 0 && (bytes > bytesMax || s.endOf(i)-1-base > math.MaxInt32) {
			break
		}
	}
	return i
}

// periodEnd returns the first of the segments [i, j) whose newest record lies in a later period than that of the
// segments before it, or j.
//
// Retention judges a segment by its newest record, so a segment that always took in the next one would never expire.
// The periods are fixed, because a limit on the distance between two segments would move on with each merge. A
// segment from an earlier period may join, because retention cannot remove it before the others anyway.
func (r *run) periodEnd(s *State, i, j int) (int, error) {
	length := max(s.RetentionAge.Milliseconds()/storage.PeriodsPerRetention, 1)
	first := int64(math.MaxInt64) // the period of the first segment that has a batch
	for ; i < j && s.RetentionAge > 0; i++ {
		times, err := s.Segments[i].Times()
		if err != nil {
			return 0, err
		}
		newest, err := r.cleaner.orModified(r.Log, s.Segments[i], times.Max.Timestamp)
		switch {
		case err != nil:
			return 0, err
		case s.Segments[i].Size() == 0:
		case newest/length > first:
			return i, nil
		case first == math.MaxInt64:
			first = newest / length
		}
	}
	return j, nil
}

// group is the second pass of a round over the segments that become one.
type group struct {
	run  *run
	old  []*segment.Segment
	last *segment.Segment // of old, the last one with a batch

	// unchanged is set while the only segment equals its replacement. Until then nothing is written.
	unchanged bool
	aborted   []index.AbortedTxn // the entries of the index up to then
	cleaned   []*segment.Cleaned // more than one only if the result is too large for a segment
	removed   int64              // records
	read      int64              // bytes
	bytes     int64              // of the result
}

// rewrite filters the segments [i, n), and replaces those that change. It returns the first that it has not finished.
func (r *run) rewrite(s *State, i, n int) (int, error) {
	c := r.newScan(s)
	for i < n {
		limit := int64(unlimited)
		if r.pace.isHurried() {
			limit = min(r.pace.allowance()/4, hurriedGroupBytes)
		}
		j, err := r.periodEnd(s, i, s.groupEnd(i, n, limit))
		if err != nil {
			return i, err
		}
		if err := r.pace.expect(s.size(j) - s.size(i)); err != nil {
			return i, err
		}
		j, err = r.fittingEnd(c, i, j)
		if err != nil {
			return i, err
		}
		g := &group{run: r, old: s.Segments[i:j], unchanged: j == i+1}
		if err := g.replace(&c, i); err != nil {
			return i, errors.Join(err, g.discard())
		}
		i = j
	}
	return n, nil
}

// replace writes the replacement of the group, whose first segment is the i-th, and puts it in place.
func (g *group) replace(c *scan, i int) error {
	r := g.run
	for _, s := range g.old {
		if s.Size() > 0 {
			g.last = s
		}
	}
	if !g.unchanged {
		if err := g.create(g.old[0].Base); err != nil {
			return err
		}
	}
	for j := range g.old {
		if _, err := c.segment(i+j, g.batch); err != nil {
			return err
		}
	}
	if err := errors.Join(c.reach(i+len(g.old)), r.pace.step()); err != nil {
		return err
	}
	if len(g.cleaned) > 0 {
		if err := g.finish(); err != nil {
			return err
		}
		r.result.BytesWritten += g.bytes
	}
	r.result.RecordsRemoved += g.removed
	r.freed += g.read - g.bytes
	return nil
}

// batch filters a batch, and writes what stays.
func (g *group) batch(s *source, b batch.Batch) (more bool, err error) {
	f := &g.run.filter
	entry, indexed := index.AbortedTxn{}, false
	if b.IsControl() && (f.isEnding(b) || b.BaseOffset() >= f.end) {
		entry, indexed = abortedAt(s.txns, b.BaseOffset())
	}
	out, err := f.apply(b, s.Segment == g.last && s.pos+int64(len(b)) == s.size)
	if err != nil {
		return false, err
	}
	if g.run.DryRun && b.BaseOffset() < g.run.counted { // an earlier round has counted it
		out = b
	}
	g.read += int64(len(b))
	if g.bytes += int64(len(out)); !b.IsControl() {
		if g.removed += int64(b.RecordCount()); out != nil {
			g.removed -= int64(out.RecordCount())
		}
	}
	if g.run.DryRun {
		return true, nil
	}
	if g.unchanged && (out == nil || &out[0] != &b[0]) {
		if err := g.catchUp(s); err != nil {
			return false, err
		}
	}
	if out != nil && !g.unchanged {
		err = g.write(out)
	}
	if indexed && err == nil {
		err = g.index(entry)
	}
	return true, err
}

// abortedAt returns the entry of an index for the marker at an offset.
func abortedAt(txns *index.Txn, marker int64) (index.AbortedTxn, bool) {
	i := sort.Search(txns.Len(), func(i int) bool { return txns.At(i).Last >= marker })
	if i == txns.Len() || txns.At(i).Last != marker {
		return index.AbortedTxn{}, false
	}
	return txns.At(i), true
}

// catchUp begins the replacement, with the batches before the current one as they are.
func (g *group) catchUp(s *source) (err error) {
	g.unchanged = false
	if err := g.create(s.Base); err != nil {
		return err
	}
	batches, end := s.scanner(s.pos)
	defer end(&err)
	for batches.Next() {
		if err := g.write(batches.Batch()); err != nil {
			return err
		}
	}
	err = batches.Err()
	for i := 0; i < len(g.aborted) && err == nil; i++ {
		err = g.index(g.aborted[i])
	}
	return err
}

func (g *group) create(base int64) error {
	if g.run.DryRun {
		return nil
	}
	c, err := g.run.Log.Create(g.run.ctx, base)
	if err == nil {
		c.Pace = g.run.pace.piece
		g.cleaned = append(g.cleaned, c)
	}
	return err
}

// write appends a batch. Horizons and other compression can make the result larger than its sources.
func (g *group) write(b batch.Batch) error {
	if c := g.cleaned[len(g.cleaned)-1]; c.Size() > 0 && c.Size()+int64(len(b)) > SegmentBytesMax {
		if err := g.create(c.Next()); err != nil {
			return err
		}
	}
	if err := g.cleaned[len(g.cleaned)-1].Append(b); err != nil {
		return err
	}
	return g.run.pace.wrote(len(b))
}

// index adds an aborted transaction to the replacement that has its marker.
func (g *group) index(t index.AbortedTxn) error {
	if g.unchanged {
		g.aborted = append(g.aborted, t)
		return nil
	}
	i := len(g.cleaned) - 1
	for g.cleaned[i].Base > t.Last {
		i--
	}
	return g.cleaned[i].AddAborted(t)
}

// finish makes the replacement durable, and puts it in place.
func (g *group) finish() error {
	defer g.run.pace.exclude(time.Now())
	modified, err := g.run.Log.Modified(g.old[len(g.old)-1])
	for i := 0; i < len(g.cleaned) && err == nil; i++ {
		err = g.cleaned[i].Finish(modified)
	}
	for err == nil && g.run.cleaner.store.Borrowed() { // a swap would make that copy begin again
		err = g.run.pace.sleep(borrowedPause)
	}
	if err == nil {
		err = g.run.checkPolicy()
	}
	if err != nil {
		return err
	}
	return g.run.Log.Replace(g.run.ctx, g.old, g.cleaned)
}

// discard removes a replacement after an error.
func (g *group) discard() error {
	for _, c := range g.cleaned {
		c.Abandon()
	}
	if g.run.DryRun {
		return nil
	}
	return g.run.Log.Discard()
}
