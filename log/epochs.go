package log

import (
	"cmp"
	"context"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// EpochsName is the name of Kafka's file of leader epochs.
const EpochsName = "leader-epoch-checkpoint"

// epochCache has the leader epochs and the offsets at which they began, both strictly
// increasing. They can be rebuilt from the batches, except for epochs that began without a
// batch.
type epochCache struct {
	mu      sync.Mutex // leaf
	entries []checkpoint.EpochEntry
	dirty   bool // the file is out of date

	newest atomic.Pointer[checkpoint.EpochEntry]   // the last of entries, nil if there are none
	all    atomic.Pointer[[]checkpoint.EpochEntry] // entries, for readers; nil if there never were any

	// least is the epoch that the store began, or 0. While it is above the last entry, it begins
	// at the log end and is in no file of the log. It is written under appendMu.
	least atomic.Int32
}

func (c *epochCache) latest() (checkpoint.EpochEntry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) == 0 {
		return checkpoint.EpochEntry{}, false
	}
	return c.entries[len(c.entries)-1], true
}

// changed publishes the entries to readers after a change, and unlocks mu.
func (c *epochCache) changed() {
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

// at returns the epoch of an offset, or batch.None if it is unknown, and the offset up to which
// that applies. It takes no lock.
func (c *epochCache) at(offset int64) (e checkpoint.EpochEntry, until int64) {
	e, until = checkpoint.EpochEntry{Epoch: batch.None}, math.MaxInt64
	all := c.known()
	i, _ := slices.BinarySearchFunc(all, offset+1, func(e checkpoint.EpochEntry, o int64) int { return cmp.Compare(e.Start, o) })
	if i > 0 {
		e = all[i-1]
	}
	if i < len(all) {
		until = all[i].Start
	}
	return e, until
}

// known returns all entries, which must not be modified. It takes no lock.
func (c *epochCache) known() []checkpoint.EpochEntry {
	if all := c.all.Load(); all != nil {
		return *all
	}
	return nil
}

// next returns the epoch that a leader stamps into its next batch: the latest one, or least if there is
// none or it is lower.
func (c *epochCache) next() int32 {
	least := c.least.Load()
	if newest := c.newest.Load(); newest != nil && newest.Epoch >= least {
		return newest.Epoch
	}
	return least
}

// appended records the epoch of a stored batch at offset, if it is a new one. It is separate from next
// because an append that is refused must not begin an epoch.
func (c *epochCache) appended(epoch int32, offset int64) {
	if newest := c.newest.Load(); newest == nil || newest.Epoch < epoch {
		c.assign(epoch, offset)
	}
}

// choose is assign for an epoch that the caller of the log chose. The caller counts the epochs
// then, so a greater one of the store that has no batch gives way.
func (c *epochCache) choose(epoch int32, offset int64) {
	if epoch < c.least.Load() {
		c.least.Store(0)
	}
	c.assign(epoch, offset)
}

// stored returns the entries, which must not be modified.
func (c *epochCache) stored() []checkpoint.EpochEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries
}

// shown returns the epochs that callers see, which must not be modified. end is the log end, read
// before the call: if least has no entry afterwards, no batch was appended in between.
func (c *epochCache) shown(end int64) []checkpoint.EpochEntry {
	entries, least := c.stored(), c.least.Load()
	n := len(entries)
	if least == 0 || n > 0 && entries[n-1].Epoch >= least {
		return entries
	}
	for n > 0 && entries[n-1].Start >= end {
		n--
	}
	return append(entries[:n:n], checkpoint.EpochEntry{Epoch: least, Start: end})
}

