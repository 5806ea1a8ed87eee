package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// eraser removes from all files the records that retention, compaction, DeleteRecords or the deletion
// of their topic has removed from a log. It does nothing unless there was a removal or a crash.
//
// It has three tasks, each with a goroutine, so that a large segment does not delay the others. One
// erases the copies of records in the journal, the mapped file and the rescue file. One erases the
// records that lie below the log start in the first segment of a log. The third removes the copies of
// unacknowledged appends that recovery has saved.
type eraser struct {
	o        *Options
	registry *registry
	cleaner  *cleaner.Cleaner
	store    eraserStore

	copies, segments, cuts *work.Task
	tasks                  work.Tasks // those three
	requests               atomic.Int64

	served   atomic.Int64  // the number of requests for which the segments were erased with enough time; -1 at first
	closing  chan struct{} // closed by finish, which takes over from the task segments
	takeOver func()        // closes closing, once

	// Only the task segments uses these.
	erased   map[*log.Log]int64 // no segment of the log has a record below this offset
	retrying bool               // the last run has left work, for which the next one waits only briefly
	waits    spaceWaits
}

// eraserStore is what an eraser needs of its catalog.
type eraserStore interface {
	journal() *wal.Journal
	emptyJournal(context.Context) error
	eraseMapped() error
	eraseRescued() error
	failed(tp topic.Partition, what string, err error)
	Own(...*work.Task) work.Tasks
}

const (
	// eraseDelay is the default time from a removal to the erasure of its records. Meanwhile a busy store
	// overwrites them anyway, and further removals are collected. An erasure makes checkpoints, so
	// a shorter Options.CheckpointInterval shortens this time, and the next one.
	eraseDelay = 5 * time.Second
	// eraseRetry is the additional time until an erasure that failed is tried again.
	eraseRetry = 30 * time.Second
	// erasePause is the time between two pieces of the journal, in which appends are flushed.
	erasePause = time.Millisecond
	// eraseBytesPerSecond limits the average rate at which first segments are rewritten.
	eraseBytesPerSecond = 16 << 20
	// eraseSmallBytes is the size up to which first segments are rewritten in parallel.
	eraseSmallBytes = 1 << 20
)

func newEraser(o *Options, r *registry, c *cleaner.Cleaner, store eraserStore) *eraser {
	e := &eraser{o: o, registry: r, cleaner: c, store: store, closing: make(chan struct{})}
	e.takeOver = sync.OnceFunc(func() { close(e.closing) })
	e.served.Store(-1)
	e.copies = eraseTask(e.eraseCopies)
	e.segments = eraseTask(e.eraseSegments)
	e.cuts = eraseTask(e.eraseCuts)
	e.tasks = store.Own(e.copies, e.segments, e.cuts)
	// The last store may have stopped before it was done.
	e.segments.Wake()
	e.cuts.Wake()
	return e
}

// Erase erases now the removed records that are due. It reports failures as events.
func (c *Catalog) Erase(ctx context.Context) {
	if !c.o.ReadOnly {
		c.eraser.tasks.RunDue(ctx)
	}
}

// Removals returns a number that rises whenever records may have been removed from a topic that is no
// state topic. It begins at 0 with each opening.
func (c *Catalog) Removals() int64 { return c.eraser.requests.Load() }

// ErasuresWaiting returns the number of partitions whose deleted records stay in a segment until the disk has more space.
func (c *Catalog) ErasuresWaiting() int { return int(c.eraser.waits.count.Load()) }

// delay returns how long a task collects removals. One that comes just too late for a run waits for the
// next one, so each gets half of what Options.ErasureTime adds to the default.
func (e *eraser) delay() time.Duration {
	if e.o.ErasureTime > DefaultErasureTime {
		return eraseDelay + (e.o.ErasureTime-DefaultErasureTime)/2
	}
	return min(eraseDelay, e.o.CheckpointInterval)
}

// request makes all tasks due. It does not block.
func (e *eraser) request() {
	e.requests.Add(1)
	e.copies.Wake()
	e.segments.Wake()
	e.cuts.Wake()
}

// eraseTask returns the task for a function that reports its own errors, and returns how long its next run must wait.
func eraseTask(erase func(context.Context) time.Duration) *work.Task {
	var pause time.Duration
	return &work.Task{
		Name: "erasure", OnWake: true, OnlyIfDue: true,
		Run:   work.Infallible(func(ctx context.Context) { pause = erase(ctx) }),
		Pause: func(error) time.Duration { return pause },
	}
}

