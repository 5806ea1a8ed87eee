package storage

import (
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
)

// ErrLocked reports that a lock is held by another opener, in this process or another. The
// error that wraps it names the holder.
var ErrLocked = errors.New("oncelog: locked")

// FS is a tree of files. Names are slash-separated paths as package os takes them. All
// methods are safe for concurrent use. Errors are those of package os: fs.PathError, with
// fs.ErrNotExist and the numbers of package syscall.
//
// Only Sync, Datasync, Mapping.Sync and SyncDir make anything durable.
type FS interface {
	// Open opens a file for reading only.
	Open(name string) (File, error)
	// OpenFile opens a file with the flags of package os (O_RDWR, O_CREATE, O_EXCL,
	// O_TRUNC). A new file is durable once its directory is synced. On the machine's file
	// system it belongs to the owner and group of its directory. One named x.tmp, which
	// will replace x, gets the owner, group and mode of x, so that the directory's user
	// can work with files that root creates.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// Rename moves a file or directory and replaces what has the new name.
	Rename(oldname, newname string) error
	// Mkdir creates one directory. It returns fs.ErrExist if the name is taken. The
	// directory belongs to the owner and group of its parent.
	Mkdir(name string, perm fs.FileMode) error
	// ReadDir lists a directory, sorted by name.
	ReadDir(name string) ([]fs.DirEntry, error)
	// Stat describes a file or directory.
	Stat(name string) (fs.FileInfo, error)
	// SyncDir makes the entries of a directory durable: files created, renamed and
	// removed in it.
	SyncDir(name string) error
	// Lock takes the exclusive advisory lock on a file, writes the process id into it, and
	// holds it until the closer is closed. A missing file is created. Lock never waits: if
	// the lock is taken it returns an error that wraps ErrLocked and names the holder as
	// far as it is known. On the machine's file system it is an open-file-description lock,
	// which excludes Apache Kafka on its .lock file. On return the name leads to the locked
	// file: only the holder may remove it, before closing the closer.
	Lock(name string) (io.Closer, error)
	// Place describes the file system of a directory.
	Place(dir string) (Place, error)
}

// File is one open file.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteVAt writes the buffers one behind the other from position pos, in one system
	// call where the system can. It neither keeps nor modifies bufs. A short write returns
	// the count written and an error.
	WriteVAt(bufs [][]byte, pos int64) (int, error)
	// Size returns the length in bytes.
	Size() (int64, error)
	// Truncate sets the length; a longer file ends in a hole.
	Truncate(size int64) error
	// Allocate reserves blocks for [0, size) and makes the file at least size bytes long;
	// new bytes are zero. It fails if the disk is full. Holes may stay as they are, and no
	// byte that is written meanwhile may change.
	Allocate(size int64) error
	// Sync makes data and metadata durable. After a failed Sync or Datasync the data may be
	// lost although a second call succeeds, so there must be no second call.
	Sync() error
	// Datasync makes data and the length durable.
	Datasync() error
	// Map maps the first size bytes, which must lie inside the file. A size of 0 returns an
	// empty mapping.
	Map(size int64, writable bool) (Mapping, error)
	// Name returns the name with which the file was opened.
	Name() string
}

// Mapping is a shared mapping of the head of a file.
type Mapping interface {
	// Bytes returns the mapped memory, valid until Close. An access after Close ends the
	// process.
	Bytes() []byte
	// Populate reads the pages into memory.
	Populate() error
	// Sync makes [pos, pos+n) durable.
	Sync(pos, n int64) error
	// Close unmaps. The bytes written stay in the file.
	Close() error
}

// Place describes the file system of a directory.
type Place struct {
	// Boot changes when the machine restarts, after which a mapping's content may be lost.
	// NoBoot is set where it is not known, as without /proc/sys.
	Boot   [16]byte
	NoBoot bool
	Kind   PlaceKind // whether mappings can be trusted there
	Name   string    // of the file system, for people
	Copies bool      // a write into stored blocks needs free ones, as on btrfs
}

// PlaceKind is what a file system does with mappings and at a power loss.
type PlaceKind uint8

// Kinds of places.
const (
	PlaceDisk     PlaceKind = iota // local
	PlaceVolatile                  // in memory, or removed with its container
	PlaceRemote                    // over a network or in user space: no mappings are used
)

// CrashOptions selects what survives a power loss of a file system in memory, of all that
// was not synced. The zero value loses all of it.
type CrashOptions struct {
	// Rand makes the choices; the same seed makes the same. It is used with the file
	// system's lock held. It may be nil if KeepUnsynced is 0 or 1.
	Rand *rand.Rand
	// KeepUnsynced is the probability for each page, length and directory change to
	// survive. Between 0 and 1, one file in four survives as a whole or not at all.
	KeepUnsynced float64
	// Dirs restricts the directory changes that survive.
	Dirs DirOrder
	// Tear lets a page survive in part, in sectors of 512 bytes: a disk promises no more.
	Tear bool
}

// DirOrder selects which of the changes of a directory that were not synced may survive a
// power loss.
type DirOrder uint8

// Orders of directory changes.
const (
	DirOrderAny    DirOrder = iota // one of the other two, drawn for each directory
	DirOrderPrefix                 // the changes up to some moment, as on a file system with a journal
	DirOrderSubset                 // any changes that make sense without the others
)
