package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// swaps owns what a log knows of the replacement of its segments by cleaned ones.
type swaps struct {
	rewritten atomic.Int64 // segments below may have been replaced; durable before they are
	compacted atomic.Bool  // a swap since Load may have left offsets without a batch
	// mu is held from the decision on a swap to its end, after maintainMu. A copy that begins waits
	// for it.
	mu sync.Mutex
	// unfinished is a swap that readers see, and whose files do not have their final names yet.
	// Guarded by maintainMu.
	unfinished *segment.Swap
}

// finish completes the unfinished swap, if there is one. The caller must hold maintainMu.
func (s *swaps) finish() error {
	if s.unfinished == nil {
		return nil
	}
	if err := s.unfinished.Finish(); err != nil {
		return err
	}
	s.unfinished = nil
	return nil
}

// await returns when no swap is in progress.
func (s *swaps) await() {
	s.mu.Lock()
	defer s.mu.Unlock()
}

// tidy leaves no file of an earlier swap. The caller must hold maintainMu.
func (c cleaning) tidy() error {
	if err := c.log.swaps.finish(); err != nil {
		return c.failed(err)
	}
	return c.failed(segment.RemoveUnfinished(c.log.env))
}

// failed returns the error of a change of names. A full disk and a lack of descriptors only stop
// the cleaner. After any other error it is not known what the directory has, so appends are disabled.
func (c cleaning) failed(err error) error {
	if err == nil || vfs.IsShortage(err) {
		return vfs.NoSpace(err)
	}
	return c.log.failAndReport("replace segments of", err)
}

func (c cleaning) Create(ctx context.Context, base int64) (cleaned *segment.Cleaned, err error) {
	err = c.locked(ctx, func() (err error) {
		cleaned, err = segment.CreateCleaned(c.log.env, base, c.log.config.Load().IndexIntervalBytes)
		return err
	})
	return cleaned, err
}

// Shortfall takes the space that logs have allocated in advance, if that is enough.
func (c cleaning) Shortfall(bytes int64) int64 {
	lacking := segment.Shortfall(c.log.env, bytes, bytes)
	if set := c.log.advance.set; lacking > 0 && lacking <= set.held() && set.giveBack() {
		return segment.Shortfall(c.log.env, bytes, bytes)
	}
	return lacking
}

func (c cleaning) TryAllocate(ctx context.Context, base, bytes int64) error {
	if err := c.locked(ctx, c.tidy); err != nil {
		return err
	}
	cleaned, err := c.Create(ctx, base)
	if err == nil {
		err = cleaned.Allocate(bytes)
		if errors.Is(err, ErrNoSpace) && c.log.advance.set.giveBack() {
			err = cleaned.Allocate(bytes)
		}
		cleaned.Abandon()
	}
	return errors.Join(err, c.Discard())
}

func (c cleaning) Discard() error {
	l := c.log
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if l.life.is(stageClosed) || l.life.latched() != nil || l.swaps.unfinished != nil {
		return nil // the next opening or cleaning decides on the files
	}
	return c.tidy()
}

// errCopying reports that no segment may be replaced, because a copy is in progress: it may end
// before the records that make others obsolete.
var errCopying = errors.New("log: a copy of the partition is in progress; compact it afterwards")

// copyPause is the time between two looks at whether copies have ended.
const copyPause = 20 * time.Millisecond

// pinnedBytes is the size from which an old segment stays open during its swap. The file system
// frees its blocks when it is closed, which takes long, and no lock is held then.
const pinnedBytes = 8 << 20

func (c cleaning) Replace(ctx context.Context, old []*segment.Segment, cleaned []*segment.Cleaned, freeing *sync.WaitGroup) error {
	var pinned []*segment.Handle
	largest := c.log.config.Load().SegmentBytes
	defer func() { c.free(pinned, largest, freeing) }()
	for _, s := range old {
		if s.Size() >= pinnedBytes {
			h, err := s.Acquire()
			if err != nil {
				return err
			}
			pinned, largest = append(pinned, h), max(largest, s.Size())
		}
	}
	for {
		err := c.locked(ctx, func() error { return c.replace(old, cleaned) })
		if err != errCopying || c.log.o.Workers.isManual() {
			return err
		}
		if wait.Sleep(ctx, copyPause) != nil {
			return context.Cause(ctx)
		}
	}
}

// free releases old segments while the cleaner goes on, unless the next one may need their space.
func (c cleaning) free(old []*segment.Handle, segmentBytes int64, freeing *sync.WaitGroup) {
	if len(old) == 0 {
		return
	}
	release := func() {
		for _, h := range old {
			_ = h.Release() // it was only read
		}
	}
	space, _ := vfs.Space(c.log.env.FS, c.log.env.Dir)
	if c.log.o.Workers.isManual() || space < 2*segmentBytes+segment.SpareBytes {
		release()
	} else {
		freeing.Go(release)
	}
}

// replace does the swap. The caller must hold maintainMu.
func (c cleaning) replace(old []*segment.Segment, cleaned []*segment.Cleaned) error {
	l := c.log
	l.swaps.mu.Lock()
	defer l.swaps.mu.Unlock()
	v := l.view.Load()
	i := v.find(old[0].Base)
	switch {
	case l.copies.Load() > 0:
		return errCopying
	case !l.config.Load().Compact && !cleaned[0].Lossless:
		return fmt.Errorf("%w any more", cleaner.ErrNotCompacted)
	case i < 0 || i+len(old) >= len(v.segments) || !slices.Equal(v.segments[i:i+len(old)], old):
		return segment.ErrGone
	}
	if err := l.snapshots.RemoveBelow(v.segments[i+len(old)].Base); err != nil {
		return c.failed(vfs.NoSpace(err))
	}
	if !cleaned[0].Lossless {
		l.swaps.compacted.Store(true)
	}
	swap := segment.NewSwap(l.env, old, cleaned)
	if err := swap.Commit(); err != nil {
		return c.failed(err)
	}
	if slices.ContainsFunc(old, func(s *segment.Segment) bool { return s.Outcomes.Load() != nil }) {
		for _, s := range swap.New { // what the cleaner only copied is as unchecked as before
			s.Outcomes.Store(&unknownOutcomes)
		}
	}
	l.appendMu.Lock()
	segments := l.view.Load().segments // a roll may have added one
	l.view.Store(&view{slices.Concat(segments[:i], swap.New, segments[i+len(old):])})
	l.opening.asLeft = false
	l.appendMu.Unlock()
	for _, s := range old {
		_ = s.Retire() // it was only read. From now on no reader opens a file by its old name
	}
	if !cleaned[0].Lossless {
		l.noteRemoval()
	}
	l.swaps.unfinished = swap
	if err := l.swaps.finish(); err != nil {
		return c.failed(err)
	}
	l.o.Workers.notifySpace()
	return nil
}
