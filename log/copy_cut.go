package log

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file has the parts of a Copy one by one, for a restore point, which takes only the parts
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
