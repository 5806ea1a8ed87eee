package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Resolve returns the absolute path of a file without symbolic links, so that two paths
// can be compared. The last parts of name need not exist. It fails for a symbolic link to
// something that does not exist. A file system without links returns the clean path.
func Resolve(fsys FS, name string) (string, error) {
	if r, ok := fsys.(resolver); ok {
		return r.Resolve(name)
	}
	return filepath.Clean(name), nil
}

// Contains reports whether name is a directory dir or lies below it. The last parts of name need not exist.
func Contains(fsys FS, dir, name string) (bool, error) {
	dir, err := Resolve(fsys, dir)
	if err != nil {
		return false, err
	}
	name, err = Resolve(fsys, name)
	if err != nil {
		return false, err
	}
	inside, err := filepath.Rel(dir, name)
	if err == nil && inside != ".." && !strings.HasPrefix(inside, ".."+string(filepath.Separator)) {
		return true, nil
	}
	info, err := fsys.Stat(dir)
	if err != nil {
		return false, err
	}
	return hasAncestor(fsys, name, info), nil
}

// ancestorsMax limits the walk of hasAncestor on a file system whose files have no identity.
const ancestorsMax = 256

// hasAncestor reports whether a directory is on the way from name to the root. It compares identities, because a
// wrapper may not resolve names.
func hasAncestor(fsys FS, name string, dir fs.FileInfo) bool {
	info, err := fsys.Stat(name)
	for err != nil && name != filepath.Dir(name) {
		name = filepath.Dir(name)
		info, err = fsys.Stat(name)
	}
	for i := 0; err == nil && i < ancestorsMax; i++ {
		if isSameFile(info, dir) {
			return true
		}
		below := info
		name += string(filepath.Separator) + ".." // unlike filepath.Dir, this follows symbolic links
		info, err = fsys.Stat(name)
		if err == nil && isSameFile(info, below) { // the root
			return false
		}
	}
	return false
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