// sleep waits, unless the store has no background work. It returns the error of ctx.
func (e *eraser) sleep(ctx context.Context, d time.Duration) error {
	if d > 0 && !e.o.Manual {
		_ = wait.Sleep(ctx, d)
	}
	return ctx.Err()
}

// eraseCopies erases the journal, the mapped file and the rescue file. It erases removed records and
// others alike: all that were there at its start are in their segments afterwards.
func (e *eraser) eraseCopies(ctx context.Context) time.Duration {
	j := e.store.journal()
	if j != nil && !j.HasFile() {
		j = nil
	}
	if j != nil {
		j.BeginErasure()
	}
	err := e.sleep(ctx, e.delay())
	if err == nil {
		err = errors.Join(e.store.eraseMapped(), e.eraseJournal(ctx, j), e.store.eraseRescued())
	}
	if err == nil {
		return 0
	}
	e.store.failed(topic.Partition{}, "erasure", vfs.NoSpace(err))
	e.copies.Wake()
	return min(eraseRetry, e.o.CheckpointInterval)
}

// eraseJournal overwrites what the journal had at BeginErasure. j may be nil.
func (e *eraser) eraseJournal(ctx context.Context, j *wal.Journal) error {
	for emptied := false; j != nil; {
		done, err := j.EraseSome()
		if errors.Is(err, wal.ErrNotFreed) && !emptied {
			emptied, err = true, e.store.emptyJournal(ctx)
		}
		if done || err != nil {
			return err
		}
		if err := e.sleep(ctx, erasePause); err != nil {
			return err
		}
	}
	return nil
}

// shortened is a log whose segments may have records below its start.
type shortened struct {
	*partition
	start int64
}

// isShortened reports whether the segments of a partition may have records below its start that are to be erased.
func isShortened(p *partition) bool {
	return p.log != nil && p.log.Failed() == nil && !p.Internal() && p.log.Frontiers().LogStart > 0
}

// eraseSegments erases the records below the log starts. With the cleaner disabled it rewrites no
// segment, and only removes whole ones.
func (e *eraser) eraseSegments(ctx context.Context) time.Duration {
	requests := e.requests.Load()
	due := e.shortened()
	if len(due) == 0 {
		e.served.Store(requests)
		return 0
	}
	// Nothing is changed before the topics have their configuration.
	delay := e.delay()
	if e.retrying {
		delay = min(eraseDelay, delay)
	}
	if !e.o.Manual {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		case <-e.closing:
			return 0
		}
	}
	return e.eraseShortened(ctx, requests, due)
}

// finish erases the segments now, if the store was not open long enough after the last removal. It reports whether the time was
// enough.
func (e *eraser) finish(ctx context.Context) (isDone bool) {
	requests := e.requests.Load()
	isServed := func() bool { return e.served.Load() >= requests }
	// The task may not have run yet to find that there is nothing to erase.
	if isServed() || !slices.ContainsFunc(e.registry.inOrder(), isShortened) {
		return true
	}
	if ctx.Err() != nil {
		return false
	}
	e.takeOver()
	e.cleaner.Hurry(ctx)
	if e.segments.Lock(ctx) != nil {
		return false
	}
	defer e.segments.Unlock()
	if !isServed() {
		e.eraseShortened(ctx, requests, e.shortened())
	}
	return isServed() || e.o.retentionHeld()
}

// eraseShortened is eraseSegments after its delay. The list due covers so many requests.
func (e *eraser) eraseShortened(ctx context.Context, requests int64, due []shortened) (pause time.Duration) {
	e.retrying = ctx.Err() != nil || e.o.retentionHeld()
	if e.retrying {
		e.segments.Wake()
		return 0
	}
	lacksTime := false
	defer func() {
		if !lacksTime {
			e.served.Store(requests)
		}
	}()
	failed := func(s shortened, err error) {
		e.retrying = true
		e.segments.Wake()
		if ctx.Err() != nil || errors.Is(err, cleaner.ErrNoTime) || errors.Is(err, cleaner.ErrBusy) {
			lacksTime = true
			return
		}
		if errors.Is(err, segment.ErrGone) || errors.Is(err, log.ErrClosed) {
			return
		}
		if !errors.Is(err, log.ErrNoSpace) || e.waits.add(s, err) { // A wait for space is reported once.
			e.store.failed(s.Partition, "erasure", err)
		}
		if !isRefusedCopy(err) {
			pause = min(eraseRetry, e.o.CheckpointInterval)
		}
	}
	lacks := make([]error, len(due))
	for i, s := range due {
		lacks[i] = e.waits.stillLacking(ctx, e.cleaner, s)
	}
	due = succeeded(due, lacks, failed)
	if len(due) == 0 {
		return pause
	}
	rewrites := !e.o.Compaction.Disabled
	if rewrites {
		errs := make([]error, len(due))
		e.o.each(len(due), func(i int) { errs[i] = owner.Inside(due[i].log).SealDeleted(ctx, due[i].start) })
		due = succeeded(due, errs, failed)
	}
	due = e.sweep(ctx, due, rewrites, failed)
	written := int64(0)
	if rewrites {
		var errs []error
		written, errs = e.rewrite(ctx, due)
		due = e.sweep(ctx, succeeded(due, errs, failed), false, failed) // a part may have only deleted batches
	}
	for _, s := range due {
		e.erased[s.log] = s.start
		e.waits.remove(s.log)
	}
	return max(pause, time.Duration(float64(written)/eraseBytesPerSecond*float64(time.Second)))
}

