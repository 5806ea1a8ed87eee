package journal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/plant"
)

// pendingKept is the capacity above which an empty list of pending entries is released.
const pendingKept = 16 << 10

// Waiting adds n to the number of goroutines that wait for a member's frontier. If n > 0, it
// also requests a flush of everything queued. A waiter registers with its log, calls
// Waiting(1), reads the frontier again, and calls TryFlush; if that returns false, it waits
// until its log wakes it. At the end it calls Waiting(-1). Journal explains why no wake-up is
// lost.
func (j *Journal) Waiting(n int) {
	j.queue.waiters.Add(int32(n))
	if n > 0 {
		j.queue.arrived.Add(int32(n))
		j.queue.ask()
	}
}

// TryFlush becomes the flusher, if there is none, and makes one run durable. It returns false
// if there is a flusher, nothing is queued, there is no room, or the journal has failed.
func (j *Journal) TryFlush() bool {
	if !j.flushMu.TryLock() {
		return false
	}
	defer j.release()
	return j.flushOne()
}

// StartFlush is TryFlush for a caller whose context can end. Unless the device was fast
// lately, the flush runs on another goroutine, and StartFlush returns false: the caller then
// waits as after TryFlush. On a fast device the switch of goroutines would cost a single
// writer up to a third of its rate.
func (j *Journal) StartFlush(ctx context.Context) bool {
	if ctx.Done() == nil || j.o.Manual || j.pace.IsFast() {
		return j.TryFlush()
	}
	if j.flushMu.TryLock() {
		go j.flushHeld()
	}
	return false
}

// Retry flushes again after a flush that found no room. It waits for a flush under way, unless
// the journal has no goroutine.
func (j *Journal) Retry() {
	if j.o.Manual {
		j.TryFlush()
		return
	}
	j.flushMu.Lock()
	defer j.release()
	j.flushOne()
}

// Flush returns once everything that was queued before the call is durable. It flushes itself
// if there is no flusher. It returns the error of a failed journal, ErrFull if the journal is
// stuck, or the error of the context; then the outcome is unknown.
func (j *Journal) Flush(ctx context.Context) error {
	return j.waitDurable(ctx, j.queue.want(), true)
}

// Run flushes until nothing is queued or no flush is possible. It is for a journal without a
// goroutine.
func (j *Journal) Run() {
	for j.TryFlush() {
	}
}

