package vfs

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// OpenDirect opens a file for writes that go past the page cache. Their memory, position and length
// must be multiples of 4 KiB, and they are durable only after a sync of the file, by any
// descriptor. It returns nil if the file cannot be opened so, or if its file system is not known to
// overwrite blocks in place and to keep the cache coherent with such writes.
func OpenDirect(fsys FS, name string) File {
	if p, err := fsys.Place(filepath.Dir(name)); err != nil || p.Name != "ext4" && p.Name != "xfs" {
		return nil
	}
	f, err := fsys.OpenFile(name, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	return f
}