// rewritesMax limits the rewrites that run at once, because each may decompress a batch and competes with appends.
const rewritesMax = 4

// rewrite rewrites the first segments of logs, and returns the bytes written and an error or nil for each log.
// Small segments are rewritten in parallel, because their time goes into syncs. Large ones follow one at a
// time, because each needs space for its copy. The smallest is first, and none follows one that had too little time.
func (e *eraser) rewrite(ctx context.Context, due []shortened) (int64, []error) {
	// The first segments of all these logs have ended, so emptying the journal once serves all.
	emptyOnce, turn := sync.OnceValue(func() error { return e.store.emptyJournal(ctx) }), make(chan struct{}, 1)
	emptyJournal := func() error {
		turn <- struct{}{} // A wait for the mutex of emptyOnce would stop a simulated clock.
		defer func() { <-turn }()
		return emptyOnce()
	}
	var written atomic.Int64
	errs := make([]error, len(due))
	erase := func(i int) {
		s := due[i]
		n, err := e.cleaner.EraseBelow(ctx, cleaner.Target{Partition: s.Partition, Log: owner.Inside(s.log).Cleaning()}, s.start, emptyJournal)
		errs[i] = err
		written.Add(n)
	}
	sizes := make([]int64, len(due))
	_ = inParallel(len(due), min(e.o.Parallelism, rewritesMax), func(i int) error {
		state, err := owner.Inside(due[i].log).Cleaning().State()
		if err != nil {
			errs[i] = err
			return nil
		}
		sizes[i] = state.Segments[0].Size()
		if sizes[i] <= eraseSmallBytes {
			erase(i)
		}
		return nil // The error is in errs.
	})
	var large []int
	for i, size := range sizes {
		if size > eraseSmallBytes {
			large = append(large, i)
		}
	}
	slices.SortStableFunc(large, func(i, j int) int { return cmp.Compare(sizes[i], sizes[j]) })
	for n, i := range large {
		if n > 0 && errors.Is(errs[large[n-1]], cleaner.ErrNoTime) {
			errs[i] = cleaner.ErrNoTime
		} else {
			erase(i)
		}
	}
	return written.Load(), errs
}

// sweep removes the whole segments below the starts of logs, and returns the logs for which that has worked.
func (e *eraser) sweep(ctx context.Context, due []shortened, secure bool, failed func(shortened, error)) []shortened {
	logs := make([]*log.Log, len(due))
	for i, s := range due {
		logs[i] = s.log
	}
	errs := anyLog.SweepAll(ctx, logs, secure, e.o.each)
	for i, s := range due {
		if errs[i] == nil {
			errs[i] = owner.Inside(s.log).CheckSwept(ctx, s.start)
		}
	}
	return succeeded(due, errs, failed)
}

// succeeded returns the logs without an error, and calls failed for the others.
func succeeded(list []shortened, errs []error, failed func(shortened, error)) (left []shortened) {
	for i, s := range list {
		if errs[i] != nil {
			failed(s, errs[i])
		} else {
			left = append(left, s)
		}
	}
	return left
}

// eraseCuts removes the copies of unacknowledged appends that may have a removed record. It returns how
// long the next run must wait.
func (e *eraser) eraseCuts(ctx context.Context) (pause time.Duration) {
	pause = min(eraseDelay, e.o.CheckpointInterval) // further removals are collected
	for _, p := range e.registry.all() {
		if p.log == nil || p.log.Failed() != nil { // Reopen requests an erasure
			continue
		}
		if err := owner.Inside(p.log).EraseCuts(ctx); err != nil && !errors.Is(err, log.ErrClosed) {
			e.store.failed(p.Partition, "erasure", err)
			e.cuts.Wake()
			pause = min(eraseRetry, e.o.CheckpointInterval)
		}
	}
	return pause
}

