package logscan

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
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
	// The file of recovery points has no checksum, so the other files must agree with it. Indexes prove
	// nothing, because a checkpoint also writes the entries of batches that are not durable yet.
	beyond := func(offset int64) bool { return offset > e.Offset }
	if beyond(s.Points.HighWatermark) || beyond(s.Gaps.Rewritten) || slices.ContainsFunc(w.Listing.Snapshots, beyond) {
		return false, nil
	}
	for _, c := range e.Cuts {
		if kafka, err := s.wasActiveInKafka(c.Files); kafka || err != nil {
			return false, err
		}
	}
	return true, nil
}

// wasActiveInKafka reports whether the offset index of a segment ends in unused space. Kafka keeps such
// space in the index of its active segment until it stops cleanly, and a store never writes any.
func (s *Source) wasActiveInKafka(f segment.SegmentFiles) (bool, error) {
	path := f.Paths[segment.KindOffsetIndex]
	if path == "" {
		return false, nil
	}
	file, err := s.FS.Open(path)
	if errors.Is(err, fs.ErrNotExist) { // a running store has removed it
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil || size < index.OffsetEntrySize {
		return false, err
	}
	return OnlyZeros(file, size-index.OffsetEntrySize, size)
}
