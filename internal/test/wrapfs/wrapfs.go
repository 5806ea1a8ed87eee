// Package wrapfs has wrappers of a file system as programs write them. They know only the methods of
// storage.FS and storage.File, so they hide every optional one. Tests use them to show that no wrapper
// removes a protection. All are as safe for concurrent use as the file system that they wrap.
package wrapfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/storage"
)

// Kind is a way to write a wrapper.
type Kind struct {
	Name string
	Wrap func(storage.FS) storage.FS
}

// Kinds lists the wrappers that keep the names and the content of files, so that one directory can be
// opened with and without them.
var Kinds = []Kind{
	{"embeds FS", OnlyFS},
	{"embeds FS and File", Embedding},
	{"nested", func(inner storage.FS) storage.FS { return Embedding(OnlyFS(Embedding(inner))) }},
	{"drops flags", PlainFlags},
	{"hides Sys", Opaque},
}

// OnlyFS returns a wrapper that embeds the file system, and leaves its files as they are.
func OnlyFS(inner storage.FS) storage.FS { return struct{ storage.FS }{inner} }

// Embedding returns a wrapper that embeds the file system, its files and its locks, and changes nothing.
func Embedding(inner storage.FS) storage.FS {
	return &wrapper{FS: inner, file: embed}
}

// PlainFlags returns a wrapper that passes on only the flags that package os has.
func PlainFlags(inner storage.FS) storage.FS {
	return &wrapper{FS: inner, file: embed, dropped: unusualFlags}
}

const unusualFlags = ^(os.O_WRONLY | os.O_RDWR | os.O_CREATE | os.O_EXCL | os.O_TRUNC)

// Opaque returns a wrapper whose descriptions of files do not identify them.
func Opaque(inner storage.FS) storage.FS {
	return &wrapper{FS: inner, file: embed, info: func(i fs.FileInfo) fs.FileInfo { return opaqueInfo{i} }}
}

// Unsynced returns a wrapper whose files skip their syncs.
func Unsynced(inner storage.FS) storage.FS {
	return &wrapper{FS: inner, file: func(f storage.File) storage.File { return unsyncedFile{f} }}
}

// Nameless returns a wrapper whose files have only the last part of their path as their name.
func Nameless(inner storage.FS) storage.FS {
	return &wrapper{FS: inner, file: func(f storage.File) storage.File { return namelessFile{f} }}
}

// HeaderBytes is the length of the header of the files of WithHeader.
const HeaderBytes = 100

// WithHeader returns a wrapper that keeps the bytes of the files with a suffix after a header, as one that
// encrypts does. It does not map these files.
func WithHeader(inner storage.FS, suffix string) storage.FS {
	return withHeader(inner, suffix, HeaderBytes, func(f headerFile) storage.File { return f })
}

// Unwrapping is WithHeader for a header of any length. Only the method Unwrap of its files leads to those of inner,
// because it hides Sys and drops flags.
func Unwrapping(inner storage.FS, suffix string, header int64) storage.FS {
	w := withHeader(inner, suffix, header, func(f headerFile) storage.File { return unwrappingFile{f} })
	info := w.info
	w.info = func(i fs.FileInfo) fs.FileInfo { return opaqueInfo{info(i)} }
	w.dropped = unusualFlags
	return w
}

func withHeader(inner storage.FS, suffix string, header int64, wrap func(headerFile) storage.File) *wrapper {
	file := func(f storage.File) storage.File {
		if strings.HasSuffix(f.Name(), suffix) {
			return wrap(headerFile{f, header})
		}
		return f
	}
	info := func(i fs.FileInfo) fs.FileInfo {
		if strings.HasSuffix(i.Name(), suffix) {
			return headerInfo{i, header}
		}
		return i
	}
	return &wrapper{FS: inner, file: file, info: info}
}

// wrapper embeds a file system, and wraps what it returns.
type wrapper struct {
	storage.FS
	file    func(storage.File) storage.File
	info    func(fs.FileInfo) fs.FileInfo // nil: unchanged
	dropped int                           // flags
}

func embed(f storage.File) storage.File { return struct{ storage.File }{f} }

func (w *wrapper) Open(name string) (storage.File, error) {
	f, err := w.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return w.file(f), nil
}

func (w *wrapper) OpenFile(name string, flag int, perm fs.FileMode) (storage.File, error) {
	f, err := w.FS.OpenFile(name, flag&^w.dropped, perm)
	if err != nil {
		return nil, err
	}
	return w.file(f), nil
}

func (w *wrapper) Stat(name string) (fs.FileInfo, error) {
	info, err := w.FS.Stat(name)
	if err != nil || w.info == nil {
		return info, err
	}
	return w.info(info), nil
}

func (w *wrapper) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := w.FS.ReadDir(name)
	if w.info != nil {
		for i, e := range entries {
			entries[i] = entry{e, w.info}
		}
	}
	return entries, err
}

func (w *wrapper) Lock(name string) (io.Closer, error) {
	lock, err := w.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return struct{ io.Closer }{lock}, nil
}

type entry struct {
	fs.DirEntry
	info func(fs.FileInfo) fs.FileInfo
}

func (e entry) Info() (fs.FileInfo, error) {
	info, err := e.DirEntry.Info()
	if err != nil {
		return nil, err
	}
	return e.info(info), nil
}

type opaqueInfo struct{ fs.FileInfo }

func (opaqueInfo) Sys() any { return nil }

type unsyncedFile struct{ storage.File }

func (unsyncedFile) Sync() error     { return nil }
func (unsyncedFile) Datasync() error { return nil }

type namelessFile struct{ storage.File }

func (f namelessFile) Name() string { return filepath.Base(f.File.Name()) }

type unwrappingFile struct{ headerFile }

func (f unwrappingFile) Unwrap() storage.File { return f.File }

type headerInfo struct {
	fs.FileInfo
	header int64
}

func (i headerInfo) Size() int64 { return max(i.FileInfo.Size()-i.header, 0) }

type headerFile struct {
	storage.File
	header int64
}

func (f headerFile) ReadAt(p []byte, pos int64) (int, error) {
	return f.File.ReadAt(p, pos+f.header)
}

func (f headerFile) WriteAt(p []byte, pos int64) (int, error) {
	return f.File.WriteAt(p, pos+f.header)
}

func (f headerFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	return f.File.WriteVAt(bufs, pos+f.header)
}

func (f headerFile) Truncate(size int64) error { return f.File.Truncate(size + f.header) }
func (f headerFile) Allocate(size int64) error { return f.File.Allocate(size + f.header) }

func (f headerFile) Size() (int64, error) {
	size, err := f.File.Size()
	return max(size-f.header, 0), err
}

func (f headerFile) Map(int64, bool) (storage.Mapping, error) {
	return nil, &fs.PathError{Op: "map", Path: f.Name(), Err: errors.ErrUnsupported}
}
