package segment

import (
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/vfs"
)

// ErrReplaced reports that another process has replaced a segment since the directory was listed.
// It counts as fs.ErrNotExist, since the file that was listed is gone.
var ErrReplaced error = replacedError{}

type replacedError struct{}

func (replacedError) Error() string {
	return "another process has compacted the partition meanwhile; open the directory again"
}

func (replacedError) Is(target error) bool { return target == fs.ErrNotExist }

// Unreplaced returns an error unless the name of a segment still leads to the file that was listed.
func (l *Listing) Unreplaced(fsys vfs.FS, f SegmentFiles) error {
	info, err := fsys.Stat(f.Paths[KindLog])
	if err != nil {
		return err
	}
	var unknown vfs.Identity
	if was, is := l.identity(f.Base), vfs.IdentityOf(info); was != is && was != unknown {
		return &fs.PathError{Op: "read", Path: f.Paths[KindLog], Err: ErrReplaced}
	}
	return nil
}

// Unreplaced returns an error if another process has replaced or removed the file of the segment. A
// swap removes it before its indexes. So all that was opened before the call belongs together.
func (s *Segment) Unreplaced() error {
	if s.env.Listed == nil {
		return nil
	}
	return s.env.Listed.Unreplaced(s.env.FS, SegmentFiles{Base: s.Base, Paths: Paths{KindLog: s.Path(KindLog)}})
}

// readTries limits how often a directory is read that changes each time.
const readTries = 16

// readSteady reads a directory. One in which the cleaner works is read until two readings agree,
// because a single one can have names from before and from after a swap, and lack others.
func readSteady(fsys vfs.FS, dir string) ([]fs.DirEntry, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil || !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == RewrittenName }) {
		return entries, err
	}
	for range readTries {
		again, err := fsys.ReadDir(dir)
		if err != nil || slices.EqualFunc(entries, again, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }) {
			return again, err
		}
		entries = again
	}
	return entries, nil
}
