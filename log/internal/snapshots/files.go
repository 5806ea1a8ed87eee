// Package snapshots keeps the files with the producer snapshots of one partition, and decides which of them are
// still needed.
package snapshots

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Files owns the files of a log's producer snapshots. It is not safe for concurrent use.
type Files struct {
	env     *segment.Environment
	offsets []int64 // of the files, ascending
}

// In returns the snapshots of a log's directory. It knows no file until Found or Store is called.
func In(env *segment.Environment) Files { return Files{env: env} }

// Found adds a file that exists already. Calls must come in ascending order.
func (s *Files) Found(offset int64) { s.offsets = append(s.offsets, offset) }

// Offsets returns the offsets of the files, ascending. The slice is valid until the next change.
func (s *Files) Offsets() []int64 { return s.offsets }

// Path returns the name of the file for an offset.
func (s *Files) Path(offset int64) string {
	return filepath.Join(s.env.Dir, segment.FileName(offset, segment.KindSnapshot))
}

// Listing returns the files as a directory with nothing else would list them.
func (s *Files) Listing() *segment.Listing {
	return segment.SnapshotsOnly(s.env.Dir, s.offsets)
}

// Store writes the snapshot at an offset durably.
func (s *Files) Store(file []byte, offset int64) error {
	path := s.Path(offset)
	if err := vfs.Replace(s.env.FS, path, file); err != nil {
		return vfs.NoSpace(err)
	}
	if i, found := slices.BinarySearch(s.offsets, offset); !found {
		s.offsets = slices.Insert(s.offsets, i, offset)
	}
	return nil
}

// Remove removes the snapshot at an offset, if there is one.
func (s *Files) Remove(offset int64) error {
	if err := s.env.FS.Remove(s.Path(offset)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.offsets = slices.DeleteFunc(s.offsets, func(at int64) bool { return at == offset })
	return nil
}

func (s *Files) removeAll(offsets []int64) error {
	for _, at := range offsets {
		if err := s.Remove(at); err != nil {
			return err
		}
	}
	return nil
}

// RemoveAbove removes the snapshots that a truncation at offset makes wrong.
func (s *Files) RemoveAbove(offset int64) error {
	i, _ := slices.BinarySearch(s.offsets, offset+1)
	return s.removeAll(slices.Clone(s.offsets[i:]))
}

// MoveDown gives the oldest snapshot above offset the name for offset, if there is one. No batch between the two
// offsets may have a producer. The caller must sync the directory.
func (s *Files) MoveDown(offset int64) error {
	i, found := slices.BinarySearch(s.offsets, offset)
	if found || i == len(s.offsets) {
		return nil
	}
	if err := s.env.FS.Rename(s.Path(s.offsets[i]), s.Path(offset)); err != nil {
		return vfs.NoSpace(err)
	}
	s.offsets[i] = offset
	return nil
}

// HasAbove reports whether there is a snapshot above offset.
func (s *Files) HasAbove(offset int64) bool {
	return len(s.offsets) > 0 && s.offsets[len(s.offsets)-1] > offset
}

// RemoveBelow removes the snapshots before an offset.
func (s *Files) RemoveBelow(offset int64) error {
	i, _ := slices.BinarySearch(s.offsets, offset)
	return s.removeAll(slices.Clone(s.offsets[:i]))
}

// RemoveUnneeded removes the snapshots that unneededOf returns.
func (s *Files) RemoveUnneeded(head, needed int64) error {
	return s.removeAll(unneededOf(s.offsets, head, needed))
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
