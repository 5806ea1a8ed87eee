package catalog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// journalSpace frees space in the journal. It checkpoints the partitions that have entries there, and
// moves the entries of failed partitions to the rescue file. A store without a journal has one too,
// because it may have a rescue file.
type journalSpace struct {
	c       *Catalog
	queue   *work.Queue
	job     *work.Job    // calls tryFree; the journal schedules it when a half is full
	drained atomic.Bool  // Close has flushed the journal, and no half is freed any more
	waiters atomic.Int32 // see hurry

	// mu is held to free half of the journal and to change the rescue file, which freeing reads. It is
	// locked after Catalog.changeMu.
	mu       sync.Mutex
	reported time.Time // when tryFree last reported an error; guarded by mu
}

// newJournalSpace returns the journalSpace of a catalog. Its job is repeated after every error, unless the journal
// has ended.
func newJournalSpace(c *Catalog) *journalSpace {
	s := &journalSpace{c: c}
	s.queue = work.NewQueue(0, func(error) bool { j := c.journal(); return j != nil && j.Err() == nil })
	s.job = s.queue.NewJob(s.tryFree)
	return s
}

// hurry makes all checkpoints run at full speed, until the caller calls end.
func (s *journalSpace) hurry() (end func()) {
	s.waiters.Add(1)
	return func() { s.waiters.Add(-1) }
}

// free makes the checkpoints that free the closed half of the journal, if there is one. They run at
// full speed, and so do those of the goroutine that may be freeing the half already.
// What a failed partition cannot checkpoint goes to the rescue file. If the disk is full or
// no descriptor is left, the half stays as it is, and is tried again. Any other failure ends
// the journal, and with it appends of the whole store.
func (s *journalSpace) free(ctx context.Context) error {
	defer s.hurry()()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.freeLocked(ctx)
}

// freeLocked is free with mu held, and at the pace unless a caller hurries it.
func (s *journalSpace) freeLocked(ctx context.Context) error {
	c := s.c
	j := c.journal()
	if j == nil || s.drained.Load() {
		return nil
	}
	for {
		if err := j.Err(); err != nil {
			return err
		}
		keys, mark, due := j.Due()
		if !due {
			return nil
		}
		list, lost := s.owners(keys)
		failed := c.checkpointSome(ctx, list)
		var errs error
		for tp, err := range failed {
			c.mu.RLock()
			p := c.partitions[tp]
			c.mu.RUnlock()
			if p != nil && p.log != nil && p.log.Failed() == nil && !errors.Is(err, log.ErrClosed) {
				errs = errors.Join(errs, err)
				continue
			}
			lost = append(lost, tp)
		}
		if errs == nil {
			errs = s.rescue(lost)
		}
		if errs == nil && c.inDoubt.Load() {
			// If that topic comes back, what the half has of it may be needed.
			return fmt.Errorf("free half of the journal: %w: the manifest is in doubt", log.ErrOutcomeUnknown)
		}
		if errs == nil {
			errs = j.Free(mark) // on a file system that copies on write, this needs space too
		}
		if errs != nil {
			switch {
			case j.Err() != nil: // the journal has failed already
			case vfs.IsFull(errs):
				if c.reserve.GiveHalf() { // without the journal no transaction ends
					continue
				}
				j.Block()
			case vfs.IsOutOfFiles(errs): // The job is repeated.
			case ctx.Err() == nil:
				errs = j.Fail("free half of the journal", errs)
			}
			return errs
		}
	}
}

// owners returns the partitions with these keys. Those that serve can write what the journal
// has of them; those in lost cannot. Deleted topics are in neither list.
func (s *journalSpace) owners(keys []wal.Key) (serving []*partition, lost []topic.Partition) {
	wanted := make(map[wal.Key]bool, len(keys))
	for _, key := range keys {
		wanted[key] = true
	}
	for _, p := range s.c.all() {
		if !wanted[s.c.keyOf(p.Partition)] {
			continue
		}
		if p.log != nil && p.log.Failed() == nil {
			serving = append(serving, p)
		} else {
			lost = append(lost, p.Partition)
		}
	}
	return serving, lost
}

// errFreeing is returned by tryFree while another goroutine frees the journal or changes the rescue file.
var errFreeing = errors.New("the journal is being freed")

// tryFree frees the closed half of the journal, unless another goroutine is doing that. It reports an error that
// persists once in each tickIdle.
func (s *journalSpace) tryFree() error {
	if !s.mu.TryLock() {
		return errFreeing
	}
	defer s.mu.Unlock()
	ctx := s.c.background
	if s.c.o.Manual { // A caller waits for the job, also during Close.
		ctx = context.WithoutCancel(ctx)
	}
	err := s.freeLocked(ctx)
	if err == nil {
		s.reported = time.Time{}
	} else if now := s.c.o.Log.Now(); now.Sub(s.reported).Abs() >= tickIdle || errors.Is(err, wal.ErrFailed) {
		s.reported = now
		s.c.failed(topic.Partition{}, "journal", err)
	}
	return err
}

// drain flushes everything that was queued in the journal before the call, and makes the checkpoints
// that free it if it is full. It returns the error of a failed journal, even if nothing was queued.
func (s *journalSpace) drain(ctx context.Context, j *wal.Journal) error {
	ticket, unending := j.Request(), context.WithoutCancel(ctx)
	return wait.Until(ctx, func() error {
		if err := j.CheckFlushed(ticket); err != wait.ErrBlocked {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		// A run that is being written needs no checkpoint, which could fail.
		if err := j.TryFlushTo(unending, ticket); err == nil || err == wait.ErrBlocked && !j.LacksRoom() {
			return err
		}
		if err := errors.Join(j.Err(), s.free(unending)); err != nil {
			j.Block() // Otherwise the waiters for room in it might wait for ever.
			return err
		}
		if err := j.TryFlushTo(unending, ticket); err != wal.ErrFull {
			return err
		}
		return fmt.Errorf("write the journal: %w", log.ErrNoSpace)
	}, j.Changed())
}

// rescue copies what the journal has of partitions, which cannot write it into their segments,
// to the rescue file. The caller holds mu.
func (s *journalSpace) rescue(lost []topic.Partition) error {
	c := s.c
	keys := make([]wal.Key, len(lost))
	for i, tp := range lost {
		keys[i] = c.keyOf(tp)
	}
	return wal.SetAside(c.fs, c.dir, c.journal(), keys)
}

// dropRescued removes a partition, which has everything in its segments now, from the rescue
// file. The caller holds mu.
func (s *journalSpace) dropRescued(tp topic.Partition) error {
	c := s.c
	return wal.DropRescued(c.fs, c.dir, c.keyOf(tp))
}
