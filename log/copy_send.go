package log

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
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
)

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
