// Package epochs keeps the leader epochs of one partition, in memory and in Kafka's file.
package epochs

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// FileName is the name of Kafka's file of leader epochs.
const FileName = layout.LeaderEpochs

// Cache has the leader epochs and the offsets at which they began, both strictly
// increasing. They can be rebuilt from the batches, except for epochs that began without a
// batch.
type Cache struct {
	mu      sync.Mutex // leaf
	entries []checkpoint.EpochEntry
	dirty   bool // the file is out of date

	newest atomic.Pointer[checkpoint.EpochEntry]   // the last of entries, nil if there are none
	all    atomic.Pointer[[]checkpoint.EpochEntry] // entries, for readers; nil if there never were any

	// least is the epoch that the store began, or 0. While it is above the last entry, it begins
	// at the log end and is in no file of the log. The log's append lock guards its changes.
	least atomic.Int32
}

// Load sets the entries that the file has, before the cache is used. dirty reports that the file must be
// written again.
func (c *Cache) Load(entries []checkpoint.EpochEntry, dirty bool) {
	c.entries, c.dirty = entries, dirty
}

// Await makes the next batch begin an epoch, unless the log has reached that epoch already.
func (c *Cache) Await(epoch int32) { c.least.Store(epoch) }

// Latest returns the last entry, or false if there is none.
func (c *Cache) Latest() (checkpoint.EpochEntry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) == 0 {
		return checkpoint.EpochEntry{}, false
	}
	return c.entries[len(c.entries)-1], true
}

// changed publishes the entries to readers after a change, and unlocks mu.
func (c *Cache) changed() {
	n := len(c.entries)
	if n == 0 {
		c.newest.Store(nil)
	} else if old := c.newest.Load(); old == nil || *old != c.entries[n-1] {
		newest := c.entries[n-1]
		c.newest.Store(&newest)
	}
	if all := c.all.Load(); all == nil || len(*all) != n || n > 0 && &(*all)[0] != &c.entries[0] {
		entries := c.entries
		c.all.Store(&entries)
	}
	c.mu.Unlock()
}

// At returns the epoch of an offset, or batch.None if it is unknown, and the offset up to which
// that applies. It takes no lock.
func (c *Cache) At(offset int64) (e checkpoint.EpochEntry, until int64) {
	e, until = checkpoint.EpochEntry{Epoch: batch.None}, math.MaxInt64
	all := c.Known()
	i, _ := slices.BinarySearchFunc(all, offset+1, func(e checkpoint.EpochEntry, o int64) int { return cmp.Compare(e.Start, o) })
	if i > 0 {
		e = all[i-1]
	}
	if i < len(all) {
		until = all[i].Start
	}
	return e, until
}

// Known returns all entries, which must not be modified. It takes no lock.
func (c *Cache) Known() []checkpoint.EpochEntry {
	if all := c.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Next returns the epoch that a leader stamps into its next batch: the latest one, or least if there is
// none or it is lower.
func (c *Cache) Next() int32 {
	least := c.least.Load()
	if newest := c.newest.Load(); newest != nil && newest.Epoch >= least {
		return newest.Epoch
	}
	return least
}

// Appended records the epoch of a stored batch at offset, if it is a new one. It is separate from Next
// because an append that is refused must not begin an epoch.
func (c *Cache) Appended(epoch int32, offset int64) {
	if newest := c.newest.Load(); newest == nil || newest.Epoch < epoch {
		c.Assign(epoch, offset)
	}
}

// Choose is Assign for an epoch that the caller of the log chose. The caller counts the epochs
// then, so a greater one of the store that has no batch gives way.
func (c *Cache) Choose(epoch int32, offset int64) {
	if epoch < c.least.Load() {
		c.least.Store(0)
	}
	c.Assign(epoch, offset)
}

// Stored returns the entries, which must not be modified.
func (c *Cache) Stored() []checkpoint.EpochEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries
}

// Shown returns the epochs that callers see, which must not be modified. end is the log end, read
// before the call: if least has no entry afterwards, no batch was appended in between.
func (c *Cache) Shown(end int64) []checkpoint.EpochEntry {
	entries, least := c.Stored(), c.least.Load()
	n := len(entries)
	if least == 0 || n > 0 && entries[n-1].Epoch >= least {
		return entries
	}
	for n > 0 && entries[n-1].Start >= end {
		n--
	}
	return append(entries[:n:n], checkpoint.EpochEntry{Epoch: least, Start: end})
}

