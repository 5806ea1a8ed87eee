package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/cluster/pins"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Errors of a Log.
var (
	// ErrDamaged: entries that were durable are missing or changed.
	ErrDamaged = errors.New("the Raft log is damaged")
	// ErrTrimmed: the entry is not in the log any more.
	ErrTrimmed = errors.New("the entry was trimmed from the Raft log")
	// ErrNoRoom: the disk is full, or the process has no free file descriptor. The log stays usable, which
	// it does after no other error of a write. See also Settle.
	ErrNoRoom = errors.New("there is no room")
	// ErrNoFile is the ErrNoRoom of a write for which Supply has not prepared a file in time.
	ErrNoFile = fmt.Errorf("%w: a new file of the Raft log is not ready", ErrNoRoom)
)

// ID identifies an entry.
type ID struct{ Index, Term uint64 }

// Origin identifies a log: whose it is, and after which entry it began.
type Origin struct {
	Replica uint64
	ID
}

// Progress is stored with every write.
type Progress struct {
	Commit  uint64
	Applied uint64 // the node file has all changes of members up to this index
}

// Log is a Raft log. It has no entries until Load or Begin.
type Log struct {
	// Set by New.
	fsys      vfs.FS
	dir       string
	fileBytes int64
	pins      *pins.FS[*outline]

	filler filler

	// Of the goroutine that changes the log.
	progress Progress  // as stored
	marked   bool      // no entry follows the last mark or header
	reusable uint64    // entries up to this one may be overwritten
	unpinned uint64    // entries up to this one have released their segments
	fresh    uint64    // files with a lower sequence are retired: they are deleted instead of being used again
	small    bool      // see KeepSmall
	inline   write     // of Append and Mark
	flights  []*Flight // oldest first
	unstored *unstored // nil: the whole log is durable. Otherwise the newest file is abandoned
	writer   writer
	end      endFile

	mu sync.Mutex // that goroutine reads without it
	// Oldest first. An entry is in the newest file that begins before it.
	files      []*file
	base, last ID // the log has the entries after base, up to last
	cache      []cached
	cacheBytes int
	links      []*link
	supply     supply
	trash      trash
}

// file is one file of the log.
type file struct {
	vfs.File
	header
	slots  []slot // of the entries after prev
	end    int64  // position after the last finished write
	before int64  // the volume up to prev
	// abandoned is set if whole writes may lie beyond end. The file takes no more writes, because one that
	// filled the gap would make those part of the log.
	abandoned bool

	unproven map[int64][]byte // during Load: the data of the outlined entries that nothing proves, by its place

	// unsettled is why Settle has not stored the last writes that Load has found, or nil. The file is not filled
	// until then, because Settle writes their places as it has read them.
	unsettled atomic.Pointer[error]

	isGone    atomic.Bool // it has left the log; set with Log.mu held
	isFilling bool        // guarded by Log.mu
}

// slot is what the log remembers of an entry.
type slot struct {
	term      uint64
	pos       int64 // of its data
	size, sum uint32
	kind      pb.EntryType
	outline   *outline // nil: the data was written
}

func (s slot) end() int64 { return s.pos + int64(s.size) }

// New returns the log in a directory. It does no I/O. A write that needs a new file calls wait if Supply has
// none ready; it may be nil for a log that is only read.
func New(fsys vfs.FS, dir string, fileBytes int64, wait Wait) *Log {
	l := &Log{fsys: vfs.Guard(fsys), dir: dir, fileBytes: roundUp(fileBytes),
		supply: supply{due: make(bell, 1), tried: make(bell, 1), wait: wait}, trash: trash{due: make(bell, 1)}}
	l.pins = pins.New(fsys, l.rescue, l.keep)
	return l
}

// Bounds returns the entry before the first one, and the last durable one.
func (l *Log) Bounds() (base, last ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.base, l.last
}

// Progress returns what the last write has stored.
func (l *Log) Progress() Progress { return l.progress }

// Term returns the term of an entry from the base to the last one.
func (l *Log) Term(index uint64) (term uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.termLocked(index)
}

func (l *Log) termLocked(index uint64) (uint64, bool) {
	if index <= l.base.Index || index > l.last.Index {
		return l.base.Term, index == l.base.Index
	}
	f, _ := l.fileOfLocked(index)
	return f.slot(index).term, true
}

// fileOfLocked returns the file of an entry that the log has, and the last entry that counts in it.
func (l *Log) fileOfLocked(index uint64) (f *file, last uint64) {
	last = l.last.Index
	for _, f = range slices.Backward(l.files) {
		if f.prev.Index < index {
			break
		}
		last = min(last, f.prev.Index)
	}
	return f, last
}

func (f *file) slot(index uint64) slot { return f.slots[index-f.prev.Index-1] }

// Volume returns the bytes that the entries after one index up to another take in their files.
func (l *Log) Volume(after, upTo uint64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.volumeLocked(upTo)-l.volumeLocked(after), 0)
}

// volumeLocked returns a number that grows with the index by the bytes of the entries.
func (l *Log) volumeLocked(index uint64) int64 {
	if len(l.files) == 0 {
		return 0
	}
	index = min(max(index, l.base.Index), l.last.Index)
	f, _ := l.fileOfLocked(index)
	if index = min(index, f.lastID().Index); index <= f.prev.Index { // Load skips replaced files
		return f.before
	}
	return f.before + f.slot(index).end()
}

// Within returns the lowest index after which the entries take at most so many bytes.
func (l *Log) Within(bytes int64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := l.volumeLocked(l.last.Index) - bytes
	return l.base.Index + uint64(sort.Search(int(l.last.Index-l.base.Index), func(i int) bool {
		return l.volumeLocked(l.base.Index+uint64(i)) >= from
	}))
}

// Forget is Close for a log whose files will never be loaded again, so that the store may change what they refer to.
func (l *Log) Forget() error {
	l.mu.Lock()
	for _, f := range l.files {
		f.isGone.Store(true)
	}
	l.mu.Unlock()
	l.releasePins()
	return l.Close()
}

// Close closes the files. The log then has no entries. StoreFS refuses to change the bytes that they still need.
func (l *Log) Close() (err error) {
	l.checkIdle()
	l.mu.Lock()
	files := l.files
	l.evictLocked(len(l.cache))
	l.files, l.base, l.last = nil, ID{}, ID{}
	l.mu.Unlock()
	l.progress, l.reusable, l.fresh = Progress{}, 0, 0
	l.unpinned = 0
	l.unstored = nil
	err = errors.Join(l.writer.close(), l.end.close())
	for _, f := range files {
		err = errors.Join(err, closeFile(f))
	}
	return err
}
