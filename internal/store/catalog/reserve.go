package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// reserve is the reserve file. When the device is full it is removed, so that there is space
// for the manifest and the checkpoint files: they are needed to delete topics and records, and
// to begin and end transactions. From then on data is refused, until there is space for the
// file again. The logs write no derived files meanwhile, so that these cannot take the space. It implements loghost.Keeper.
type reserve struct {
	// Set by newReserve.
	fs    vfs.FS
	dir   string
	usual int64 // the size, unless the files at the root need more
	room  *loghost.Room
	logs  *log.Workers // Their space in advance is given up before the reserve.

	ofNode bool // The store is that of a cluster node.

	// shed frees space when nothing is reserved any more, and reports whether it may have. Only startup sets it,
	// while no other goroutine uses the reserve.
	shed func() bool

	lacked    atomic.Int64 // the bytes of size that are not reserved
	lacksFile atomic.Bool  // The last retry got its bytes, but could not create a file.

	mu       sync.Mutex // held over I/O on the file; only leaves are taken with it
	size     int64
	rootNeed int64 // bytes for writing the files at the root
	held     int64 // bytes of size that are still reserved
	isParked bool  // The file has the name parkedReserveFile, and is not regained.
	// On a file system that copies on write, recovery needs new blocks for what the journal
	// has. This part is given up only to recovery.
	recovery int64
	file     vfs.Reserved
}

// ReserveFile is the file that reserves space for the operations that free a full device. Its
// contents have no meaning.
const ReserveFile = layout.Reserve

// parkedReserveFile is the name of the reserve while the store starts or stops, and after a stop on a full disk.
// ReserveFile itself shows that the store was serving; see startup.hadServed.
const parkedReserveFile = ReserveFile + layout.TempSuffix

// Limits of the size of the reserve, which is half of the journal's unless the files at the root need more. A rename
// on a full btrfs failed with half a megabyte free.
const (
	reserveBytesMin = 64 << 10
	reserveBytesMax = 4 << 20
)

// metadataBytes is the free space that a file system may need to create any file at all.
const metadataBytes = 512 << 10

func newReserve(o *Options, logs *log.Workers) *reserve {
	size := min(max(o.JournalBytes/2, reserveBytesMin), reserveBytesMax)
	file := vfs.Reserved{FS: o.Log.FS, Path: filepath.Join(o.Dir, parkedReserveFile)}
	fsys := owner.Inside(logs).DeferFreeing(o.Log.FS) // It lies below withReserve, so that no step of freeing waits for space.
	r := &reserve{fs: fsys, dir: o.Dir, file: file, usual: size, size: size, room: owner.Inside(logs).Room(), logs: logs, isParked: true,
		ofNode: o.Node.Member}
	r.setHeld(0)
	return r
}

// setHeld records how much of size is reserved. The caller holds mu.
func (r *reserve) setHeld(held int64) {
	r.held = held
	r.lacked.Store(max(r.size-held, 0))
}

// IsWhole reports whether none of the free space belongs to the reserve. The logs ask before they write derived files.
func (r *reserve) IsWhole() bool { return r.lacked.Load() == 0 }

// MayTake reports whether batches may take n bytes during a shortage. A plain store refuses records then, and so limits
// what takes the released space. A node cannot refuse committed batches, which would take the last block. It could then
// no longer record the copy or the deletion that frees its disk.
func (r *reserve) MayTake(n int64) bool {
	if !r.ofNode {
		return true
	}
	free, _ := vfs.Space(r.fs, r.dir)
	r.mu.Lock()
	defer r.mu.Unlock()
	return free < 0 || r.held+free-n >= r.rootNeed
}

// fit makes each half of the reserve large enough for the files at the root of a store with this manifest. If there
// is no space for that, a shortage begins.
func (r *reserve) fit(m *datadir.Manifest) {
	steps := (2*rootBytes(m) + reserveBytesMin - 1) / reserveBytesMin
	r.mu.Lock()
	defer r.mu.Unlock()
	wasWhole := r.IsWhole()
	r.size = max(r.usual, steps*reserveBytesMin)
	r.rootNeed = min(rootBytes(m)+metadataBytes, r.size/2)
	if excess := r.held - r.size; excess > 0 {
		_ = r.release(excess) // After an error the reserve is larger than it has to be.
	}
	r.setHeld(r.held)
	if wasWhole && r.held < r.size && r.make() != nil {
		r.room.RunOut()
	}
}

// rootBytes estimates the space for a new copy of each file at the root that lists topics or partitions, and for the
// longer names that the directories of a deleted topic get.
func rootBytes(m *datadir.Manifest) (n int64) {
	const namesOfPartition, otherBytesOfPartition, bytesOfTopic = 6, 300, 1024
	for _, t := range m.Topics {
		n += bytesOfTopic + int64(t.Partitions)*int64(namesOfPartition*len(t.Name)+otherBytesOfPartition)
	}
	return n
}

