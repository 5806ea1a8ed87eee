package vfs

import (
	"io/fs"
	"syscall"
)

// inodeOf returns when the file was created, since Stat has no number of a file here.
func inodeOf(info fs.FileInfo) uint64 {
	if d, ok := info.Sys().(*syscall.Win32FileAttributeData); ok {
		return uint64(d.CreationTime.Nanoseconds())
	}
	return 0
}

// machineID returns false, since Stat has no number of a file here.
func machineID(fs.FileInfo) (fileID, bool) { return fileID{}, false }

// IsLinked returns false, since Stat has no number of links here.
func IsLinked(fs.FileInfo) bool { return false }
