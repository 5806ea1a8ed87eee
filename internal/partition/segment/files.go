package segment

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Files limits the number of open segment files and windows of a store. Beyond the limit it closes
// the least recently used file (by second chance), and the next use opens it again. Files
// is safe for concurrent use.
type Files struct {
	sealed ring // sealed segments, with their mappings
	active ring // files of segments that are not sealed
	filed  ring // loaded blocks of index files, and entries that were rebuilt instead

	blockBytes atomic.Int64 // of the loaded blocks
	sweptAt    atomic.Int64 // ms: when CloseIdle last looked at the files

	created time.Time
	limits  WindowLimits // set by WithWindows
	windows ring         // those that segments hold
	mapped  atomic.Int32 // all windows, and the places that are reserved for them

	aheadMu    sync.RWMutex // Each goroutine that reads ahead holds it for reading.
	aheadReads atomic.Int32 // their number
}

// NewFiles returns a Files with limits for open sealed segments and for open files of
// segments that are written. More are open only while they are in use.
func NewFiles(sealed, active int) *Files {
	return &Files{created: time.Now(), sealed: ring{limit: max(sealed, 1)}, active: ring{limit: max(active, 1)}, filed: ring{limit: math.MaxInt32}}
}

// blockBytesMax limits the loaded blocks of a store. With the default interval, they index 16 GiB of batches.
const blockBytesMax = 32 << 20

// addBlock adds a loaded block, and unloads others if they take too much memory.
func (f *Files) addBlock(l *loadedBlock) {
	f.blockBytes.Add(l.bytes())
	f.filed.add(l)
	for n := f.filed.len(); n > 1 && f.blockBytes.Load() > blockBytesMax; n-- {
		f.filed.evict(1, l)
	}
}

// idleMillis is how long a file must be unused before CloseIdle closes it.
const idleMillis = 60_000

// CloseIdle closes the sealed segments and unloads the index blocks that are no longer read, which frees their memory. Call it
// at least once a minute with the time in ms. A nil Files closes nothing.
func (f *Files) CloseIdle(now int64) {
	if f == nil {
		return
	}
	last := f.sweptAt.Load()
	if max(now-last, last-now) >= idleMillis && f.sweptAt.CompareAndSwap(last, now) {
		f.sealed.evictUnused()
		f.filed.evictUnused()
	}
}

// Open returns the number of open sealed segments.
func (f *Files) Open() int { return f.sealed.len() }

// Active returns the number of open files of segments that are written.
func (f *Files) Active() int { return f.active.len() }

// Crowded reports whether so many written files are open that a writer must call CloseSome.
// They cannot be closed without a sync, and would soon take all descriptors of the process. It
// takes no lock. A nil Files is never crowded.
func (f *Files) Crowded() bool {
	return f != nil && f.active.len()-f.active.limit > f.active.limit/4
}

// excessMin is how many written files may always be open beyond the limit before a writer waits.
const excessMin = 8

// CloseSome syncs and closes two written files, more than an append opens. It skips logs that
// others are syncing. If the number of open files has kept growing because of that, it waits
// for those syncs and closes the whole excess. The caller must not hold a lock of a log.
func (f *Files) CloseSome() {
	if excess := f.active.len() - f.active.limit; excess > max(f.active.limit/3, excessMin) {
		f.syncAndClose(excess, true)
		return
	}
	f.syncAndClose(2, false)
}

// Relieve closes the least recently used quarter of the open files if an error means that
// no descriptor is left. It reports whether any were closed meanwhile, by it or by another
// goroutine; readers may still use the files of a sealed segment. Files that must be synced
// first stay open; see SyncAndClose.
func (f *Files) Relieve(err error) bool {
	if !vfs.IsOutOfFiles(err) {
		return false
	}
	before := f.closed()
	f.sealed.shrink()
	f.active.shrink()
	return f.closed() != before
}

// closed returns how many files were closed to make room.
func (f *Files) closed() int64 { return f.sealed.closed.Load() + f.active.closed.Load() }