// withReserve returns the file system for files that are needed to free space: if they find
// none, the reserve is given up.
func (r *reserve) withReserve() vfs.FS {
	return &vfs.Retry{FS: r.fs, Writes: true, Relieve: func(err error) bool { return vfs.IsFull(err) && r.GiveUp() }}
}

// withoutReserve returns the file system for one operation that may not use the reserve. If it finds no
// space, the logs give back what they have allocated in advance.
func (r *reserve) withoutReserve() vfs.FS {
	relief := owner.Inside(r.logs).Relief()
	return &vfs.Retry{FS: r.fs, Writes: true, Relieve: func(err error) bool { return vfs.IsFull(err) && relief() }}
}

// GiveUp implements loghost.Keeper. It gives up what the logs have allocated in advance, then half of the
// reserve, and then the rest.
func (r *reserve) GiveUp() bool {
	if owner.Inside(r.logs).GiveBack() {
		return true
	}
	r.mu.Lock()
	gave := r.giveHalf() || r.giveRest()
	r.mu.Unlock()
	return gave || (r.shed != nil && r.shed())
}

// GiveHalf gives up all but half. It is for the journal, whose checkpoints may take more space
// than they free.
func (r *reserve) GiveHalf() bool {
	if owner.Inside(r.logs).GiveBack() {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.giveHalf()
}

func (r *reserve) giveHalf() bool { return r.held > r.size/2 && r.give(r.held-r.size/2) }
func (r *reserve) giveRest() bool { return r.held > 0 && r.give(r.held) }

// give releases n bytes, begins a shortage, and reports whether it did. The caller holds mu.
func (r *reserve) give(n int64) bool {
	if r.release(n) != nil {
		return false
	}
	r.room.Given()
	return true
}

// release frees n of the held bytes. The caller holds mu.
func (r *reserve) release(n int64) error {
	err := r.keepOnly(r.file.Size() - n)
	if err == nil {
		r.setHeld(r.held - n)
	}
	return err
}

// keepOnly truncates the file to n bytes, or removes it if n is 0.
func (r *reserve) keepOnly(n int64) error {
	if n == 0 {
		return r.file.Remove()
	}
	return r.file.Shrink(n)
}

// forRecovery reserves n more bytes for the next recovery. If there is no space for them, a
// shortage begins.
func (r *reserve) forRecovery(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recovery = n
	if r.lacksBytes() && r.make() != nil {
		r.room.RunOut()
	}
}

// Regain implements loghost.Keeper. It reserves the space again, and ends the shortage if there is
// enough.
func (r *reserve) Regain() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isParked || (r.lacksBytes() && r.make() != nil) {
		return
	}
	r.room.End()
}

// roomForMore returns an error while the device is short of space: a new partition would take
// the space that was given up for operations that free more.
func (r *reserve) roomForMore() error {
	free, _ := vfs.Space(r.fs, r.dir)
	if r.room.IsShort() || (free >= 0 && free < segment.SpareBytes) { // Opening a log is not repeated.
		owner.Inside(r.logs).GiveBack()
	}
	if r.room.IsShort() {
		r.Regain()
	}
	if r.room.IsShort() {
		return fmt.Errorf("the rest is kept for what frees more: %w", syscall.ENOSPC)
	}
	return nil
}

// lacksBytes reports whether make has work to do. The caller holds mu.
func (r *reserve) lacksBytes() bool { return r.held < r.size || r.file.Size() < r.size+r.recovery }

// make grows the file to its full size, or leaves it as it was.
func (r *reserve) make() error {
	before := r.file.Size()
	if err := r.file.Grow(r.size+r.recovery, r.size/2, r.size/2); err != nil {
		return errors.Join(err, r.keepOnly(before))
	}
	r.setHeld(r.size)
	return nil
}

// fits reports whether the disk has n bytes beyond the reserve. It allocates them, and frees them again.
func (r *reserve) fits(n int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isParked || r.lacksBytes() {
		return false
	}
	before := r.file.Size()
	err := r.file.Grow(before+n, n, n)
	return errors.Join(err, r.keepOnly(before)) == nil
}

// mayCreate reports whether the disk takes one more file. It creates one and removes it again, under the name that
// is unused while the store serves, and that the next start removes.
func (r *reserve) mayCreate() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isParked {
		return false
	}
	trial := vfs.Reserved{FS: r.fs, Path: filepath.Join(r.dir, parkedReserveFile)}
	err := trial.Shrink(0)
	return errors.Join(err, trial.Remove()) == nil
}

// open gives the space that the last store reserved to recovery. The shortage lasts until
// Regain, also if an earlier opening, which failed, has used the space.
func (r *reserve) open(m *datadir.Manifest) error {
	r.room.RunOut()
	r.fit(m)
	for _, name := range []string{ReserveFile, parkedReserveFile} {
		if err := ignoreMissing(r.fs.Remove(filepath.Join(r.dir, name))); err != nil {
			return err
		}
	}
	return nil
}

