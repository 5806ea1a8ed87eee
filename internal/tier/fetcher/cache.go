package fetcher

import (
	"container/list"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// key names one block of a segment, or its index.
type key struct {
	name  string
	block int
}

// indexBlock is the block number of an index.
const indexBlock = -1

// indexSpan is the span of the entry of an index.
var indexSpan = object.Span{From: indexBlock, To: indexBlock + 1}

// entry is an index or a span of blocks in the cache. Reader.entries has it under the key of each
// of its blocks.
type entry struct {
	// Set before the entry is in the cache.
	info  object.Info
	span  object.Span
	bytes int64 // that count against the limit of the pool

	// Set by the download, and constant afterwards. The entry of a span has its index from the start.
	index  *object.Index
	buffer *bufpool.Buffer
	err    error

	// Guarded by Reader.mu.
	loading bool
	wanted  bool          // a caller got a Cold for it
	repeats bool          // it replaces a download whose error was outdated
	users   int           // calls that use it without the lock
	holds   int           // holds that keep it in the cache, unless its download fails
	usedAt  int64         // the tick of its last use
	list    *list.List    // of its pool; nil while it is loading, in use or held
	element *list.Element // in list
	window  int64         // bytes to read ahead of it; 0: it was not read ahead itself
	ahead   bool          // its read-ahead was started
	resume  position      // where the last read has ended
}

// position is where a batch begins in the buffer of an entry.
type position struct {
	offset int64
	pos    int
}

// pool limits the memory of one kind of entries.
//
// An entry that a reader will need soon is not evicted at first. Otherwise many readers would evict
// each other's downloads before their use, and none of them would advance.
type pool struct {
	limit      int64
	bytes      int64     // of all entries, including those that are loading or in use
	spentBytes int64     // of the entries in spent
	short      bool      // a caller waits for memory
	spent      list.List // entries that no reader is known to need, the least recently used first
	needed     list.List // the others, in the same order
}

// The cache measures ages in ticks.
const (
	tickTime = time.Second
	// neededTicks is how long an entry that a reader will need is safe from eviction.
	neededTicks = 3
	// idleTicks is how long an unused entry stays in the cache.
	idleTicks = 30
)

// entryBytes is approximately the memory of an entry without its content.
const entryBytes = 512

func (r *Reader) poolOf(e *entry) *pool {
	if e.span == indexSpan {
		return &r.indexes
	}
	return &r.blocks
}

// admitLocked evicts entries until a new one fits, and adds it. It returns false if that is not
// possible now. Read-ahead leaves a quarter of the pool to readers that wait. An entry of more than
// half of the pool counts as one half, so a single batch that is larger than the cache can be read.
func (r *Reader) admitLocked(e *entry) bool {
	p := r.poolOf(e)
	if !e.wanted && p.bytes-p.spentBytes+e.bytes > p.limit-p.limit/4 {
		return false
	}
	for p.bytes+e.bytes > p.limit {
		victim := p.spent.Front()
		if oldest := p.needed.Front(); victim == nil && oldest != nil && r.age(oldest) >= neededTicks {
			victim = oldest
		}
		if victim != nil {
			r.dropLocked(victim.Value.(*entry))
		} else if r.o.Manual || p.bytes-r.excessLocked(p)+min(e.bytes, p.limit/2) <= p.limit { // a manual reader cannot wait
			break
		} else {
			return false
		}
	}
	p.bytes += e.bytes
	for block := e.span.From; block < e.span.To; block++ {
		r.entries[key{e.info.Name, block}] = e
	}
	r.startSweeperLocked()
	return true
}

// excessLocked returns how much of a pool a held entry takes beyond one half. That must not keep other readers
// waiting, because a hold can last for any time.
func (r *Reader) excessLocked(p *pool) int64 {
	if first := r.holds.placed.Front(); first != nil && p == &r.blocks {
		if e := first.Value.(*Hold).block; e != nil {
			return max(e.bytes-p.limit/2, 0)
		}
	}
	return 0
}

func (r *Reader) startSweeperLocked() {
	if r.sweeper == nil && !r.o.Manual {
		r.sweeper = time.AfterFunc(tickTime, r.sweep)
	}
}

func (r *Reader) age(e *list.Element) int64 { return r.tick - e.Value.(*entry).usedAt }

// listLocked makes an entry that is neither loading nor in use a candidate for eviction, unless it is held.
func (r *Reader) listLocked(e *entry, spent bool) {
	if e.holds > 0 && e.err == nil {
		return
	}
	p := r.poolOf(e)
	if e.list = &p.needed; spent || r.o.Manual {
		e.list, p.spentBytes = &p.spent, p.spentBytes+e.bytes
	}
	e.element, e.usedAt = e.list.PushBack(e), r.tick
}

// unlistLocked protects an entry from eviction.
func (r *Reader) unlistLocked(e *entry) {
	if e.list == nil {
		return
	}
	if p := r.poolOf(e); e.list == &p.spent {
		p.spentBytes -= e.bytes
	}
	e.list.Remove(e.element)
	e.list, e.element = nil, nil
}

// dropLocked removes an entry that is neither loading nor in use.
func (r *Reader) dropLocked(e *entry) {
	r.unlistLocked(e)
	r.poolOf(e).bytes -= e.bytes
	for block := e.span.From; block < e.span.To; block++ {
		delete(r.entries, key{e.info.Name, block})
	}
	bufpool.Put(e.buffer)
	e.buffer = nil
}

// release ends the use of an entry. spent says that the caller will not need it again.
func (r *Reader) release(e *entry, spent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.releaseLocked(e, spent)
}

func (r *Reader) releaseLocked(e *entry, spent bool) {
	if e.users--; e.users > 0 {
		return
	}
	if r.listLocked(e, spent); spent && r.poolOf(e).short {
		r.poolOf(e).short = false
		r.changed.Notify()
	}
}

// sweep runs once per tick while the cache is not empty. It frees the memory of idle entries, and
// wakes the callers that wait for memory.
func (r *Reader) sweep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tick++
	r.dropIdleLocked(idleTicks)
	r.changed.Notify()
	if len(r.entries) == 0 || r.ctx.Err() != nil {
		r.sweeper = nil
	} else {
		r.sweeper.Reset(tickTime)
	}
}

// dropIdleLocked removes the entries that were not used for so many ticks.
func (r *Reader) dropIdleLocked(ticks int64) {
	for _, l := range []*list.List{&r.indexes.spent, &r.indexes.needed, &r.blocks.spent, &r.blocks.needed} {
		for l.Len() > 0 && r.age(l.Front()) >= ticks {
			r.dropLocked(l.Front().Value.(*entry))
		}
	}
}
