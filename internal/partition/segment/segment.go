package segment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ErrGone: the segment was deleted or its log was closed. Readers load the list of
// segments again.
var ErrGone = errors.New("the segment is gone")

// Environment has the settings that all segments of a partition share.
type Environment struct {
	FS    vfs.FS
	Dir   string
	Files *Files // limits how many segment files are open; nil: no limit
	// Buffered gives active segments a write buffer. Topic and Partition identify its
	// owner.
	Buffered  bool
	Topic     [16]byte
	Partition int32
	// IndexIntervalBytes is the distance between the entries of a rebuilt index, in
	// bytes; 0: 4096.
	IndexIntervalBytes int
	// SyncLog syncs the written segments that are not sealed, so that Files can close
	// them. It reports whether they can be closed without loss. nil: they stay open until
	// they are synced for another reason.
	// Without wait it returns false if another sync of the log is under way.
	SyncLog func(wait bool) bool
	// Txns rebuilds the index of aborted transactions of a sealed segment from the log if
	// its file cannot be used. The segment alone is not sufficient, because a transaction
	// can begin in an earlier one.
	Txns func(base, size int64) (*index.Txn, error)
	// UnsealedTxns does the same for a segment whose file may lack batches. It also returns the offset
	// up to which it has read the log. It returns ErrGone if the log no longer has the segment.
	UnsealedTxns func(*Segment) (*index.Txn, int64, error)
	// Listed is set if another process may replace segments. It has those that belong to the log.
	Listed *Listing
	// Rebuilt is called for every index that could not be used and was rebuilt.
	Rebuilt func(file string, cause error)
}

// Segment is one segment of a partition. Methods that only the writer may call say so.
// All others are safe for concurrent use.
type Segment struct {
	// Set by Open or Create.
	Base int64
	// Serial differs from that of every segment which this one replaces, or which replaces it.
	Serial uint32
	env    *Environment

	size    atomic.Int64 // size of the complete, published batches in bytes
	synced  atomic.Int64 // bytes known to be on the device
	resumed atomic.Int64 // size when an existing file was opened for appends; see SyncAhead
	ahead   atomic.Int64 // position that the last SyncAhead has reached
	handle  atomic.Pointer[Handle]
	used    atomic.Bool // used since the last check of Files
	wrong   atomic.Bool // an index file was found unusable
	leftOut atomic.Bool // it was sealed without index files, so their absence is no damage

	mu      sync.Mutex // guards opening and closing the handle
	retired bool
	checked *checked // of a sealed segment; nil: the next opening checks its indexes

	pathsMu sync.Mutex // leaf
	paths   Paths

	active *active // state of an unsealed segment; nil after sealing
	growth growth

	buffer atomic.Pointer[wal.Buffer] // of an unsealed segment; nil: the file has everything

	windows windowList

	aborts atomic.Pointer[aborts] // of a sealed segment, set at first use

	txnSum atomic.Uint64 // txnSumOf the transaction index, if this process has built it; otherwise 0

	// Outcomes is set by the log that loads the segment; nil: the indexes have all
	// outcomes.
	Outcomes atomic.Pointer[Outcomes]
	// Contradicted is set by the log while the transaction index waits for ReplaceTxns.
	Contradicted atomic.Bool
	// Damaged is set by the log once a read has met an invalid batch.
	Damaged atomic.Bool

	timesMu sync.Mutex // guards times, and additions to the indexes; taken before mu
	times   *Times     // immutable once set for a sealed segment
}

var (
	segmentCount atomic.Uint32
	// serialFactor is odd, so serial numbers do not repeat, and random, so no producer can guess how they differ.
	serialFactor = rand.Uint32() | 1
)

func newSegment(env *Environment, base int64, paths Paths) *Segment {
	return &Segment{Base: base, Serial: segmentCount.Add(1) * serialFactor, env: env, paths: paths}
}

// Times has the first and the greatest timestamp of a segment.
type Times struct {
	Max   index.TimeEntry // greatest timestamp, and the last offset of the first batch that has it; timestamp -1: none
	First int64           // maximum timestamp of the first batch, -1: none; the age of the segment counts from it
}

// IsCredible reports whether the age of a segment can count from one of its timestamps. A timestamp in the future
// could be years away, or in nanoseconds. Such a segment, like one without timestamps, ages from when it was written.
func IsCredible(timestamp, now int64) bool { return timestamp >= 0 && timestamp <= now }

// Handle is an acquired segment with its file and indexes. They stay usable until
// Release. The indexes of an unsealed segment, and the transaction index of a sealed one, may
// lack entries that their files have. The methods of the handle include those.
type Handle struct {
	File    vfs.File
	Offsets *index.Offset
	Times   *index.Time
	Txns    *index.Txn

	refs     atomic.Int32 // 0: closed
	mappings []vfs.Mapping
	writable *writableFile // the file behind File, for an unsealed segment
	owner    *Handle       // has that file, which all handles of an unsealed segment share

	filedOffsets, filedTxns *filed
}

// borrow makes a new handle use the file of an owner, and gives it its first reference.
func (h *Handle) borrow(owner *Handle) {
	owner.refs.Add(1)
	h.File, h.writable, h.owner = owner.File, owner.writable, owner
	h.refs.Store(1)
}

// logFile returns the file without the write buffer in front of it.
func (h *Handle) logFile() vfs.File {
	if h.writable != nil {
		return h.writable
	}
	return h.File
}

