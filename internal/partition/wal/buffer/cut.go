package buffer

import "github.com/oncelog/oncelog/internal/basics/invariant"

// Cut removes what the chunks have at pos and above, for a truncation there. pos must be
// where a batch begins or ends. The chunk that pos is in ends there and is closed; there is
// no current chunk afterwards. Concurrent readers may still read what is removed.
//
// Over Slots the end of the process cannot bring back what was cut. Before the truncation is
// acknowledged Slots.Sync must return, so that a power loss cannot either; it also returns
// an error if a slot could not be cut. Appender only.
func (b *Buffer) Cut(pos int64) {
	if b == nil {
		return
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	b.Skip()
	b.syncedEnd = min(b.syncedEnd, pos)
	b.dropIf(func(c *Chunk) bool { return c.start >= pos })
	for _, c := range b.chunks.load() {
		if c.end() > pos {
			c.cut(int(pos - c.start))
		}
	}
}

// Forget releases all chunks, including bytes that are not written: after a truncation of
// the whole segment, with Slots.Sync as for Cut, or when a partition is given up for good.
// The file stays open. Appender only, and no WriteBack may run.
func (b *Buffer) Forget() {
	b.Skip()
	b.recent, b.syncedEnd = 0, 0
	b.dropIf(func(*Chunk) bool { return true })
}

// Evict releases the chunks that end at or below a position, including bytes that are not in
// the file. Reads of those and every WriteBack return reason from then on. It reports whether
// no memory is left. It is for a Pool and a log that has failed: the journal has the bytes.
// Appender only.
func (b *Buffer) Evict(below int64, reason error) bool {
	if b == nil {
		return true
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	b.Skip()
	due := func(c *Chunk) bool { return c.end() <= below }
	for _, c := range b.chunks.load() {
		if due(c) && !c.drained() && b.evicted.Load() == nil {
			b.evicted.Store(&evicted{from: c.start + c.written.Load(), reason: reason})
			// A flush that began before the failure would otherwise find nothing to write, and count the bytes as synced.
			b.failed = reason
		}
	}
	b.dropIf(due)
	return b.MemoryBytes() == 0
}

// Close releases all chunks and closes the file. A slot with bytes that are not in the file
// stays taken, for the next recovery to find. Appender only, and no WriteBack may run.
func (b *Buffer) Close() error {
	b.Skip()
	b.dropDrained()
	for _, c := range b.chunks.takeOut(func(*Chunk) bool { return true }) {
		if c.slot != nil {
			c.slot.keep()
		}
		c.unpin()
	}
	return b.file.Close()
}

// cut makes a closed chunk end after size bytes.
func (c *Chunk) cut(size int) {
	if size > int(c.filled.Load()) {
		invariant.Check(false, "cut after %d bytes of %d", size, c.filled.Load())
	}
	if c.slot != nil {
		c.slot.slots.cut(c.slot, size, c.batches)
	}
	c.filled.Store(int64(size))
	c.written.Store(min(c.written.Load(), int64(size)))
}
