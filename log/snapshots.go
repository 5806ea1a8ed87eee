package log

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// snapshotFiles owns the files of a log's producer snapshots. Its user must hold maintainMu.
type snapshotFiles struct {
	env     *segment.Environment
	offsets []int64 // of the files, ascending
	held    heldSnapshot
	taken   int64 // Log.AppendedBytes at the newest snapshot, about; negative if that is from before the opening
}

func (s *snapshotFiles) path(offset int64) string {
	return filepath.Join(s.env.Dir, segment.FileName(offset, segment.KindSnapshot))
}

// listing returns the files as a directory with nothing else would list them.
func (s *snapshotFiles) listing() *segment.Listing {
	return segment.SnapshotsOnly(s.env.Dir, s.offsets)
}

// store writes the snapshot at an offset durably.
func (s *snapshotFiles) store(file []byte, offset int64) error {
	path := s.path(offset)
	if err := vfs.Replace(s.env.FS, path, file); err != nil {
		return segment.NoSpace(err)
	}
	if i, found := slices.BinarySearch(s.offsets, offset); !found {
		s.offsets = slices.Insert(s.offsets, i, offset)
	}
	return nil
}

// remove removes the snapshot at an offset, if there is one.
func (s *snapshotFiles) remove(offset int64) error {
	if err := s.env.FS.Remove(s.path(offset)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.offsets = slices.DeleteFunc(s.offsets, func(at int64) bool { return at == offset })
	return nil
}

func (s *snapshotFiles) removeAll(offsets []int64) error {
	for _, at := range offsets {
		if err := s.remove(at); err != nil {
			return err
		}
	}
	return nil
}

// removeAbove removes the snapshots that a truncation at offset makes wrong.
func (s *snapshotFiles) removeAbove(offset int64) error {
	if s.held.offset > offset {
		s.held = heldSnapshot{}
	}
	i, _ := slices.BinarySearch(s.offsets, offset+1)
	return s.removeAll(slices.Clone(s.offsets[i:]))
}

// snapshotsKept is the minimum number of snapshots: the newest, and the one before it in case
// the newest is damaged.
const snapshotsKept = 2

// unneededOf returns the snapshots that are not needed. Needed are the newest two, and the newest
// at or below the offset needed. Snapshots from before the first segment, which begins at head,
// are useless for that. If there is none between them, the oldest one after that is needed,
// because the batches before it are deleted.
func unneededOf(snapshots []int64, head, needed int64) (spare []int64) {
	first, _ := slices.BinarySearch(snapshots, head)
	after, _ := slices.BinarySearch(snapshots, needed+1)
	keep := after - 1
	if head > 0 {
		keep = max(keep, first)
	}
	for i, at := range snapshots[:max(len(snapshots)-snapshotsKept, 0)] {
		if i != keep {
			spare = append(spare, at)
		}
	}
	return spare
}
