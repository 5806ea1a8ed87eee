package rig

import (
	"path"

	"github.com/oncelog/oncelog/internal/test/wrapfs"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Wrapping is the way in which a program wraps the file system of its store.
type Wrapping int

// The wrappings. Both wrappers hide all optional methods.
const (
	Unwrapped Wrapping = iota
	Embedded           // the wrapper only embeds FS and File
	Opaque             // it also hides the identity of files
)

// WrappingOf returns the wrapping of a seed's store. Three of thirteen seeds have a wrapper. It draws no
// random number.
func WrappingOf(seed uint64) Wrapping {
	switch seed % 13 {
	case 10, 11:
		return Embedded
	case 12:
		return Opaque
	}
	return Unwrapped
}

// Wrap returns a file system with the wrapper, for a store that is about to open.
//
// Recovery cannot discard old write-back errors through an opaque wrapper, as the comment of oncelog.FS says. So
// on a simulated disk, another program takes them first.
func (w Wrapping) Wrap(fsys vfs.FS) vfs.FS {
	switch w {
	case Embedded:
		return wrapfs.Embedding(fsys)
	case Opaque:
		if simulated, ok := fsys.(*faultfs.FS); ok {
			takeOldErrors(simulated.Inner(), ".")
		}
		return wrapfs.Opaque(fsys)
	}
	return fsys
}

// takeOldErrors calls vfs.TakeOldError for all files below a directory.
func takeOldErrors(fsys vfs.FS, dir string) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		panic(err)
	}
	for _, e := range entries {
		if name := path.Join(dir, e.Name()); e.IsDir() {
			takeOldErrors(fsys, name)
		} else {
			vfs.TakeOldError(fsys, name)
		}
	}
}
