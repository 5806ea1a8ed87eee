package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/repair"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// logCopy implements loghost.Copy.
type logCopy struct {
	log    *Log
	at     Frontiers               // what the copy contains; set by CutCopies
	epochs []checkpoint.EpochEntry // those of the log at that instant; set by CutCopies
	first  int64                   // base offset of the first segment when the copy began
	from   int64                   // first offset that the producer snapshots need; segments are copied from there on
	to     loghost.CopyOptions
	made   loghost.Copied
	spared spared // guarded by the lock of log.copies
}

// beginCopy begins a copy; the caller ends it with End. Until then the log replaces and removes no segments
// and no producer snapshots: a deletion of records raises the log start at once, but the files
// are removed by the next deletion after End. On a full disk they are removed all the same,
// so that the log takes appends again, and the copy fails. See also sender.AllowRemoval.
func (l *Log) beginCopy() *logCopy {
	l.copies.Add(1)
	l.swaps.await()
	c := &logCopy{log: l}
	if segments := l.view.Load().segments; len(segments) > 0 {
		c.first = segments[0].Base
	}
	return c
}

// CutCopies fixes what each of several copies, of different logs, contains: what readers can
// see of all the logs at one instant. That is a prefix of what was published in them. Appends
// wait while the frontiers are read, some nanoseconds per log.
func (inside) CutCopies(copies []loghost.Copy) {
	all := make([]*frontier.Frontiers, len(copies))
	for i, c := range copies {
		all[i] = &c.(*logCopy).log.front
	}
	frontier.AtOneInstant(all, func() {
		for _, begun := range copies {
			c := begun.(*logCopy)
			c.at, c.epochs = c.log.Frontiers(), c.log.epochs.Known()
		}
	})
}

// Write implements loghost.Copy.
func (c *logCopy) Write(ctx context.Context, to loghost.CopyOptions) (loghost.Copied, error) {
	c.to = to
	c.made = loghost.Copied{Points: Points{RecoveryPoint: c.at.HighWatermark, LogStart: c.at.LogStart, HighWatermark: c.at.HighWatermark,
		Listed: c.log.o.host.Points.Listed || c.log.isTiered.Load()}}
	err := c.producers()
	if err == nil {
		err = c.segments(ctx)
	}
	if err == nil {
		err = vfs.WriteTemp(to.FS, filepath.Join(to.Dir, layout.LeaderEpochs), checkpoint.AppendEpochs(nil, c.epochs))
	}
	if rewritten := min(c.log.swaps.rewritten.Load(), c.at.HighWatermark); err == nil && rewritten > 0 {
		err = logscan.WriteRewritten(to.FS, to.Dir, rewritten)
	}
	if err == nil {
		err = c.finish(ctx)
	}
	if err != nil {
		return loghost.Copied{}, fmt.Errorf("copy %s: %w", c.log.o.Partition, vfs.NoSpace(err))
	}
	return c.made, nil
}

// End implements loghost.Copy.
func (c *logCopy) End() { c.log.copies.end(c) }

// producers copies the producer snapshots up to the end of the copy. The newest one and the
// batches after it determine the producer state at that end.
func (c *logCopy) producers() error {
	return c.eachSnapshot(func(name string, b []byte) error { return vfs.WriteTemp(c.to.FS, filepath.Join(c.to.Dir, name), b) })
}

// eachSnapshot calls write with these snapshots, and sets from.
func (c *logCopy) eachSnapshot(write func(name string, b []byte) error) error {
	entries, err := c.to.FS.ReadDir(c.log.o.Dir)
	if err != nil {
		return err
	}
	newest := int64(-1)
	for _, e := range entries {
		n, ok := segment.ParseName(e.Name())
		if !ok || n.Kind != segment.KindSnapshot || n.Suffix != segment.SuffixNone || n.Offset > c.at.HighWatermark {
			continue
		}
		b, err := vfs.ReadFile(c.to.FS, filepath.Join(c.log.o.Dir, e.Name()), logscan.SnapshotMax)
		if errors.Is(err, fs.ErrNotExist) { // its removal was under way when the copy began
			continue
		}
		if err == nil {
			err = write(e.Name(), b)
		}
		if err != nil {
			return err
		}
		newest = max(newest, n.Offset)
	}
	c.from = min(c.at.LogStart, max(newest, 0)) // without a snapshot, from the first segment on
	return nil
}

