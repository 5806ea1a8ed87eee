package oncelog

import (
	"io"
	"io/fs"
	"time"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// FS is a file system for Options.FS. Its methods are Open, OpenFile, Remove, Rename, Mkdir,
// ReadDir and Stat, as in package os, and SyncDir, Lock and Place. "go doc
// github.com/oncelog/oncelog/internal/storage.FS" describes what each must do.
//
// To implement an FS, use package os, or wrap another FS and its files. Such an FS is somewhat slower, because reads
// then copy their bytes and backups copy their files, but the store keeps its protections against data loss.
//
// One protection depends on the FS. After a failed sync, Linux can keep cached pages whose later writes never reach the
// disk, so recovery must replace those pages. Let Stat return the FileInfo of the file that has the bytes, or one that
// embeds it. The store finds that file through FileInfo.Sys, and may open it without the FS. Alternatively, give the
// wrapper's files a method "Unwrap() File". Otherwise recovery uses direct writes, which are much slower. For those,
// OpenFile must pass on all flags, and WriteAt must pass on its buffer and keep its position aligned to 4,096 bytes.
//
// With an FS that does none of this, recovery replaces whole segments by copies, which needs free
// space. An FS that keeps a file in several files, such as a mirror, or that moves bytes without
// changing the length of the file, should offer neither Sys nor Unwrap, because recovery would then
// protect the wrong pages.
//
// If a wrapper hides its files and prevents direct writes, recovery logs one warning to slog.Default. Recovery
// from a failed sync is unprotected in these cases:
//   - The wrapper hides its files and prevents direct writes, and either the disk has no space for the copy of a
//     segment, or the sync was that of the journal's first initialization or of a Raft log.
//   - The wrapper keeps a file in several files, and names one of them through Sys or Unwrap. Only that one is
//     protected.
//   - The wrapper names its file, and moves bytes within the file without changing its length.
//
// A restart or Reopen then succeeds, but acknowledged records can be lost later. To prevent that, close the
// store and mount the file system again first. Crashes and power losses without a failed sync are safe.
//
// A wrapper that hides its files also hides the free space, so a store or a node notices a full disk only when
// a write fails. And after a disk has failed, a sync may still report the old error once, which needs another
// restart or Reopen.
type FS = storage.FS

// File is an open file of an FS: an io.ReaderAt, io.WriterAt and io.Closer with WriteVAt,
// Size, Truncate, Allocate, Sync, Datasync, Map and Name.
type File = storage.File

// Mapping is a shared mapping of the head of a File, with Bytes, Populate, Sync and
// Close.
type Mapping = storage.Mapping

// Place describes the file system of a directory.
//
//	// Boot changes when the machine restarts, after which a mapping's content may be lost.
//	// NoBoot is set where it is not known, as without /proc/sys.
//	Boot   [16]byte
//	NoBoot bool
//	Kind   PlaceKind // whether mappings can be trusted there
//	Name   string    // of the file system, for people
//	Copies bool      // a write into stored blocks needs free ones, as on btrfs
type Place = storage.Place

// PlaceKind is the behaviour of a file system with mappings and at a power loss.
type PlaceKind = storage.PlaceKind

// Kinds of file systems.
const (
	PlaceDisk     = storage.PlaceDisk     // local
	PlaceVolatile = storage.PlaceVolatile // in memory, or removed with its container
	PlaceRemote   = storage.PlaceRemote   // over a network or in user space: mappings are not used
)

// CrashOptions selects what survives a power loss of a MemFS, of all that was not synced.
// The zero value loses all of it.
//
//	// Rand makes the choices; the same seed makes the same. It is used with the file
//	// system's lock held. It may be nil if KeepUnsynced is 0 or 1.
//	Rand *rand.Rand
//	// KeepUnsynced is the probability for each page, length and directory change to
//	// survive. Between 0 and 1, one file in four survives as a whole or not at all.
//	KeepUnsynced float64
//	// Dirs restricts the directory changes that survive.
//	Dirs DirOrder
//	// Tear lets a page survive in part, in sectors of 512 bytes: a disk promises no more.
//	Tear bool
type CrashOptions = storage.CrashOptions

// DirOrder selects which of the changes of a directory that were not synced may survive a
// power loss.
type DirOrder = storage.DirOrder

// Orders of directory changes.
const (
	DirOrderAny    = storage.DirOrderAny    // one of the other two, drawn for each directory
	DirOrderPrefix = storage.DirOrderPrefix // the changes up to some moment, as on a file system with a journal
	DirOrderSubset = storage.DirOrderSubset // any changes that make sense without the others
)

// MemFS is a file system in memory, for tests and examples. It records what is durable:
// KillClone returns the state after the end of the process, CrashClone the state after a power
// loss.
//
// It starts with an empty root, which is both "/" and "."; names are relative to it, with
// or without a leading slash. Permissions are stored and not enforced. Files are renamed
// within their directory only.
//
// While a file is mapped, another mapping can cover only its first 1 MiB, or the part that had been written or mapped
// when the oldest of the open mappings was created.
type MemFS struct{ mem *vfs.Mem }

// NewMemFS returns an empty file system without a limit on its size.
func NewMemFS() *MemFS { return &MemFS{vfs.NewMem()} }

// KillClone returns a copy in the state after the end of the process at this moment. Everything
// that was written is there. What was not synced can still be lost by a later CrashClone of the
// copy. No file is open or locked in it.
//
// Stop the writers first. With DurabilityOS, a copy that is made during an append can have a part of a
// transaction, which no real kill leaves.
func (m *MemFS) KillClone() *MemFS { return &MemFS{m.mem.KillClone()} }

// CrashClone returns a copy in the state after a power loss at this moment: what was synced,
// and of the rest what o selects. If its directory was not synced, a file may be missing
// although it was synced itself, and a removed one may exist again. No file is open or locked
// in the copy.
func (m *MemFS) CrashClone(o CrashOptions) *MemFS { return &MemFS{m.mem.CrashClone(o)} }

// WriteBack makes some unsynced data durable, as a kernel may do at any time. Reads do not change, but a later
// CrashClone may contain versions of pages that were written since the last sync.
func (m *MemFS) WriteBack(o CrashOptions) { m.mem.WriteBack(o) }

// SetCapacity limits the total size of all files. Writes beyond it fail with ENOSPC. 0 is no
// limit.
func (m *MemFS) SetCapacity(bytes int64) { m.mem.SetCapacity(bytes) }

// SetCopyOnWrite selects a file system that never overwrites a stored block, as btrfs and
// reflinked files of XFS. Changing a block needs a free one until the next sync, so a full
// disk fails such writes with ENOSPC.
func (m *MemFS) SetCopyOnWrite(on bool) { m.mem.SetCopyOnWrite(on) }

// SetClock sets the clock of modification times; the default is time.Now. It is called
// with a lock held.
func (m *MemFS) SetClock(now func() time.Time) { m.mem.SetClock(now) }

// SetPlace sets what Place returns.
func (m *MemFS) SetPlace(p Place) { m.mem.SetPlace(p) }

// Used returns the bytes of all blocks in use.
func (m *MemFS) Used() int64 { return m.mem.Used() }

// LoseSyncDir simulates a SyncDir that fails: it makes some of the changes durable, and a power loss undoes the others
// even after a later SyncDir. A store's guarantees do not cover such a loss, which can remove whole files, with their
// acknowledged records.
func (m *MemFS) LoseSyncDir(name string, o CrashOptions) { m.mem.LoseSyncDir(name, o) }

// Open implements FS.
func (m *MemFS) Open(name string) (File, error) { return m.mem.Open(name) }

// OpenFile implements FS.
func (m *MemFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	return m.mem.OpenFile(name, flag, perm)
}

// Remove implements FS.
func (m *MemFS) Remove(name string) error { return m.mem.Remove(name) }

// Rename implements FS, within one directory.
func (m *MemFS) Rename(oldname, newname string) error { return m.mem.Rename(oldname, newname) }

// Mkdir implements FS.
func (m *MemFS) Mkdir(name string, perm fs.FileMode) error { return m.mem.Mkdir(name, perm) }

// ReadDir implements FS.
func (m *MemFS) ReadDir(name string) ([]fs.DirEntry, error) { return m.mem.ReadDir(name) }

// Stat implements FS.
func (m *MemFS) Stat(name string) (fs.FileInfo, error) { return m.mem.Stat(name) }

// SyncDir implements FS.
func (m *MemFS) SyncDir(name string) error { return m.mem.SyncDir(name) }

// Lock implements FS.
func (m *MemFS) Lock(name string) (io.Closer, error) { return m.mem.Lock(name) }

// Place implements FS: a local disk unless SetPlace was called. Place.Boot differs in every
// CrashClone.
func (m *MemFS) Place(dir string) (Place, error) { return m.mem.Place(dir) }

// Link gives a file a second name. A crash keeps or loses each name by itself.
func (m *MemFS) Link(oldname, newname string) error { return m.mem.Link(oldname, newname) }

// Clone fails with errors.ErrUnsupported: files in memory share no blocks.
func (m *MemFS) Clone(oldname, newname string) error { return m.mem.Clone(oldname, newname) }

// Space returns the free bytes and the capacity that SetCapacity has set. Both are -1 if there is no limit.
func (m *MemFS) Space(dir string) (free, total int64) { return m.mem.Space(dir) }
