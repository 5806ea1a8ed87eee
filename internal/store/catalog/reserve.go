package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// ReserveFile is the file that reserves space for the operations that free a full device. Its
// contents have no meaning.
const ReserveFile = "oncelog.reserve"

// Limits of the size of the reserve, which is half of the journal's. A rename on a full btrfs
// failed with half a megabyte free.
const (
	reserveBytesMin = 64 << 10
	reserveBytesMax = 4 << 20
)

// reserve is the reserve file. When the device is full it is removed, so that there is space
// for the manifest and the checkpoint files: they are needed to delete topics and records, and
// to begin and end transactions. From then on data is refused, until there is space for the
// file again. It implements log.Keeper.
type reserve struct {
	// Set by newReserve.
	fs   vfs.FS
	path string
	size int64
	room *log.Room
	logs *log.Workers // Their space in advance is given up before the reserve.

	mu     sync.Mutex // held over I/O on the file; only leaves are taken with it
	held   int64      // bytes of size that are still reserved: all, half or none
	closed bool
	// On a file system that copies on write, recovery needs new blocks for what the journal
	// has. This part is given up only to recovery.
	recovery int64
	file     int64 // size of the file
}

func newReserve(o *Options, logs *log.Workers) *reserve {
	return &reserve{fs: o.Log.FS, path: filepath.Join(o.Dir, ReserveFile),
		size: min(max(o.JournalBytes/2, reserveBytesMin), reserveBytesMax), room: logs.Room(), logs: logs}
}

// withReserve returns the file system for files that are needed to free space: if they find
// none, the reserve is given up.
func (r *reserve) withReserve() vfs.FS {
	return &vfs.Retry{FS: r.fs, Writes: true, Relieve: func(err error) bool { return vfs.IsFull(err) && r.GiveUp() }}
}

// withoutReserve returns the file system for one operation that may not use the reserve. If it finds no
// space, the logs give back what they have allocated in advance.
func (r *reserve) withoutReserve() vfs.FS {
	relief := own(nil).Relief(r.logs)
	return &vfs.Retry{FS: r.fs, Writes: true, Relieve: func(err error) bool { return vfs.IsFull(err) && relief() }}
}

// GiveUp implements log.Keeper. It gives up what the logs have allocated in advance, then half of the
// reserve, and then the rest.
func (r *reserve) GiveUp() bool {
	if own(nil).GiveBack(r.logs) {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.giveHalf() || r.giveRest()
}

// GiveHalf gives up at most half. It is for the journal, whose checkpoints may take more space
// than they free.
func (r *reserve) GiveHalf() bool {
	if own(nil).GiveBack(r.logs) {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.giveHalf()
}

func (r *reserve) giveHalf() bool {
	if r.held < r.size {
		return false
	}
	if r.keepOnly(r.file-r.size/2) != nil {
		return false
	}
	r.held, r.file = r.size/2, r.file-r.size/2
	r.room.Given()
	return true
}

func (r *reserve) giveRest() bool {
	if r.held == 0 || r.keepOnly(r.file-r.held) != nil {
		return false
	}
	r.held, r.file = 0, r.file-r.held
	r.room.Given()
	return true
}

// keepOnly truncates the file to n bytes, or removes it if n is 0.
func (r *reserve) keepOnly(n int64) error {
	if n == 0 {
		return r.fs.Remove(r.path)
	}
	f, err := r.fs.OpenFile(r.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(n), f.Close())
}

// forRecovery reserves n more bytes for the next recovery. If there is no space for them, a
// shortage begins.
func (r *reserve) forRecovery(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recovery = n
	if r.file < r.size+n && r.make() != nil {
		r.room.RunOut()
	}
}

// Regain implements log.Keeper. It reserves the space again, and ends the shortage if there is
// enough.
func (r *reserve) Regain() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed && r.file < r.size+r.recovery && r.make() != nil {
		return
	}
	r.room.End()
}

// roomForMore returns an error while the device is short of space: a new partition would take
// the space that was given up for operations that free more.
func (r *reserve) roomForMore() error {
	free, _ := vfs.Space(r.fs, filepath.Dir(r.path))
	if r.room.IsShort() || (free >= 0 && free < segment.SpareBytes) { // Opening a log is not repeated.
		own(nil).GiveBack(r.logs)
	}
	if r.room.IsShort() {
		r.Regain()
	}
	if r.room.IsShort() {
		return fmt.Errorf("the rest is kept for what frees more: %w", syscall.ENOSPC)
	}
	return nil
}

// make grows the file to its full size, or leaves it as it was. It allocates in steps, since
// btrfs frees only what was allocated at once.
func (r *reserve) make() error {
	f, err := r.fs.OpenFile(r.path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	whole := r.size + r.recovery
	for n := r.file; n < whole && err == nil; {
		n = min(n+r.size/2, whole)
		err = f.Allocate(n)
	}
	if err != nil { // some file systems keep what was allocated so far
		err = errors.Join(err, f.Truncate(r.file))
	}
	if err = errors.Join(err, f.Close()); err == nil {
		r.held, r.file = r.size, whole
	} else if r.file == 0 {
		err = errors.Join(err, r.fs.Remove(r.path))
	}
	return err
}

// open gives the space that a crashed store reserved to recovery. The shortage lasts until
// Regain, also if an earlier opening, which failed, has used the space.
func (r *reserve) open() error {
	r.room.RunOut()
	return ignoreMissing(r.fs.Remove(r.path))
}

// close removes the file for good. It does nothing in a read-only store.
func (r *reserve) close() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.file == 0 {
		return nil
	}
	r.held, r.file = 0, 0
	return ignoreMissing(r.fs.Remove(r.path))
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// regainRoom ends a shortage of space if possible: the journal writes what it could not write,
// and the reserve is allocated again.
func (c *Catalog) regainRoom() {
	if j := c.journal(); j != nil && j.IsOutOfSpace() {
		own(nil).GiveBack(c.workers)
		j.TryFlush()
	}
	if c.workers.Room().IsShort() {
		own(nil).GiveBack(c.workers)
		c.reserve.Regain()
		c.deferred.catchUp(func(*log.Log) bool { return true })
	}
}

// LacksSpace reports whether the store refuses data because its disk has run full.
func (m *Member) LacksSpace() bool { return m.c.workers.Room().IsShort() }

// GiveBackSpace frees the space that the logs have allocated in advance.
func (m *Member) GiveBackSpace() { own(nil).GiveBack(m.c.workers) }