// errDeleted reports that a segment was removed before it was copied.
var errDeleted = errors.New("log: segments were deleted before they were copied; copy again")

// segments copies the segments from the newest to the oldest, because another process that
// deletes segments meanwhile deletes the oldest.
func (c *logCopy) segments(ctx context.Context) error {
	v, end := c.view(), c.at.HighWatermark
	if len(v.segments) == 0 { // a read-only log does not create the segment that a crash has left it without
		return nil
	}
	last := v.find(end)
	if head := v.segments[0].Base; last < 0 || head > c.first && head > c.from {
		return errDeleted
	}
	for i := last; i >= max(v.find(c.from), 0); i-- {
		next := end // where the segment ends, or the copy
		if i < last {
			next = v.segments[i+1].Base
		}
		err := c.segment(ctx, v.segments[i].Base, next, i == last)
		if errors.Is(err, fs.ErrNotExist) && c.log.o.ReadOnly && i < last {
			if rewritten, e := logscan.ReadRewritten(c.to.FS, c.log.o.Dir); e != nil || rewritten > v.segments[i].Base {
				return segment.ErrReplaced // its records may be in an earlier segment
			}
			if c.log.isTiered.Load() { // the copy may not know that the bucket has its records
				return errDeleted
			}
			c.made.Points.LogStart = max(c.made.Points.LogStart, next)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// segment copies the part of a segment below the offset next.
func (c *logCopy) segment(ctx context.Context, base, next int64, last bool) error {
	s, h, err := c.pin(base)
	if err != nil {
		return err
	}
	defer h.Release()
	sender{c}.Done(s)
	size := s.Size()
	if last {
		if size, err = endBelow(s, h, next); err != nil {
			return err
		}
	}
	offsets, times, err := h.OffsetsBelow(next)
	if err != nil {
		return err
	}
	txns, err := h.TxnsBelow(next)
	if err != nil {
		return err
	}
	path := filepath.Join(c.to.Dir, segment.FileName(base, segment.KindLog))
	c.made.Bytes += size
	// Strictly below: after a crash, the log writes the end of a segment again that ends at its
	// recovery point.
	constant := !last && next < min(c.to.Recorded, c.at.HighWatermark)
	if constant && share(c.to.FS, s.Path(segment.KindLog), path) {
		if err := s.Unreplaced(); err != nil {
			return err
		}
		c.made.Shared += size
	} else if err := copyHead(ctx, c.to.FS, path, h.File, size); err != nil {
		return err
	}
	copied := segment.OpenSealed(&segment.Environment{FS: c.to.FS, Dir: c.to.Dir}, segment.SegmentFiles{Base: base})
	return copied.WriteIndexes(offsets, times, txns)
}

// pin acquires the segment at base from the current list: a truncation above the end of the
// copy may have replaced the last segment.
func (c *logCopy) pin(base int64) (s *segment.Segment, h *segment.Handle, err error) {
	err = c.log.withView(func(*view) error {
		v := c.view()
		i := v.find(base)
		if i < 0 || v.segments[i].Base != base {
			return errDeleted
		}
		s = v.segments[i]
		h, err = sender{c}.Acquire(s)
		return err
	})
	return s, h, err
}

// endBelow returns the position of the first batch at or above offset. It does not need that batch,
// which a truncation may remove meanwhile.
func endBelow(s *segment.Segment, h *segment.Handle, offset int64) (int64, error) {
	if offset <= s.Base {
		return 0, nil
	}
	scan := segment.NewScanner(h.File, s.Seek(h, offset-1), s.Size(), false)
	defer scan.Close()
	for scan.Next() {
		if b := scan.Batch(); b.BaseOffset() >= offset {
			break
		} else if b.NextOffset() >= offset {
			return scan.Pos() + int64(len(b)), nil
		}
	}
	return scan.Pos(), damaged(s, scan.Err())
}

// share makes the content of a file that never changes available at path: as a reflink copy if
// the file system supports that, otherwise as a hard link. It reports whether that worked.
func share(fsys vfs.FS, file, path string) bool {
	if vfs.Clone(fsys, file, path) != nil {
		return vfs.Link(fsys, file, path) == nil
	}
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	return err == nil && errors.Join(f.Sync(), f.Close()) == nil
}

// copyStep is how many bytes are copied between two checks of the context.
const copyStep = 64 << 20

// copyHead copies the first size bytes of a file to a new file and syncs that.
func copyHead(ctx context.Context, fsys vfs.FS, path string, from vfs.File, size int64) error {
	to, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	for pos := int64(0); pos < size && err == nil; pos += copyStep {
		if err = ctx.Err(); err == nil {
			err = logscan.CopyRange(to, pos, from, pos, min(size-pos, copyStep))
		}
	}
	if err == nil {
		err = to.Sync()
	}
	return errors.Join(err, to.Close())
}

// finish opens the copy as after a crash, with all of it below the recovery point, and closes
// it. That writes the producer snapshot at its end, and verifies that the copy can be opened.
func (c *logCopy) finish(ctx context.Context) error {
	o := c.log.o
	options := Options{
		FS: c.to.FS, Dir: c.to.Dir, Partition: o.Partition, Config: c.log.Config(), Now: o.Now, isCopy: true,
		host: loghost.Options{Points: c.made.Points, OwnOnly: c.log.gapless(), TopicID: o.host.TopicID},
	}
	copied, err := owner.Inside(&options).Load()
	if err != nil {
		return err
	}
	if _, err = owner.Inside(copied).Recover(ctx); err == nil {
		c.made.Points, err = copied.shut(ctx)
	}
	err = vfs.SyncCause(err) // The next copy has new files, so the cause matters.
	return errors.Join(err, copied.Abandon())
}

// view returns the segments of the log, preceded by those of the copy that the log has removed.
func (c *logCopy) view() *view {
	v := c.log.view.Load() // first: a segment is handed over before it leaves the log
	c.log.copies.mu.Lock()
	defer c.log.copies.mu.Unlock()
	k := &c.spared
	if len(k.removed) == 0 {
		return v
	}
	if k.next > c.at.HighWatermark {
		return &view{slices.Clip(k.removed)}
	}
	if i := v.find(k.next); i >= 0 && v.segments[i].Base == k.next {
		return &view{slices.Concat(k.removed, v.segments[i:])}
	}
	return v // segments between them are gone
}

// Retention can go on during a slow copy. The log removes its segments as usual, and the copy
// keeps open those that it has not read yet. The space of each is free as soon as the copy is done with it.

// copySet has the copies of a log that are in progress.
type copySet struct {
	atomic.Int32 // their number; no segment is replaced and no producer snapshot is removed until it is 0

	mu       sync.Mutex // guards yielding and their fields spared; held while a segment is opened or closed
	yielding []*logCopy // those that allow the removal of segments
}

// end removes a copy from the set.
func (set *copySet) end(c *logCopy) {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.yielding = slices.DeleteFunc(set.yielding, func(other *logCopy) bool { return other == c })
	c.spared.closeAll()
	set.Add(-1)
}

// blocks reports whether a copy forbids the removal of all segments.
func (set *copySet) blocks() bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	return int(set.Load()) > len(set.yielding)
}

// giveUpSpace closes the removed segments, because the disk is full. The copies that needed them fail.
func (set *copySet) giveUpSpace() {
	set.mu.Lock()
	defer set.mu.Unlock()
	for _, c := range set.yielding {
		c.spared.closeAll()
	}
}

// spareForCopies hands the first n segments to the copies that need them. It returns how many of them the
// caller must remove now. The caller must hold maintainMu.
func (l *Log) spareForCopies(n int) int {
	l.maintainMu.AssertHeld()
	set := &l.copies
	if set.Load() == 0 || l.isFull() {
		return n
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	segments := l.view.Load().segments
	for i, in := range segments[:n] {
		has := func(c *logCopy) bool { return in.Base <= c.at.HighWatermark }
		if slices.ContainsFunc(set.yielding, func(c *logCopy) bool { return has(c) && !c.spared.done[in] && !c.spared.keep(in) }) {
			return i
		}
		for _, c := range set.yielding {
			if has(c) {
				c.spared.removed, c.spared.next = append(c.spared.removed, in), segments[i+1].Base
			}
		}
	}
	return n
}

// keepsFiles reports whether a copy in progress forbids the removal of segments.
func (l *Log) keepsFiles() bool { return l.copies.Load() > 0 && l.copies.blocks() && !l.isFull() }

// isFull reports whether the last append has found no space.
func (l *Log) isFull() bool {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.noSpace
}

// spared is what a copy has of the segments that its log has removed.
type spared struct {
	removed []*segment.Segment // those up to the end of the copy, in order
	next    int64              // the base offset after the last of them
	open    map[*segment.Segment]*segment.Handle
	done    map[*segment.Segment]bool // the copy no longer needs them
}

// sparedOpen counts the removed segments that the copies of this process keep open.
var sparedOpen atomic.Int64

// sparedMax limits sparedOpen. Beyond it, a segment that a copy needs stays in its log, with all after it.
var sparedMax = sync.OnceValue(func() int64 { return int64(min(vfs.DescriptorsMax()/8, 8192)) })

// take returns the handle of a removed segment, which the caller must release, or nil.
func (k *spared) take(in *segment.Segment) *segment.Handle {
	h := k.open[in]
	if h != nil {
		delete(k.open, in)
		sparedOpen.Add(-1)
	}
	return h
}

func (k *spared) close(in *segment.Segment) {
	if h := k.take(in); h != nil {
		_ = h.Release() // it was only read
	}
}

func (k *spared) closeAll() {
	for in := range k.open {
		k.close(in)
	}
}

// keep opens a segment, and reports whether it could.
func (k *spared) keep(in *segment.Segment) bool {
	if k.open[in] != nil {
		return true
	}
	if sparedOpen.Load() >= sparedMax() {
		return false
	}
	h, err := in.AcquireWhole()
	if err != nil { // the copy meets the error itself
		return false
	}
	if k.open == nil {
		k.open = map[*segment.Segment]*segment.Handle{}
	}
	k.open[in] = h
	sparedOpen.Add(1)
	return true
}

// sender hands a Copy to another node of a cluster. It checks every batch that it sends. The bytes
// that its callbacks get are valid until they return.
type sender struct{ copy *logCopy }

// Send returns the sender of a copy of this log, after CutCopies.
func (in inside) Send(c loghost.Copy) sender { return sender{c.(*logCopy)} }

// Frontiers returns what the copy has: the offsets from LogStart to HighWatermark.
func (s sender) Frontiers() Frontiers { return s.copy.at }

// Batches calls emit with the batches from an offset on, as they were appended. With missed they may also
// be compacted, or lie below the log start. Empty batches then stand for those that compaction has removed,
// so that the offsets have no gap.
//
// It returns quorum.ErrNotAsAppended if the batches are gone, or may lack a tombstone or a marker: an older
// copy that is continued with them would keep deleted keys, or transactions that never end.
func (s sender) Batches(from int64, missed bool, emit func([]byte) error) error {
	c := s.copy
	v := c.log.view.Load()
	if from < v.segments[0].Base || from < c.at.LogStart && !missed {
		return quorum.ErrNotAsAppended
	}
	out := continuation{next: from, epoch: batch.None, epochs: c.epochs, gapless: c.log.gapless(), emit: emit}
	switch {
	case !missed:
		out.dropped = c.at.HighWatermark
	case !out.gapless:
		var err error
		if out.dropped, err = cleaner.DroppedBelow(cleaning{c.log}); err != nil {
			return err
		}
	}
	for _, in := range v.segments[v.find(from):] {
		if in.Base >= c.at.HighWatermark {
			break
		}
		if in.Base > out.next { // the cleaner leaves no gap between segments
			return quorum.ErrNotAsAppended
		}
		if err := s.scan(in.Base, from, nil, out.add); err != nil {
			return err
		}
	}
	if out.next != c.at.HighWatermark {
		return quorum.ErrNotAsAppended
	}
	return nil
}

// Files calls emit with the files of the copy, each in one or more consecutive pieces. Loaded with its
// recovery point at the high watermark they are the log.
func (s sender) Files(emit func(name string, piece []byte) error) error {
	c := s.copy
	c.to.FS = c.log.o.FS
	if err := c.eachSnapshot(emit); err != nil {
		return err
	}
	v, end := c.log.view.Load(), c.at.HighWatermark
	last := v.find(end)
	if head := v.segments[0].Base; last < 0 || head > c.first && head > c.from {
		return errDeleted
	}
	for _, in := range v.segments[max(v.find(c.from), 0) : last+1] {
		name := func(k segment.Kind) string { return segment.FileName(in.Base, k) }
		log := name(segment.KindLog)
		indexes := func(h *segment.Handle) error {
			offsets, times, err := h.OffsetsBelow(end)
			if err != nil {
				return err
			}
			txns, err := h.TxnsBelow(end)
			if err != nil {
				return err
			}
			err = errors.Join(emit(name(segment.KindOffsetIndex), offsets.AppendTo(nil, 0)),
				emit(name(segment.KindTimeIndex), times.AppendTo(nil, 0)))
			if err == nil && txns.Len() > 0 { // as in Kafka, an empty one has no file
				err = emit(name(segment.KindTxnIndex), txns.AppendTo(nil, 0))
			}
			return errors.Join(err, emit(log, nil))
		}
		if err := s.scan(in.Base, in.Base, indexes, func(b batch.Batch) error { return emit(log, b) }); err != nil {
			return err
		}
	}
	if rewritten := min(c.log.swaps.rewritten.Load(), end); rewritten > 0 {
		if err := emit(segment.RewrittenName, logscan.AppendRewritten(nil, rewritten)); err != nil {
			return err
		}
	}
	return emit(layout.LeaderEpochs, checkpoint.AppendEpochs(nil, c.epochs))
}

// AllowRemoval lets the log remove segments during the copy, which must read them through Acquire or Write.
func (s sender) AllowRemoval() {
	set := &s.copy.log.copies
	set.mu.Lock()
	defer set.mu.Unlock()
	set.yielding = append(set.yielding, s.copy)
}

// Acquire pins a segment of the copy. If the log has removed it, that succeeds only once.
func (s sender) Acquire(in *segment.Segment) (*segment.Handle, error) {
	h, err := in.AcquireWhole()
	if err != nil {
		set := &s.copy.log.copies
		set.mu.Lock()
		defer set.mu.Unlock()
		if h = s.copy.spared.take(in); h != nil {
			return h, nil
		}
	}
	return h, err
}

// Done records that the copy will not acquire some segments any more.
func (s sender) Done(segments ...*segment.Segment) {
	set, kept := &s.copy.log.copies, &s.copy.spared
	set.mu.Lock()
	defer set.mu.Unlock()
	if kept.done == nil {
		kept.done = map[*segment.Segment]bool{}
	}
	for _, in := range segments {
		kept.done[in] = true
		kept.close(in)
	}
}

// The next methods return the parts of a Copy one by one, for a restore point, which takes only the parts
// that the previous point lacks.

// Segments returns the segments of the copy from the one that contains an offset on, or from the
// first. The last one may have batches beyond the end of the copy. A segment whose batches change
// is replaced by another object. The caller must not modify the list.
func (s sender) Segments(from int64) ([]*segment.Segment, error) {
	c := s.copy
	v := c.view()
	last := v.find(c.at.HighWatermark)
	if head := v.segments[0].Base; last < 0 || head > c.first && head > from {
		return nil, errDeleted
	}
	return v.segments[min(max(v.find(from), 0), last) : last+1], nil
}

// Snapshot returns the newest valid producer snapshot from which the segments of the copy lead to
// its end. If there is none, the file is nil.
func (s sender) Snapshot() (offset int64, file []byte, err error) {
	c := s.copy
	entries, err := c.log.o.FS.ReadDir(c.log.o.Dir)
	if err != nil {
		return 0, nil, err
	}
	for _, e := range slices.Backward(entries) { // the order of the names is that of the offsets
		n, ok := segment.ParseName(e.Name())
		if !ok || n.Kind != segment.KindSnapshot || n.Suffix != segment.SuffixNone || n.Offset > c.at.HighWatermark || n.Offset < c.first {
			continue
		}
		file, err := vfs.ReadFile(c.log.o.FS, filepath.Join(c.log.o.Dir, e.Name()), logscan.SnapshotMax)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrTooLarge) {
			continue
		}
		if err != nil {
			return 0, nil, err
		}
		if _, err := producerstate.ReadSnapshot(file); err == nil { // recovery skips a damaged one too
			return n.Offset, file, nil
		}
	}
	return 0, nil, nil
}

// Epochs returns the file of leader epochs of the copy.
func (s sender) Epochs() []byte { return checkpoint.AppendEpochs(nil, s.copy.epochs) }

// Rewritten returns the offset below which segments of the copy may have been replaced, or 0.
func (s sender) Rewritten() int64 {
	return min(s.copy.log.swaps.rewritten.Load(), s.copy.at.HighWatermark)
}

// Gapless reports whether every offset has a batch, so that only erasure changes old batches.
func (s sender) Gapless() bool { return s.copy.log.gapless() }

// Scan checks the batches of an acquired segment from a position on, and calls each with them
// until it returns false. The batch at pos must begin at offset next or, with gaps, after it.
func (s sender) Scan(in *segment.Segment, h *segment.Handle, pos, next int64, each func(batch.Batch) bool) error {
	l, size := s.copy.log, in.Size()
	scan := segment.NewScanner(h.File, pos, size, true)
	defer scan.Close()
	sequence := segment.NewSequence(h.File, in.Base, size, next, l.gapless())
	for scan.Next() {
		b := scan.Batch()
		if err := errors.Join(sequence.Accept(b, scan.Pos()), l.checkEpoch(b)); err != nil {
			return &CorruptionError{File: in.Path(segment.KindLog), Pos: scan.Pos(), Offset: -1, ReadableFrom: -1, Err: err}
		}
		if !each(b) {
			return nil
		}
	}
	return damaged(in, scan.Err())
}

// scan pins a segment and calls first, which may be nil. Then it calls each for the batches of the copy
// that end after an offset.
func (s sender) scan(base, from int64, first func(*segment.Handle) error, each func(batch.Batch) error) error {
	c := s.copy
	in, h, err := c.pin(base)
	if err != nil {
		return err
	}
	defer h.Release()
	if first != nil {
		if err := first(h); err != nil {
			return err
		}
	}
	size, err := endBelow(in, h, c.at.HighWatermark)
	if err != nil {
		return err
	}
	pos := int64(0)
	if from > base {
		pos = in.Seek(h, from)
	}
	scan := segment.NewScanner(h.File, pos, size, true)
	defer scan.Close()
	sequence := segment.NewSequence(h.File, base, size, -1, c.log.gapless())
	for scan.Next() {
		b := scan.Batch()
		if err := errors.Join(sequence.Accept(b, scan.Pos()), c.log.checkEpoch(b)); err != nil {
			return &CorruptionError{File: in.Path(segment.KindLog), Pos: scan.Pos(), Offset: -1, ReadableFrom: -1, Err: err}
		}
		if b.NextOffset() <= from {
			continue
		}
		if err := each(b); err != nil {
			return err
		}
	}
	return damaged(in, scan.Err())
}

// continuation turns stored batches into those that continue another copy of the log.
type continuation struct {
	next    int64 // where that copy ends
	epoch   int32 // of the last batch
	dropped int64 // below this offset, only batches as they were appended will do
	gapless bool
	epochs  []checkpoint.EpochEntry
	emit    func([]byte) error
}

// add emits a batch that ends above next, and fills the gap before it.
func (c *continuation) add(b batch.Batch) error {
	gapEnd := b.BaseOffset()
	isFiller := b.RecordCount() == 0 && b.ProducerID() == batch.None
	if isFiller && gapEnd < c.next { // the other copy has some of the batches for which it stands
		gapEnd = b.NextOffset()
	}
	thinned := gapEnd > c.next || int64(b.RecordCount()) <= int64(b.LastOffsetDelta()) || b.HasDeleteHorizon()
	if gapEnd < c.next || thinned && c.next < c.dropped || c.gapless && b.BaseOffset() > c.next || len(b) > quorum.BatchBytesMax {
		return quorum.ErrNotAsAppended
	}
	for _, filler := range repair.Fillers(c.next, gapEnd, c.epochs, c.epoch) {
		if err := c.emit(filler); err != nil {
			return err
		}
	}
	if c.next, c.epoch = b.NextOffset(), b.LeaderEpoch(); gapEnd == c.next {
		return nil
	}
	return c.emit(b)
}
