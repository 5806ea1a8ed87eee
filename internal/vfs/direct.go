package vfs

import (
	"os"
	"path/filepath"
	"sync"
	"unsafe"
)

// DirectAlign divides the address, the position and the length of every direct write.
const DirectAlign = 4 << 10

// OverwritesInPlace reports whether the file system of dir is known to need no space for a write into stored blocks.
func OverwritesInPlace(fsys FS, dir string) bool {
	p, err := fsys.Place(dir)
	return err == nil && !p.Copies && (p.Name == "ext4" || p.Name == "xfs" || p.Name == "memory")
}

// hasDirect reports whether the file system of dir is known to overwrite blocks in place, and to keep
// its cache coherent with direct writes.
func hasDirect(fsys FS, dir string) bool {
	if TuningOf(fsys).simulatesDirect {
		return true
	}
	p, err := fsys.Place(dir)
	return machineHasDirect && err == nil && (p.Name == "ext4" || p.Name == "xfs")
}

// OpenDirect opens a file for writes that bypass the page cache. They must be aligned to DirectAlign,
// and they are durable only after a sync of the file, by any descriptor. No other write to the file may
// run at the same time. OpenDirect returns nil if the file cannot be opened so; see hasDirect.
func OpenDirect(fsys FS, name string) File {
	if !hasDirect(fsys, filepath.Dir(name)) {
		return nil
	}
	f, err := fsys.OpenFile(name, os.O_WRONLY|directFlag, 0)
	if err != nil {
		return nil
	}
	return f
}

// IsDirect reports whether the flags of OpenFile are those of OpenDirect.
func IsDirect(flag int) bool { return flag&directFlag != 0 }

// stageBytes is the size of a huge page, which a disk can take in one piece.
const stageBytes = 2 << 20

// Stage is aligned memory for a direct write.
type Stage [stageBytes]byte

var stages = sync.Pool{New: func() any {
	b := make([]byte, 2*stageBytes) // the part that is skipped is never touched
	b = b[-uintptr(unsafe.Pointer(&b[0]))%stageBytes:][:stageBytes]
	adviseHuge(b)
	return (*Stage)(b)
}}

// TakeStage returns a Stage with any content. The caller releases it after its writes.
func TakeStage() *Stage { return stages.Get().(*Stage) }

// Release makes the memory available to the next TakeStage.
func (s *Stage) Release() { stages.Put(s) }