// shortened returns the logs whose start has moved since their segments were erased, and forgets
// the logs that do not serve any more.
func (e *eraser) shortened() (list []shortened) {
	erased := map[*log.Log]int64{}
	for _, p := range e.registry.all() {
		if !isShortened(p) {
			continue
		}
		if start := p.log.Frontiers().LogStart; start > e.erased[p.log] {
			list = append(list, shortened{p, start})
		} else {
			erased[p.log] = start
		}
	}
	e.erased = erased
	e.waits.keepOnly(list)
	return list
}

// emptyJournal frees both halves of the journal, so that recovery replays nothing that was there before.
func (c *Catalog) emptyJournal(ctx context.Context) error {
	j := c.journal()
	if j == nil || !j.HasFile() {
		return nil
	}
	if err := c.space.free(ctx); err != nil { // the other half
		return vfs.NoSpace(err)
	}
	j.CloseHalf()
	return vfs.NoSpace(c.space.free(ctx))
}

// eraseMapped has the logs release their slots of the mapped file, and erases that file.
func (c *Catalog) eraseMapped() error {
	if c.backing == nil {
		return nil
	}
	return c.backing.EraseMapped(func() error {
		var errs errorList
		for _, p := range c.all() {
			if p.log == nil || p.log.Failed() != nil { // its slots stay until Reopen, which requests an erasure
				continue
			}
			if err := owner.Inside(p.log).ReleaseSlots(); !errors.Is(err, log.ErrClosed) {
				errs.add(err)
			}
		}
		return errs.join()
	})
}

// eraseRescued removes the partitions of deleted topics from the rescue file.
func (c *Catalog) eraseRescued() error {
	c.space.mu.Lock()
	defer c.space.mu.Unlock()
	present := map[wal.Key]bool{}
	for _, p := range c.all() {
		present[c.keyOf(p.Partition)] = true
	}
	if c.inDoubt.Load() { // a topic that is gone here may come back after a crash
		return fmt.Errorf("%w: the manifest is in doubt", log.ErrOutcomeUnknown)
	}
	return wal.KeepRescued(c.fs, c.dir, func(key wal.Key) bool { return present[key] })
}

// spaceWaits has the logs whose segments cannot be erased until the disk has more space. Only the task
// eraser.segments uses it, except for count.
type spaceWaits struct {
	logs  map[*log.Log]spaceWait // set by keepOnly
	count atomic.Int64
}

// spaceWait describes the last attempt to erase the segments of a log.
type spaceWait struct {
	start int64
	first *segment.Segment
	copy  *cleaner.SpaceError // nil if something else than the copy has lacked space
}

// add records an attempt that has lacked space, and reports whether the log begins to wait with it.
func (w *spaceWaits) add(s shortened, err error) (begins bool) {
	_, waited := w.logs[s.log]
	lack, _ := errors.AsType[*cleaner.SpaceError](err)
	w.logs[s.log] = spaceWait{start: s.start, first: firstSegment(s.log), copy: lack}
	w.count.Store(int64(len(w.logs)))
	return !waited
}

// remove ends the wait of a log, if it has one.
func (w *spaceWaits) remove(l *log.Log) {
	delete(w.logs, l)
	w.count.Store(int64(len(w.logs)))
}

// keepOnly ends the waits of the logs that are not due any more.
func (w *spaceWaits) keepOnly(due []shortened) {
	kept := map[*log.Log]spaceWait{}
	for _, s := range due {
		if last, waits := w.logs[s.log]; waits {
			kept[s.log] = last
		}
	}
	w.logs = kept
	w.count.Store(int64(len(w.logs)))
}

// stillLacking returns the error of the last attempt if the next one would make the same copy, and that would
// not fit either. Otherwise it returns nil.
func (w *spaceWaits) stillLacking(ctx context.Context, c *cleaner.Cleaner, s shortened) error {
	last := w.logs[s.log]
	if last.copy == nil || last.start != s.start || last.first != firstSegment(s.log) {
		return nil
	}
	if c.MayFit(ctx, owner.Inside(s.log).Cleaning(), last.copy) {
		return nil
	}
	return last.copy
}

// firstSegment returns the first segment of a log, or nil if the log is closed.
func firstSegment(l *log.Log) *segment.Segment {
	state, err := owner.Inside(l).Cleaning().State()
	if err != nil {
		return nil
	}
	return state.Segments[0]
}

// isRefusedCopy reports whether an error is that of a copy that was not begun, so that checking again costs nothing.
func isRefusedCopy(err error) bool {
	lack, ok := errors.AsType[*cleaner.SpaceError](err)
	return ok && lack.Cause == nil
}
