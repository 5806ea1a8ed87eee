package rig

import (
	"github.com/oncelog/oncelog/internal/test/wrapfs"
	"github.com/oncelog/oncelog/internal/vfs"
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

// Wrap returns a file system with the wrapper.
func (w Wrapping) Wrap(fsys vfs.FS) vfs.FS {
	switch w {
	case Embedded:
		return wrapfs.Embedding(fsys)
	case Opaque:
		return wrapfs.Opaque(fsys)
	}
	return fsys
}
