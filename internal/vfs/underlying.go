package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/diskspace"
)

// This file finds what lies behind a wrapper that lacks an optional method.
//
// A wrapper can change names and flags, but it has to answer Stat, and the method Sys of the answer identifies
// a file of the machine or of a Mem. A path of the machine is used only if it has that identity, so
// an unrelated file with the same name is never touched.

// openUnderlying opens the file that has the bytes of f, for reading and writing. name is the name of f in fsys.
// It returns nil without an error only if that file can never be found or opened.
func openUnderlying(fsys FS, name string, f File) (File, error) {
	info, err := fsys.Stat(name)
	if err != nil {
		return nil, err
	}
	if s, ok := info.Sys().(memStat); ok {
		return s.open(name), nil
	}
	path, err := machinePath(info, f.Name(), name)
	if path == "" {
		return nil, err
	}
	under, err := Machine().OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrPermission) {
		return nil, nil
	}
	return under, err
}

// open opens the file for reading and writing. It returns nil for a directory.
func (s memStat) open(name string) File {
	s.mem.mu.Lock()
	defer s.mem.mu.Unlock()
	c := s.node.file
	if c == nil {
		return nil
	}
	c.handles++
	return &memFile{mem: s.mem, content: c, name: name, readable: true, writable: true, seen: c.errors.open()}
}

// underlyingPath returns the path on the machine of a file or directory of fsys, or "" if none can be found.
func underlyingPath(fsys FS, name string) string {
	info, err := fsys.Stat(name)
	if err != nil {
		return ""
	}
	if _, onMachine := machineID(info); !onMachine {
		return ""
	}
	likely := []string{name}
	if f, err := fsys.Open(name); err == nil { // a file with a changed name is found only while it is open
		defer f.Close()
		likely = append(likely, f.Name())
	}
	path, _ := machinePath(info, likely...) // the callers treat every file that is not found alike
	return path
}

// underlyingSpace is Space for the device on which a directory of fsys lies.
func underlyingSpace(fsys FS, dir string) (free, total int64) {
	info, err := fsys.Stat(dir)
	if err != nil {
		return -1, -1
	}
	if s, ok := info.Sys().(memStat); ok {
		return s.mem.Space(dir)
	}
	want, ok := machineID(info)
	if !ok {
		return -1, -1
	}
	path, err := findPath([]string{dir}, func(id fileID) bool { return id.device == want.device })
	if err != nil || path == "" {
		return -1, -1
	}
	return diskspace.Of(path)
}

// isSameFile reports whether two results of Stat are known to describe the same file or directory.
func isSameFile(a, b fs.FileInfo) bool {
	if s, ok := a.Sys().(memStat); ok {
		return s == b.Sys()
	}
	first, known := machineID(a)
	second, alsoKnown := machineID(b)
	return known && alsoKnown && first == second
}

// machinePath returns a path on the machine of the file that info describes, or "". It tries some likely
// paths, and then those of the files that the process has open.
func machinePath(info fs.FileInfo, likely ...string) (string, error) {
	want, ok := machineID(info)
	if !ok {
		return "", nil
	}
	return findPath(likely, func(id fileID) bool { return id == want })
}

// fileID identifies a file of the machine.
type fileID struct{ device, inode uint64 }

// findPath returns the first of the likely paths, or else of the open files, whose identity matches, or "".
// It returns an error if it has found none, but could not examine them all.
func findPath(likely []string, matches func(fileID) bool) (string, error) {
	var unknown error
	failed := func(err error) bool {
		if err != nil && !leadsNowhere(err) {
			unknown = cmp.Or(unknown, err)
		}
		return err != nil
	}
	isMatch := func(path string) bool {
		info, err := os.Stat(path)
		if failed(err) {
			return false
		}
		id, ok := machineID(info)
		return ok && matches(id)
	}
	for _, path := range likely {
		if isMatch(path) {
			return path, nil
		}
	}
	const descriptors = "/proc/self/fd/"
	entries, err := os.ReadDir(descriptors)
	if failed(err) { // without this directory only the likely paths are known
		return "", unknown
	}
	for _, e := range entries {
		if path, err := os.Readlink(descriptors + e.Name()); !failed(err) && isMatch(path) {
			return path, nil
		}
	}
	return "", unknown
}

// leadsNowhere reports whether an error proves that the process reaches no file by a path.
func leadsNowhere(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) ||
		errors.Is(err, syscall.ENAMETOOLONG) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.EINVAL)
}
