package vfs

import (
	"encoding/binary"
	"maps"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/storage"
)

// KeepNone and KeepAll are the values of CrashOptions.KeepUnsynced without randomness.
const (
	KeepNone = 0.0
	KeepAll  = 1.0
)

// CrashOptions selects which unsynced changes survive a power loss.
type CrashOptions = storage.CrashOptions

// DirOrder selects which directory changes may survive a power loss.
type DirOrder = storage.DirOrder

// Orders of directory changes.
const (
	DirOrderAny    = storage.DirOrderAny
	DirOrderPrefix = storage.DirOrderPrefix
	DirOrderSubset = storage.DirOrderSubset
)

// sectorSize is the unit in which a disk writes atomically.
const sectorSize = 512

// CrashClone returns the file system as it would be after a power loss and a reboot:
// everything that was synced, and the unsynced changes that the options keep. A synced
// file can be missing if its directory was not synced, and a removed file can exist
// again. The clone has no open files or locks and shares no state with m, which does not
// change.
//
// Mem simulates the weakest behavior that the assumptions of docs/internals/crash-recovery.md allow, because
// code that survives any subset of writes also survives any ordering:
//   - Each unsynced page, or optionally each sector, survives or not, and so does each directory change. One
//     file in four survives entirely or not at all, which independent pages would almost never produce.
//   - A file's length is anywhere between its synced and its current length. Lost pages contain their old data
//     or zeros.
//   - The kernel may write back anything at any time, and a failed sync may lose pages that reads still show.
//   - A failed write-back is reported once to each open file, so one sync can take the error of another. A lost
//     page whose block was never written loses all later writes too, until it is evicted or written directly.
//   - Direct writes must be aligned, and are no safer than others until they are synced. What a failed sync
//     loses of them disappears from reads too.
func (m *Mem) CrashClone(o CrashOptions) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.cloneLocked(m.root.crashed(newLottery(o)))
	// Derived and not random, so that simulations are reproducible.
	binary.BigEndian.PutUint64(c.place.Boot[:], binary.BigEndian.Uint64(c.place.Boot[:])+1)
	return c
}

// CrashClones returns every state that a power loss can leave of the names in one directory: one for
// each subset of its unsynced changes, so 2ⁿ for n of them. All else that was not synced is lost. m
// must not be used meanwhile.
func CrashClones(m *Mem, dir string) ([]*Mem, error) {
	n, err := m.find("crash", dir)
	if err != nil {
		return nil, err
	}
	disk, changes := n.dir.disk, n.dir.changes
	defer func() { n.dir.disk, n.dir.changes = disk, changes }()
	clones := make([]*Mem, 1<<len(changes))
	for kept := range clones {
		n.dir.disk, n.dir.changes = maps.Clone(disk), nil
		for i, c := range changes {
			if kept&(1<<i) != 0 && c.possible(n.dir.disk) {
				c.apply(n.dir.disk)
			}
		}
		clones[kept] = m.CrashClone(CrashOptions{KeepUnsynced: KeepNone})
	}
	return clones, nil
}

// KillClone returns the file system as it would be after the end of the process: it has
// all writes, and a later CrashClone of the clone can still lose unsynced ones. It has no
// open files or locks. Concurrent writes to a mapping are included only in part.
func (m *Mem) KillClone() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cloneLocked(m.root.killed(make(map[*node]*node)))
}

// WriteBack stores some unsynced changes, as a kernel can do at any time. Reads do not
// show it, but a later CrashClone can return states of pages between the last sync and
// now.
func (m *Mem) WriteBack(o CrashOptions) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := newLottery(o)
	m.root.walk(func(n *node) {
		if n.dir != nil {
			n.dir.writeBack(l)
		} else {
			n.file.writeBack(l)
		}
	})
}

// LoseWriteBack fails a write-back of every file, as Loser.LoseWriteBack does for one.
func (m *Mem) LoseWriteBack(o CrashOptions, err error) {
	var files []*content
	m.mu.Lock()
	m.root.walk(func(n *node) {
		if n.file != nil {
			files = append(files, n.file)
		}
	})
	m.mu.Unlock()
	for _, c := range files {
		m.loseWriteBack(c, o, err)
	}
}

// LoseSyncDir is a SyncDir that fails like Loser.LoseSync. Such a loss is outside the guarantees of a store.
func (m *Mem) LoseSyncDir(name string, o CrashOptions) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n, err := m.find("sync", name); err == nil && n.dir != nil {
		n.dir.disk, n.dir.changes = n.dir.image(newLottery(o)), nil
	}
}

// Loser is a file or mapping of a Mem.
type Loser interface {
	// LoseSync is a sync that fails as on a real machine. It stores a part of the
	// unsynced changes, and marks all of them clean. Reads still return them, but a later
	// sync succeeds without storing them, and a power loss loses them.
	// The other open files report EIO once; see memcache.go.
	LoseSync(o CrashOptions)
	// LoseWriteBack does the same without a sync, as the kernel does in the background. The
	// next sync of each open file returns err.
	LoseWriteBack(o CrashOptions, err error)
}

// lottery decides at random which changes survive.
type lottery struct {
	o CrashOptions
	// keep is the probability for the current file.
	keep float64
	// files has the files that are already decided, because a file with several names is
	// decided once.
	files map[*node]*node
}

func newLottery(o CrashOptions) *lottery {
	certain := o.KeepUnsynced <= KeepNone || o.KeepUnsynced >= KeepAll
	invariant.Check(certain || o.Rand != nil, "a crash that keeps %g of all needs a Rand", o.KeepUnsynced)
	return &lottery{o: o, keep: o.KeepUnsynced, files: map[*node]*node{}}
}

// nextFile begins the next file with a new probability. With independent pages only, a
// large file would never be lost or kept completely.
func (l *lottery) nextFile() {
	l.keep = l.o.KeepUnsynced
	if l.certain() {
		return
	}
	switch l.o.Rand.IntN(8) {
	case 0:
		l.keep = KeepNone
	case 1:
		l.keep = KeepAll
	}
}

func (l *lottery) certain() bool { return l.keep <= KeepNone || l.keep >= KeepAll }

// keeps decides whether one change survives.
func (l *lottery) keeps() bool {
	if l.certain() {
		return l.keep >= KeepAll
	}
	return l.o.Rand.Float64() < l.keep
}

// between returns a random length from low to high: often one of the two, otherwise any
// length or a multiple of the page size.
func (l *lottery) between(low, high int64) int64 {
	if l.certain() || low == high {
		if l.keep >= KeepAll {
			return high
		}
		return low
	}
	switch l.o.Rand.IntN(4) {
	case 0:
		return low
	case 1:
		return high
	case 2:
		return low + l.o.Rand.Int64N(high-low+1)
	}
	return max(low, (low+l.o.Rand.Int64N(high-low+1))&^(pageSize-1))
}

// page decides the content of one dirty page.
func (l *lottery) page(old *page, current func() *page) *page {
	if l.certain() || !l.o.Tear {
		if l.keeps() {
			return current()
		}
		return old
	}
	torn, now := copyPage(old), copyPage(current())
	for pos := 0; pos < pageSize; pos += sectorSize {
		if l.keeps() {
			copy(torn[pos:pos+sectorSize], now[pos:])
		}
	}
	return torn
}

// dirOrder returns the order for one directory.
func (l *lottery) dirOrder() DirOrder {
	if l.o.Dirs != DirOrderAny || l.certain() {
		return l.o.Dirs
	}
	return DirOrderPrefix + DirOrder(l.o.Rand.IntN(2))
}