// SyncAndClose syncs and closes written files beyond the limit and, if an error means that no
// descriptor is left, a quarter of them. It reports whether any were closed meanwhile: another
// goroutine may close the files that it has synced. The caller must not hold a lock of a log. A
// nil Files closes nothing.
func (f *Files) SyncAndClose(err error) (closed bool) {
	if f == nil {
		return false
	}
	before := f.closed()
	n := f.active.len() - f.active.limit
	if vfs.IsOutOfFiles(err) {
		n = max(n, (f.active.len()+3)/4)
	}
	if n > 0 {
		f.syncAndClose(n, true)
	}
	if vfs.IsOutOfFiles(err) && f.closed() == before {
		f.active.awaitEvictions()
	}
	return f.closed() != before
}

func (f *Files) syncAndClose(n int, wait bool) {
	for _, e := range f.active.oldest(n) {
		if w := e.(*writableFile); w.dirty() && w.segment.env.SyncLog != nil {
			w.syncLog(wait)
		}
	}
	f.active.evict(n, nil)
}

// evictable is an open file that can be closed and opened again.
type evictable interface {
	// recent reports whether the file should stay open for another round of the ring.
	recent() bool
	// evict closes the file. It does not wait, and returns false if the file cannot be
	// closed now.
	evict() bool
}

// ring has the open files in the order in which they are considered for closing.
type ring struct {
	limit  int
	count  atomic.Int32 // len(list)
	closed atomic.Int64 // files that evict has closed

	// evicting is read-locked while evict has taken files from the list that are still open.
	evicting sync.RWMutex

	mu    sync.Mutex // leaf: guards the rest
	list  []evictable
	index map[evictable]int // in list
	hand  int
}

func (r *ring) len() int { return int(r.count.Load()) }

// add adds an opened file, and closes others if there are too many. The caller must not
// hold a lock that evict takes.
func (r *ring) add(e evictable) {
	r.mu.Lock()
	r.addLocked(e)
	excess := len(r.list) - r.limit
	r.mu.Unlock()
	r.evict(excess, e)
}

func (r *ring) addLocked(e evictable) {
	if _, found := r.index[e]; found {
		return
	}
	if r.index == nil {
		r.index = map[evictable]int{}
	}
	r.index[e] = len(r.list)
	r.list = append(r.list, e)
	r.count.Add(1)
}

// shrink closes a quarter of the files.
func (r *ring) shrink() { r.evict((r.len()+3)/4, nil) }

// evictUnused closes the files that were not used since their last check.
func (r *ring) evictUnused() {
	for _, e := range r.oldest(r.len()) {
		if e.recent() {
			continue
		}
		r.forget(e)
		if !e.evict() {
			r.add(e)
		}
	}
}

// awaitEvictions waits until the files that other goroutines have chosen are closed.
func (r *ring) awaitEvictions() {
	r.evicting.Lock()
	defer r.evicting.Unlock()
}

// evict closes n files, except keep and those that are in use.
func (r *ring) evict(n int, keep evictable) {
	if n <= 0 {
		return
	}
	r.evicting.RLock()
	defer r.evicting.RUnlock()
	var busy []evictable
	for ; n > 0; n-- {
		victim := r.take(keep)
		if victim == nil {
			break
		}
		if victim.evict() {
			r.closed.Add(1)
		} else {
			busy = append(busy, victim)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range busy {
		r.addLocked(e)
	}
}

// take removes and returns the next file that was not used since the hand last passed it,
// or nil if there is none except keep.
func (r *ring) take(keep evictable) evictable {
	r.mu.Lock()
	defer r.mu.Unlock()
	for range 2 * len(r.list) {
		r.hand %= len(r.list)
		e := r.list[r.hand]
		if e != keep && !e.recent() {
			r.removeLocked(r.hand)
			return e
		}
		r.hand++
	}
	return nil
}

// oldest returns the next n files in the order of the hand, without removing them. It moves
// the hand, so that concurrent callers get different files.
func (r *ring) oldest(n int) (next []evictable) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range min(n, len(r.list)) {
		next = append(next, r.list[(r.hand+i)%len(r.list)])
	}
	r.hand += len(next)
	return next
}

// forget removes a file that is closed permanently.
func (r *ring) forget(e evictable) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i, found := r.index[e]; found {
		r.removeLocked(i)
	}
}

// removeLocked removes the i-th file; the last one takes its place.
func (r *ring) removeLocked(i int) {
	last := len(r.list) - 1
	delete(r.index, r.list[i])
	if i < last {
		r.list[i] = r.list[last]
		r.index[r.list[i]] = i
	}
	r.list[last] = nil
	r.list = r.list[:last]
	r.count.Add(-1)
}