// assign records that epoch begins at offset. It removes later entries that contradict this. If
// the epoch has begun already, its start stays.
func (c *epochCache) assign(epoch int32, offset int64) {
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

// learn adds the epoch of a batch found in the log while it is loaded. It keeps the entries
// that the batch does not contradict, including epochs that began later without a batch.
func (c *epochCache) learn(epoch int32, offset int64) {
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

// truncateEnd removes the epochs that began at or after offset.
func (c *epochCache) truncateEnd(offset int64) {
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

// restore sets the entries to those before a change that failed.
func (c *epochCache) restore(entries []checkpoint.EpochEntry) {
	c.mu.Lock()
	defer c.changed()
	c.entries, c.dirty = entries, true
}

// truncateStart removes the epochs that ended at or before offset. The epoch of offset now
// begins there.
func (c *epochCache) truncateStart(offset int64) {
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

// extendStart lowers the start of the first epoch to offset. Segments from there on are
// missing, and the epochs must show that even after they were rebuilt from the remaining
// segments.
func (c *epochCache) extendStart(offset int64) {
	c.mu.Lock()
	defer c.changed()
	if len(c.entries) > 0 && c.entries[0].Start > offset {
		c.entries, c.dirty = slices.Clone(c.entries), true
		c.entries[0].Start = offset
	}
}

// write replaces the file durably if it is out of date.
func (c *epochCache) write(fsys vfs.FS, dir string) error {
	c.mu.Lock()
	entries, dirty := c.entries, c.dirty
	c.dirty = false
	c.mu.Unlock()
	if !dirty {
		return nil
	}
	name := filepath.Join(dir, EpochsName)
	err := vfs.Replace(fsys, name, checkpoint.AppendEpochs(nil, entries))
	if err != nil {
		c.mu.Lock()
		c.dirty = true
		c.mu.Unlock()
	}
	return segment.NoSpace(err)
}

// isDirty reports whether there are changes that write has not written.
func (c *epochCache) isDirty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dirty
}

// EpochEnd describes the end of a leader epoch. Epoch is the greatest known epoch that is not
// above the requested one, and EndOffset is where it ends. Both are -1 if unknown.
type EpochEnd struct {
	Epoch     int32
	EndOffset int64
}

// EpochEnd returns where a leader epoch ends in this log.
func (l *Log) EpochEnd(epoch int32) EpochEnd {
	end := l.front.logEnd.Load()
	entries := l.epochs.shown(end)
	if epoch < 0 || len(entries) == 0 || epoch > entries[len(entries)-1].Epoch {
		return EpochEnd{Epoch: -1, EndOffset: -1}
	}
	if epoch == entries[len(entries)-1].Epoch {
		return EpochEnd{Epoch: epoch, EndOffset: end}
	}
	if epoch < entries[0].Epoch {
		return EpochEnd{Epoch: epoch, EndOffset: entries[0].Start}
	}
	i := 0
	for entries[i+1].Epoch <= epoch {
		i++
	}
	return EpochEnd{Epoch: entries[i].Epoch, EndOffset: entries[i+1].Start}
}

// EpochFor returns the leader epoch of an offset, or -1 if it is unknown.
func (l *Log) EpochFor(offset int64) int32 {
	epoch := int32(-1)
	for _, e := range l.Epochs() {
		if e.Start > offset {
			break
		}
		epoch = e.Epoch
	}
	return epoch
}

// Epochs returns the known leader epochs and where they began, ascending. The caller must not
// modify the slice.
func (l *Log) Epochs() []checkpoint.EpochEntry { return l.epochs.shown(l.front.logEnd.Load()) }

// BeginEpoch durably begins a leader epoch at the log end: batches appended from now on have
// it. Beginning the current epoch again changes nothing. It returns ErrStaleLeaderEpoch for an
// older one. After ErrNoSpace the epoch applies, but is not durable until BeginEpoch succeeds
// for it.
//
// A store begins an epoch by itself after a loss of records. Until a batch has that epoch,
// BeginEpoch and AppendReplica take a lower one in its place.
func (l *Log) BeginEpoch(epoch int32) error {
	if err := cmp.Or(l.writable(), refuseInCluster(l, "begin a leader epoch in")); err != nil {
		return err
	}
	if err := l.appendMu.lockThawed(context.Background(), nil); err != nil {
		return err
	}
	latest, ok := l.epochs.latest()
	if ok && epoch < latest.Epoch || epoch < 0 {
		l.appendMu.Unlock()
		return ErrStaleLeaderEpoch
	}
	if err := l.writable(); err != nil {
		l.appendMu.Unlock()
		return err
	}
	begin := l.front.upTo()
	l.epochs.choose(epoch, begin.offset)
	l.appendMu.Unlock()
	// After a crash, an epoch that begins after the end of the log is forgotten, so wait for
	// the records below it.
	if err := l.waitDurable(context.Background(), begin); err != nil {
		return err
	}
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil {
		return err
	}
	if err := l.epochs.write(l.o.FS, l.o.Dir); err != nil {
		return l.unwritten("write the leader epochs of", err)
	}
	return nil
}
