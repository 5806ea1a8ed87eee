package logdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The file oncelog.plain says that a log has no producers to remember from before its first segment. An empty
// producer snapshot says the same, but this file has no content, so it can be created on a full disk.

// MarkPlain durably creates that file.
func MarkPlain(fsys vfs.FS, dir string) error {
	f, err := fsys.OpenFile(filepath.Join(dir, layout.LogPlain), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return vfs.NoSpace(err)
	}
	if err := f.Close(); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// IsPlain reports whether a directory is known to have that file.
func IsPlain(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, layout.LogPlain))
	return err == nil
}

// UnmarkPlain durably removes that file from a directory that has it.
func UnmarkPlain(fsys vfs.FS, dir string) error {
	path := filepath.Join(dir, layout.LogPlain)
	found, err := exists(fsys, path)
	if !found {
		return err
	}
	if err := fsys.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsys.SyncDir(dir)
}