// waitDurable waits until everything up to the ticket is durable. If failStuck is set, it
// returns ErrFull when the journal is stuck.
func (j *Journal) waitDurable(ctx context.Context, ticket int64, failStuck bool) error {
	j.queue.want()
	for {
		// Before StartFlush, so that every later change closes the channel.
		done, changed, err := j.queue.progress(ticket)
		if done || err != nil {
			return err
		}
		if j.StartFlush(ctx) {
			continue
		}
		var full <-chan struct{}
		if failStuck {
			full = j.Stuck()
		}
		select {
		case <-changed:
		case <-full:
			return ErrFull
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// work is the goroutine of the journal. Close stops it.
func (j *Journal) work() {
	defer j.delay.Stop()
	for {
		select {
		case <-j.stop:
			return
		case <-j.delay.C:
			j.queue.want()
		case <-j.kicked:
		}
		for j.queue.isWanted() && j.TryFlush() {
		}
	}
}

// startDelay is called when an entry enters an empty queue. Two calls may overlap, and one may
// come late: then the delay ends later by as much.
func (j *Journal) startDelay() {
	if j.delay != nil {
		j.delay.Reset(j.o.Delay)
	}
}

// kick wakes the goroutine, or keeps it from sleeping, with a token.
func (j *Journal) kick() {
	select {
	case j.kicked <- struct{}{}:
	default:
	}
}

// release unlocks flushMu. If a flush is wanted, it wakes the journal's goroutine for it.
func (j *Journal) release() {
	stalled, progress, full := j.stalled, j.progress, j.full
	j.progress, j.full = false, false
	lost := plant.Enabled && plant.Is(plant.HandOverLost) && !progress
	if lost {
		time.Sleep(100 * time.Microsecond) // as if the thread was preempted
	}
	j.flushMu.Unlock()
	if lost {
		return
	}

	j.queue.mu.Lock()
	more := j.queue.isWantedLocked() && !stalled
	if progress || more {
		j.queue.notifyLocked()
	}
	j.queue.mu.Unlock()
	if more {
		j.kick()
	}
	if full && j.o.Full != nil {
		j.o.Full()
	}
}

// flushOne makes one run durable, from the front of the queue. The caller holds flushMu.
func (j *Journal) flushOne() bool {
	if !j.collect() {
		return false
	}
	if !j.HasFile() {
		return j.commitOne()
	}
	j.writeShares()
	run, size := j.nextRun()
	if len(run) == 0 {
		j.clearNoRoom()
		return false
	}
	if !j.makeRoom(padded(size)) {
		return false
	}
	switch err := j.write(run, size); {
	case errors.Is(err, errNoRoom):
		if !plant.Enabled || !plant.Is(plant.RoomIgnored) {
			j.stallNoRoom()
			return false
		}
	case err != nil:
		_ = j.fail(fmt.Sprintf("write run %d", j.sequence), err) // the members get the error
		return false
	}
	j.clearNoRoom()
	j.erasure.overwritten(j.current, &j.halves[j.current], j.pos)
	j.markDurable(run, size)
	return true
}

// collect moves the queued entries behind the pending ones. It returns false if the journal
// has failed or is closed.
func (j *Journal) collect() bool {
	n := copy(j.pending, j.pending[j.used:])
	clear(j.pending[n:])
	j.pending, j.used = j.pending[:n], 0
	if n == 0 && cap(j.pending) > pendingKept {
		j.pending = nil
	}
	q := &j.queue
	if n == 0 {
		j.yieldToWoken()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err != nil {
		return false
	}
	if n == 0 {
		j.pending, q.entries = q.entries, j.pending
	} else {
		j.pending = append(j.pending, q.entries...)
		clear(q.entries)
		q.entries = q.entries[:0]
	}
	q.bytes = 0
	q.takeAskedLocked() // now, so that it does not cover what comes during this flush
	q.arrived.Store(0)
	if plant.Enabled && plant.Is(plant.TicketIgnored) {
		slices.SortStableFunc(j.pending, func(a, b entry) int { return bytes.Compare(a.frame.Topic[:], b.frame.Topic[:]) })
	}
	return true
}

// Limits of yieldToWoken, which are checked between two yields.
// The second one is for tests in which time stands still.
const (
	yieldTimeMax = 100 * time.Microsecond
	yieldsMax    = 1000
)

// yieldToWoken yields until the waiters that the last flush woke have run. Most of them append again at
// once, and a larger run costs little more. They have run when all remaining waiters came after
// that flush began, so the flusher does not wait for a writer that has stopped appending.
func (j *Journal) yieldToWoken() {
	q := &j.queue
	if q.waiters.Load() <= 1 {
		return
	}
	began := time.Now()
	for range yieldsMax {
		runtime.Gosched()
		if q.waiters.Load() <= q.arrived.Load() || time.Since(began) > yieldTimeMax {
			return
		}
	}
}

// nextRun returns the entries of the next run, and its size.
func (j *Journal) nextRun() ([]entry, int64) {
	size := int64(runFixedBytes)
	for i := range j.pending {
		more := j.pending[i].runBytes()
		if size+more > j.runMax {
			return j.pending[:i], size
		}
		size += more
	}
	return j.pending, size
}

// write writes a run at j.pos and syncs it.
func (j *Journal) write(run []entry, size int64) error {
	h := runHeader{
		session: j.session, sequence: j.sequence, chain: j.chain,
		size: size, pos: j.pos, frames: uint32(len(run)),
	}
	if j.filler != nil && j.filler.wait(j.pos+padded(size)) {
		j.filler = nil
	}
	j.erasure.reached[j.current] = max(j.erasure.reached[j.current], j.pos+padded(size))
	encoding := time.Now()
	err := j.writer.begin(&h, j.filler == nil)
	for i := 0; i < len(run) && err == nil; i++ {
		err = j.writer.frame(&run[i].frame)
	}
	for i := 0; i < len(run) && err == nil; i++ {
		if len(run[i].data) > 0 {
			err = j.writer.add(run[i].data)
		}
	}
	if err != nil {
		return err
	}
	j.writer.close() // hashes the rest
	j.encoded = time.Since(encoding)
	sum, err := j.writer.end(&h)
	if err != nil {
		return err
	}
	if plant.Enabled && plant.Is(plant.NoFlush) {
		j.chain, j.pos = sum, j.writer.pos
		return nil
	}
	began := time.Now()
	if err := j.file.Datasync(); err != nil {
		return err
	}
	if err := j.filler.lost(); err != nil {
		return err
	}
	j.pace.Flushed(began.Add(-j.shares.took))
	if end := j.pos + padded(size); j.writer.pos != end {
		invariant.Check(false, "run of %d bytes at %d ends at %d", size, j.pos, j.writer.pos)
	}
	j.chain, j.pos = sum, j.writer.pos
	return nil
}

// markDurable reports a durable run to the members and waiters.
func (j *Journal) markDurable(run []entry, size int64) {
	began := time.Now()
	current := &j.halves[j.current]
	var data int64
	for i := range run {
		e := &run[i]
		data += e.frame.dataBytes()
		if !e.handle.in[j.current] && j.HasFile() {
			e.handle.in[j.current] = true
			current.handles = append(current.handles, e.handle)
		}
		// In the order of publishing: see Member.Durable.
		last := i+1 == len(run) || run[i+1].handle != e.handle || run[i+1].frame.Kind == KindTruncation
		if e.frame.Kind != KindTruncation && last {
			e.handle.member.Durable(e.frame.Segment, e.frame.Pos+e.frame.Length, e.frame.Next)
			e.handle.moved = true
		}
	}
	for i := range run {
		if h := run[i].handle; h.moved {
			h.moved = false
			h.member.Wake()
		}
	}
	j.sequence++
	j.used = len(run)
	j.progress = true
	left := j.pending[j.used:]
	serial := j.encoded + time.Since(began)
	q := &j.queue
	q.mu.Lock()
	q.advanceLocked(left)
	q.stats.Serial += serial
	if len(left) > 0 { // due: otherwise the run would have had room for them
		q.wanted = max(q.wanted, left[len(left)-1].ticket)
	}
	q.stats.Runs++
	q.stats.Frames += int64(len(run))
	q.stats.Bytes += data
	q.stats.Written += padded(size)
	q.mu.Unlock()
}

// removeLocked removes the queued and pending entries for which keep returns false. keep may
// change entries. The caller holds flushMu.
func (j *Journal) removeLocked(keep func(*entry) bool) {
	j.queue.mu.Lock()
	defer j.queue.mu.Unlock()
	j.pending = filter(j.pending[:copy(j.pending, j.pending[j.used:])], keep)
	j.used = 0
	j.queue.entries = filter(j.queue.entries, keep)
	j.queue.bytes = 0
	for i := range j.queue.entries {
		j.queue.bytes += j.queue.entries[i].frame.dataBytes()
	}
	j.queue.advanceLocked(j.pending)
	j.stalled, j.progress = false, true
}

// filter removes entries in place.
func filter(entries []entry, keep func(*entry) bool) []entry {
	kept := entries[:0]
	for i := range entries {
		if keep(&entries[i]) {
			kept = append(kept, entries[i])
		}
	}
	clear(entries[len(kept):])
	return kept
}

// fail ends the journal with an error, and reports it to all members. The caller holds
// flushMu.
func (j *Journal) fail(op string, cause error) error {
	err := fmt.Errorf("%w: %s: %w", ErrFailed, op, cause)
	j.queue.mu.Lock()
	first := j.queue.failLocked(err)
	members := slices.Collect(maps.Keys(j.members))
	j.queue.mu.Unlock()
	j.pending, j.used, j.progress = nil, 0, true
	if first {
		for _, h := range members {
			h.member.Fail(err)
		}
	}
	return err
}