// Assign records that epoch begins at offset. It removes later entries that contradict this. If
// the epoch has begun already, its start stays.
func (c *Cache) Assign(epoch int32, offset int64) {
	c.mu.Lock()
	defer c.changed()
	if epoch < 0 || offset < 0 {
		return
	}
	n := len(c.entries)
	if n > 0 && c.entries[n-1].Epoch == epoch && c.entries[n-1].Start <= offset {
		return
	}
	for n > 0 && (c.entries[n-1].Epoch >= epoch || c.entries[n-1].Start >= offset) {
		n--
	}
	// A new slice, because readers may hold the old one.
	c.entries = append(c.entries[:n:n], checkpoint.EpochEntry{Epoch: epoch, Start: offset})
	c.dirty = true
}

// Learn adds the epoch of a batch found in the log while it is loaded. It keeps the entries
// that the batch does not contradict, including epochs that began later without a batch.
func (c *Cache) Learn(epoch int32, offset int64) {
	c.mu.Lock()
	defer c.changed()
	i := 0
	for i < len(c.entries) && c.entries[i].Start <= offset {
		i++
	}
	if epoch < 0 || i > 0 && c.entries[i-1].Epoch >= epoch {
		return
	}
	after := i
	for after < len(c.entries) && c.entries[after].Epoch <= epoch {
		after++
	}
	if i > 0 && c.entries[i-1].Start == offset {
		i--
	}
	c.entries = slices.Concat(c.entries[:i], []checkpoint.EpochEntry{{Epoch: epoch, Start: offset}}, c.entries[after:])
	c.dirty = true
}

// TruncateEnd removes the epochs that began at or after offset.
func (c *Cache) TruncateEnd(offset int64) {
	c.mu.Lock()
	defer c.changed()
	n := len(c.entries)
	for n > 0 && c.entries[n-1].Start >= offset {
		n--
	}
	if n < len(c.entries) {
		c.entries, c.dirty = c.entries[:n:n], true
	}
}

// Restore sets the entries to those before a change that failed.
func (c *Cache) Restore(entries []checkpoint.EpochEntry) {
	c.mu.Lock()
	defer c.changed()
	c.entries, c.dirty = entries, true
}

// TruncateStart removes the epochs that ended at or before offset. The epoch of offset now
// begins there.
func (c *Cache) TruncateStart(offset int64) {
	c.mu.Lock()
	defer c.changed()
	n := 0
	for n < len(c.entries) && c.entries[n].Start <= offset {
		n++
	}
	if n == 0 || n == 1 && c.entries[0].Start == offset {
		return
	}
	kept := []checkpoint.EpochEntry{{Epoch: c.entries[n-1].Epoch, Start: offset}}
	c.entries, c.dirty = append(kept, c.entries[n:]...), true
}

// ExtendStart lowers the start of the first epoch to offset. Segments from there on are
// missing, and the epochs must show that even after they were rebuilt from the remaining
// segments.
func (c *Cache) ExtendStart(offset int64) {
	c.mu.Lock()
	defer c.changed()
	if len(c.entries) > 0 && c.entries[0].Start > offset {
		c.entries, c.dirty = slices.Clone(c.entries), true
		c.entries[0].Start = offset
	}
}

// Write replaces the file durably if it is out of date.
func (c *Cache) Write(fsys vfs.FS, dir string) error {
	c.mu.Lock()
	entries, dirty := c.entries, c.dirty
	c.dirty = false
	c.mu.Unlock()
	if !dirty {
		return nil
	}
	name := filepath.Join(dir, FileName)
	err := vfs.Replace(fsys, name, checkpoint.AppendEpochs(nil, entries))
	if err != nil {
		c.mu.Lock()
		c.dirty = true
		c.mu.Unlock()
	}
	return vfs.NoSpace(err)
}

// Clear removes all epochs and their file, which needs no free space. The caller must sync the directory.
func (c *Cache) Clear(fsys vfs.FS, dir string) error {
	if err := fsys.Remove(filepath.Join(dir, FileName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c.mu.Lock()
	defer c.changed()
	c.entries = nil
	c.dirty = false
	return nil
}

// IsDirty reports whether there are changes that Write has not written.
func (c *Cache) IsDirty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dirty
}
