package logscan

import (
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// HasBytes reports whether the cut removes anything but unwritten space.
func (c Cut) HasBytes() bool { return !c.Zeros && c.Files.Size > c.Pos }

// isUnjournaled reports whether the cuts are explained by a crash between the write of a segment and
// the journal's run that would have referred to it; see End.Unjournaled.
func (w *Walk) isUnjournaled() (bool, error) {
	s, e := w.Source, &w.end
	if s.Member || e.Offset != s.limit() || len(e.Missing) > 0 || !slices.ContainsFunc(e.Cuts, Cut.HasBytes) {
		return false, nil
	}
	// The file of recovery points has no checksum, so the other files must agree with it.
	beyond := func(offset int64) bool { return offset > e.Offset }
	if beyond(s.Points.HighWatermark) || beyond(s.Gaps.Rewritten) || slices.ContainsFunc(w.Listing.Snapshots, beyond) {
		return false, nil
	}
	for _, c := range e.Cuts {
		if objects, err := s.indexObjects(c.Files, e.Offset); objects || err != nil {
			return false, err
		}
	}
	return true, nil
}

// indexObjects reports whether the offset index of a segment shows that the batches from end on may
// have been acknowledged. A store writes entries only for durable batches, and no unused space. Kafka
// keeps unused space in the index of its active segment until it stops cleanly.
func (s *Source) indexObjects(f segment.SegmentFiles, end int64) (bool, error) {
	path := f.Paths[segment.KindOffsetIndex]
	if path == "" {
		return false, nil
	}
	b, err := vfs.ReadFile(s.FS, path, SmallFileMax)
	switch {
	case errors.Is(err, fs.ErrNotExist): // a running store has removed it
		return false, nil
	case errors.Is(err, vfs.ErrTooLarge):
		return true, nil
	case err != nil:
		return false, err
	}
	var unused [index.OffsetEntrySize]byte
	if n := len(b) - len(unused); n >= 0 && slices.Equal(b[n:], unused[:]) {
		return true, nil
	}
	last, ok := index.LoadOffset(f.Base, b, math.MaxInt64, math.MaxInt64).Last()
	return ok && last.Offset >= end, nil
}
