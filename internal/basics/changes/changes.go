// Package changes lets a reader of many values see, by one load, that none of them has changed.
package changes

import (
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// Count counts the changes under some mutexes. It has two counters, because with one a reader could see the count without
// the value, or the value without the count. It is safe for concurrent use.
type Count struct {
	begun, ended atomic.Uint64
	_            [48]byte // fills a cache line
}

var counts [256]Count

// For returns the count for a name, which is always the same, so no reader can take a mutex from another. Names that share
// a count only cost their readers time.
func For(name string) *Count { return &counts[xxhash.Sum64String(name)%uint64(len(counts))] }

// Mark returns a mark for the present state. Call it before looking at the values.
func (c *Count) Mark() uint64 { return c.ended.Load() + 1 }

// NoneSince reports whether no change was under way at a mark, and none has begun since. It is false for 0.
func (c *Count) NoneSince(mark uint64) bool { return c.begun.Load()+1 == mark }

// Mutex guards values whose readers take no lock. Whatever happens under it counts as a change, so no writer can forget
// that. Who only reads may lock Uncounted.
type Mutex struct {
	Uncounted sync.Mutex
	count     *Count // nil until CountIn
}

// Lock locks m, and begins a change.
func (m *Mutex) Lock() {
	m.Uncounted.Lock()
	if m.count != nil {
		m.count.begun.Add(1)
	}
}

// Unlock ends the change, and unlocks m.
func (m *Mutex) Unlock() {
	if m.count != nil {
		m.count.ended.Add(1)
	}
	m.Uncounted.Unlock()
}

// CountIn makes c count the changes from now on. That is a change itself. All calls must pass the same c.
func (m *Mutex) CountIn(c *Count) {
	m.Uncounted.Lock()
	m.count = c
	c.begun.Add(1)
	m.Unlock()
}

// Note counts a change that was made without the mutex.
func (m *Mutex) Note() {
	m.Lock()
	defer m.Unlock()
}
