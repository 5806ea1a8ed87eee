package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Resolve returns the absolute path of a file without symbolic links, so that two paths
// can be compared. The last parts of name need not exist. It fails for a symbolic link to
// something that does not exist. A file system without links returns the clean path.
func Resolve(fsys FS, name string) (string, error) {
	if r, ok := fsys.(interface {
		Resolve(name string) (string, error)
	}); ok {
		return r.Resolve(name)
	}
	return filepath.Clean(name), nil
}

// resolveLinks is Resolve on the machine.
func resolveLinks(name string) (string, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return resolved, err
	}
	if _, e := os.Lstat(name); e == nil {
		return "", fmt.Errorf("%s is a symbolic link to something that does not exist: %w", name, err)
	}
	parent, err := resolveLinks(filepath.Dir(name))
	return filepath.Join(parent, filepath.Base(name)), err
}