// hold reserves the space during recovery, so that the logs can write derived files into all that remains. If it
// does not fit, the logs shed such files until it does.
func (r *reserve) hold() {
	for {
		r.mu.Lock()
		err := r.make()
		r.yieldIfCopying()
		r.mu.Unlock()
		if !vfs.IsFull(err) || !r.shed() {
			return
		}
	}
}

// yieldIfCopying removes the file from a nearly full disk that copies on write. There every step of starting and
// stopping needs space, and a sync that finds none cannot be repeated. The caller holds mu.
func (r *reserve) yieldIfCopying() {
	place, err := r.fs.Place(r.dir)
	if err != nil || !place.Copies {
		return
	}
	if free, _ := vfs.Space(r.fs, r.dir); free >= 0 && free < r.size {
		_ = r.remove() // If it stays, it is given up when a write fails.
	}
}

// remove removes the file. The caller holds mu.
func (r *reserve) remove() error {
	if r.file.Size() == 0 {
		return nil
	}
	if err := r.file.Remove(); err != nil {
		return err
	}
	r.setHeld(0)
	r.room.Given()
	return nil
}

// serve ends hold, and gives the space to the last steps of recovery. The next Regain creates ReserveFile.
func (r *reserve) serve() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.remove()
	r.file = vfs.Reserved{FS: r.fs, Path: filepath.Join(r.dir, ReserveFile)}
	r.isParked = false
	return err
}

// park is the first step of stopping. The space stays reserved, so that only the files which must be written get
// it. It does nothing in a read-only store.
func (r *reserve) park() error {
	if r == nil {
		return nil
	}
	// Giving space back truncates segments before they are synced. On a failing disk, XFS would then keep the error of
	// their write-back for the first sync of the next start, which would refuse the partitions.
	if r.room.IsShort() {
		owner.Inside(r.logs).GiveBack()
		r.Regain()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isParked = true
	r.yieldIfCopying()
	parked := filepath.Join(r.dir, parkedReserveFile)
	if r.file.Size() > 0 && r.file.Rename(parked) == nil {
		return nil
	}
	err := r.remove()
	r.file = vfs.Reserved{FS: r.fs, Path: parked}
	r.setHeld(0)
	return err
}

// isNearlyFull reports whether the disk lacks space for another reserve and a journal. Whatever has filled it may
// then take the reserve's space before the next start. It returns false in a read-only store.
func (r *reserve) isNearlyFull(journalBytes int64) bool {
	if r == nil {
		return false
	}
	free, _ := vfs.Space(r.fs, r.dir)
	r.mu.Lock()
	defer r.mu.Unlock()
	return free >= 0 && free < r.size+journalBytes
}

// close removes the file when the store stops on a disk that has space.
func (r *reserve) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.remove()
}

// keep reserves as much as fits, so that another program cannot take it. The store calls it when it stops on a disk
// that is full or nearly so, and after a start that has used a little of the reserve.
func (r *reserve) keep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.lacksBytes() || r.make() == nil {
		return
	}
	if place, err := r.fs.Place(r.dir); err != nil || place.Copies { // There, every sync needs free space.
		return
	}
	const block = 4 << 10
	_ = r.file.Grow(r.size, r.size/2, block) // The file keeps the steps that have succeeded.
	r.setHeld(min(r.file.Size(), r.size))
}

// advice returns what to do about a store that has no space to start.
func (r *reserve) advice(journalBytes int64) string {
	r.mu.Lock()
	need := r.size + journalBytes // Recovery may have to write all of the journal's records to their segments.
	r.mu.Unlock()
	return fmt.Sprintf(". Free at least %d MiB outside the data directory, or enlarge the disk. Do not delete any .log file, "+
		"checkpoint or oncelog.* file, because the acknowledged records depend on them. Once the store runs, it can delete topics", wholeMiB(need))
}

// wholeMiB returns a size in MiB, rounded up.
func wholeMiB(size int64) int64 { return (size + 1<<20 - 1) >> 20 }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// HoldsHalfOfReserve reports whether the space for deleting a topic is still reserved, so that no append can take it.
func (c *Catalog) HoldsHalfOfReserve() bool {
	r := c.reserve
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.held >= r.size/2
}

// LacksSpace reports whether the store refuses data because its disk has run full.
func (m *Member) LacksSpace() bool { return owner.Inside(m.c.workers).Room().IsShort() }

// IsFull reports whether the disk still refuses what it has refused the store, whatever its free space is.
func (m *Member) IsFull() bool { return m.LacksSpace() || m.c.neededBytes() > 0 }

// GiveBackSpace frees the space that the logs have allocated in advance.
func (m *Member) GiveBackSpace() { owner.Inside(m.c.workers).GiveBack() }
