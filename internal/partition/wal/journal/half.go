package journal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// half is the state of one of the two halves of the file. The zero value is a free half.
type half struct {
	sequence uint64 // of its first run
	chain    uint64 // expected in this run
	closed   bool   // takes no more runs, and waits to be freed
	handles  []*Handle
}

// Mark identifies the closed half that a checkpoint is about to free.
type Mark uint64

// enter makes a free half the current one.
func (j *Journal) enter(i int) {
	j.current = i
	j.pos, _ = j.header.half(i)
	j.halves[i] = half{sequence: j.sequence, chain: j.chain.await(j.sequence), handles: j.halves[i].handles[:0]}
}

// fitsHalf reports whether a run of size bytes fits into the current half.
func (j *Journal) fitsHalf(size int64) bool {
	_, end := j.header.half(j.current)
	return size <= end-j.pos
}

// makeRoom makes sure that a run of size bytes fits into the current half, if necessary by
// closing that half and entering the other one. It returns false if the other one is not free.
// A run has at most a quarter of a half, so it always fits into an empty one.
func (j *Journal) makeRoom(size int64) bool {
	if j.fitsHalf(size) || j.closeHalf() {
		return true
	}
	if !j.LacksRoom() {
		j.lacksRoom.Store(true)
		j.full = true
		j.queue.mu.Lock()
		j.queue.stats.Stalls++
		j.queue.mu.Unlock()
	}
	return false
}

// closeHalf closes the current half and enters the other one if it is free.
func (j *Journal) closeHalf() bool {
	other := 1 - j.current
	if j.halves[other].closed {
		return false
	}
	j.halves[j.current].closed = true
	j.enter(other)
	j.full = true
	return true
}

// CloseHalf closes the current half if it has runs, so that Due and Free can free everything
// that was flushed before. It returns false if the half is empty, if the other half has yet
// to be freed, or if there is no file.
func (j *Journal) CloseHalf() bool {
	j.lockIdle()
	defer j.release()
	if !j.HasFile() || j.Err() != nil || j.sequence == j.halves[j.current].sequence {
		return false
	}
	return j.closeHalf()
}

// Block reports that the half returned by Due cannot be freed now, and perhaps not for long.
// If the journal is full, its waiters then get an error; see IsOutOfSpace.
func (j *Journal) Block() {
	j.flushMu.Lock()
	defer j.release()
	if j.LacksRoom() {
		j.runOutOfSpace()
	}
}

// runOutOfSpace marks the journal as out of space, and wakes its waiters and those of all members. The caller
// holds flushMu.
func (j *Journal) runOutOfSpace() {
	j.flushMu.AssertHeld()
	if j.outOfSpace.Swap(true) {
		return
	}
	j.changed.Notify()
	j.queue.mu.Lock()
	members := slices.Collect(maps.Keys(j.members))
	j.queue.mu.Unlock()
	for _, h := range members {
		h.member.OutOfSpace()
	}
}

// LacksRoom reports whether the last flush found no room and nothing has changed since. It takes no lock.
func (j *Journal) LacksRoom() bool { return j.lacksRoom.Load() }

// Pressure returns how close appends are to waiting for Free. That is the used share of the current half while the
// other one is closed, 1 if they wait already, and otherwise 0. It takes no lock.
func (j *Journal) Pressure() float64 {
	if j.LacksRoom() {
		return 1
	}
	return float64(j.filled.Load()) / float64(j.o.halfBytes())
}

// notePressure updates the result of Pressure. The caller holds flushMu.
func (j *Journal) notePressure() {
	j.flushMu.AssertHeld()
	filled := int64(0)
	if j.halves[1-j.current].closed {
		start, _ := j.header.half(j.current)
		filled = j.pos - start
	}
	if j.filled.Load() != filled {
		j.filled.Store(filled)
	}
}

// IsOutOfSpace reports whether the journal can write nothing until the disk has space. What is queued stays
// queued, and becomes durable then. It takes no lock.
func (j *Journal) IsOutOfSpace() bool { return j.outOfSpace.Load() }

// Due returns the partitions that have frames in the closed half, also those whose logs have
// left, and the mark to free it with. It returns false if no half is closed.
func (j *Journal) Due() ([]Key, Mark, bool) {
	j.flushMu.Lock()
	defer j.release()
	h := &j.halves[1-j.current]
	if !h.closed {
		return nil, 0, false
	}
	keys := make([]Key, len(h.handles))
	for i, handle := range h.handles {
		keys[i] = handle.key
	}
	return keys, Mark(h.sequence), true
}

// Free makes the closed half available again. The caller promises that everything in it is
// durable elsewhere: the data in the segments, and recovery points above it. Free first makes
// a header durable that no longer includes the half; then flushes that found no room continue.
// It does nothing if the half of this mark was freed before. It needs no room in the journal.
// Flushes wait while it makes two small ones of its own.
func (j *Journal) Free(m Mark) error {
	j.lockIdle()
	defer j.release()
	if err := j.Err(); err != nil {
		return err
	}
	old := 1 - j.current
	if h := &j.halves[old]; !h.closed || Mark(h.sequence) != m {
		return nil
	}
	next := j.header
	next.write++
	next.first, next.sequence, next.chain = uint32(j.current), j.halves[j.current].sequence, j.halves[j.current].chain
	began := time.Now()
	if err := writeHeader(j.file, &next, journalMagic, 0); errors.Is(err, errNoRoom) {
		return fmt.Errorf("free half of the journal: %w", err) // the old header and the new one are both true; the next call writes it again
	} else if err != nil {
		return j.fail("write the header", err)
	}
	j.header = next
	if j.cutBytes > 0 { // Under heavy load there is no other small flush that could show that the disk is fast again.
		j.sample(blockBytes, time.Since(began)/2, 0) // for each copy of the header
	}
	for _, h := range j.halves[old].handles {
		h.in[old] = false
	}
	clear(j.halves[old].handles)
	j.halves[old] = half{handles: j.halves[old].handles[:0]}
	j.lacksRoom.Store(false)
	j.progress = true
	j.outOfSpace.Store(false)
	j.queue.mu.Lock()
	j.queue.stats.Freed++
	j.queue.wanted = j.queue.last
	j.queue.mu.Unlock()
	return nil
}