// tryRef increments a reference count unless it is 0.
func tryRef(refs *atomic.Int32) bool {
	for {
		n := refs.Load()
		if n <= 0 {
			return false
		}
		if refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release releases the handle. The last user closes the files.
func (h *Handle) Release() error {
	if h.refs.Add(-1) > 0 {
		return nil
	}
	return h.close()
}

// end releases the segment's own reference. Readers that still use the handle keep its
// file open, since another file may get its name from now on.
func (h *Handle) end() error {
	if h.owner == nil {
		return h.Release()
	}
	h.filedOffsets.end()
	h.filedTxns.end()
	h.owner.refs.Add(1)
	_ = h.Release() // It closes nothing, because of that reference.
	if h.owner.refs.Load() > 1 {
		h.writable.keep()
	}
	return h.owner.Release()
}

func (h *Handle) close() error {
	if h.owner != nil {
		return h.owner.Release()
	}
	var err error
	for _, m := range h.mappings {
		err = errors.Join(err, m.Close())
	}
	if h.File == nil {
		return err
	}
	return errors.Join(err, h.File.Close())
}

// OpenSealed returns a sealed segment of a listing. Its files are opened at the first
// Acquire.
func OpenSealed(env *Environment, f SegmentFiles) *Segment {
	s := newSegment(env, f.Base, f.Paths)
	s.size.Store(f.Size)
	s.synced.Store(f.Size)
	return s
}

// Size returns the size of the complete batches that readers may see, in bytes.
func (s *Segment) Size() int64 { return s.size.Load() }

// Path returns the current path of a file of the segment, even if the file does not
// exist.
func (s *Segment) Path(k Kind) string {
	s.pathsMu.Lock()
	defer s.pathsMu.Unlock()
	if s.paths[k] != "" {
		return s.paths[k]
	}
	return filepath.Join(s.env.Dir, FileName(s.Base, k))
}

// SetPaths sets the paths after the renames of Listing.Apply.
func (s *Segment) SetPaths(p Paths) {
	s.pathsMu.Lock()
	defer s.pathsMu.Unlock()
	s.paths = p
}

// Acquire pins the segment for reading. If the segment is open, it takes no lock.
// Otherwise it opens the file and maps the indexes. After Retire it returns ErrGone.
func (s *Segment) Acquire() (*Handle, error) {
	for {
		if h := s.handle.Load(); h != nil && tryRef(&h.refs) {
			if !s.used.Load() {
				s.used.Store(true)
			}
			return h, nil
		}
		if err := s.open(); err != nil {
			return nil, err
		}
	}
}

// open creates the handle of a sealed segment.
func (s *Segment) open() error {
	opened, rebuilt, err := s.openOnce()
	s.report(rebuilt)
	if opened && s.env.Files != nil {
		s.used.Store(true)
		s.env.Files.sealed.add(s)
	}
	return err
}

func (s *Segment) openOnce() (opened bool, rebuilt []unusable, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retired {
		return false, nil, ErrGone
	}
	if s.handle.Load() != nil {
		return false, nil, nil
	}
	f, err := s.env.FS.Open(s.Path(KindLog))
	if err != nil {
		return false, nil, fmt.Errorf("open segment %d: %w", s.Base, err)
	}
	h := &Handle{File: f}
	h.refs.Store(1)
	rebuilt, err = s.openIndexesLocked(h)
	if replaced := s.Unreplaced(); replaced != nil {
		rebuilt, err = nil, replaced
	}
	if err != nil {
		return false, nil, errors.Join(fmt.Errorf("open segment %d: %w", s.Base, err), h.Release())
	}
	s.handle.Store(h)
	if len(rebuilt) > 0 {
		s.wrong.Store(true)
	}
	return true, rebuilt, nil
}

// recent implements evictable.
func (s *Segment) recent() bool { return s.used.Swap(false) }

// evict implements evictable: the files of a sealed segment are closed once no reader
// uses them, and the next Acquire opens them again.
func (s *Segment) evict() bool {
	if !s.mu.TryLock() { // another goroutine is opening it
		return false
	}
	defer s.mu.Unlock()
	if s.active != nil {
		return true
	}
	if h := s.handle.Swap(nil); h != nil {
		_ = h.Release() // the file was only read, so an error of closing it loses nothing
	}
	return true
}

// has reports whether the segment has a file of a kind, since it was listed or by a later
// write.
func (s *Segment) has(k Kind) bool {
	s.pathsMu.Lock()
	defer s.pathsMu.Unlock()
	return s.paths[k] != ""
}

// Retire prevents new handles. The files are closed when the last reader releases its
// handle. Retire does not remove files.
func (s *Segment) Retire() error {
	s.EndGrowth() // the file may get another owner
	s.mu.Lock()
	s.retired = true
	h := s.handle.Swap(nil)
	s.mu.Unlock()
	if s.env.Files != nil {
		s.env.Files.sealed.forget(s)
		s.dropWindows()
	}
	if h != nil {
		return h.end()
	}
	return nil
}

// Remove durably removes the files of retired segments. It first renames each to
// .deleted, so that it never removes a later segment with the same name. It removes the
// .log files first: an index without a .log is ignored, but a .log without its indexes
// would need a scan. It removes them durably in the given order, so that a crash leaves
// no gap in the log.
func Remove(env *Environment, segments ...*Segment) error {
	for _, s := range segments {
		if err := s.remove(KindLog); err != nil {
			return err
		}
		if err := env.FS.SyncDir(env.Dir); err != nil {
			return err
		}
	}
	for _, s := range segments {
		for k := KindOffsetIndex; k < KindSnapshot; k++ {
			if err := s.remove(k); err != nil {
				return err
			}
		}
	}
	return env.FS.SyncDir(env.Dir)
}

func (s *Segment) remove(k Kind) error {
	to := filepath.Join(s.env.Dir, Name{Offset: s.Base, Kind: k, Suffix: SuffixDeleted}.String())
	err := s.env.FS.Rename(s.Path(k), to)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return s.env.FS.Remove(to)
}
