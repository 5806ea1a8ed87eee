package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// cleaning is a log as its cleaner sees it; cleaner.Log describes the methods.
// One goroutine at a time may clean a log.
type cleaning struct{ log *Log }

// Cleaning returns what the cleaner needs of the log.
func (in inside) Cleaning() cleaner.Log { return cleaning{in.Of} }

// CompactedBeyondEnd reports whether the files say that the log was cleaned beyond the end that it
// was loaded with.
func (in inside) CompactedBeyondEnd() bool {
	return in.Of.gaps.source.Gaps.Rewritten > in.Of.opening.end
}

func (c cleaning) State() (cleaner.State, error) {
	l := c.log
	if l.life.ended() {
		return cleaner.State{}, ErrClosed
	}
	f, config := l.Frontiers(), l.config.Load()
	s := cleaner.State{Segments: l.view.Load().segments, Stable: f.LastStable, End: f.HighWatermark, Known: max(l.opening.end, l.swaps.rewritten.Load()),
		Rewritten: l.swaps.rewritten.Load(), SegmentBytes: config.SegmentBytes, IndexIntervalBytes: config.IndexIntervalBytes, IndexBytesMax: config.IndexBytesMax}
	s.RetentionAge, _ = config.retention()
	if len(s.Segments) == 0 { // a read-only log before its recovery
		s.Segments = []*segment.Segment{segment.OpenSealed(l.env, segment.SegmentFiles{Base: f.LogEnd})}
	}
	if f.LastStable <= f.LogStart { // a transaction that began below the log start may be ongoing
		s.Stable = min(s.Stable, s.Segments[0].Base)
	}
	return s, nil
}

// secureTries limits the checkpoints of Secure. One falls short if a segment was rolled meanwhile.
const secureTries = 16

// Secure moves the recorded recovery point beyond all visible records. So the markers of the
// transactions below the last stable offset are durable too.
func (c cleaning) Secure(ctx context.Context) (cleaner.State, error) {
	l := c.log
	s, err := c.State()
	if err == nil {
		err = c.locked(ctx, c.tidy)
	}
	for try := 0; err == nil; try++ {
		if try == secureTries {
			return s, fmt.Errorf("no checkpoint of %s has reached offset %d", l.o.name(), s.End)
		}
		if err = l.Sync(ctx); err != nil {
			break
		}
		secured := false
		err = c.locked(ctx, func() error {
			points, err := l.checkpoint(ctx)
			if err != nil {
				return err
			}
			secured = points.RecoveryPoint >= s.End && !slices.ContainsFunc(s.Segments[:len(s.Segments)-1], c.awaitsSeal)
			return l.record(ctx, points)
		})
		if secured {
			break
		}
	}
	return s, err
}

// SecureFirst makes no checkpoint if a recorded one has covered the first segment.
func (c cleaning) SecureFirst(ctx context.Context) (s cleaner.State, err error) {
	l, secured := c.log, false
	err = c.locked(ctx, func() (err error) {
		if s, err = c.State(); err != nil {
			return err
		}
		secured = len(s.Segments) > 1 && s.Segments[1].Base <= min(l.recorded.Load(), l.recoveryPoint) && !c.awaitsSeal(s.Segments[0])
		return c.tidy()
	})
	if secured || err != nil {
		return s, err
	}
	return c.Secure(ctx)
}

// awaitsSeal reports whether a rolled segment is still written to.
func (c cleaning) awaitsSeal(s *segment.Segment) bool {
	c.log.appendMu.Lock()
	defer c.log.appendMu.Unlock()
	return slices.ContainsFunc(c.log.sealing, func(w sealing) bool { return w.segment == s })
}

func (c cleaning) Prepare(ctx context.Context, end int64, dry bool) (producers []producerstate.Info, err error) {
	l := c.log
	if dry {
		return l.Producers(), nil
	}
	err = c.locked(ctx, func() (err error) {
		if producers, err = c.anchor(end); err != nil {
			return err
		}
		return l.swaps.markRewritten(&l.o, end)
	})
	return producers, err
}

func (c cleaning) MarkRewritten(ctx context.Context, end int64) error {
	return c.locked(ctx, func() error { return c.log.swaps.markRewritten(&c.log.o, end) })
}

// anchor returns the producers of the newest snapshot that no crash or truncation removes, and
// writes one if there is none from end on. Older ones are removed with their segments: a replay
// from there could miss a marker.
func (c cleaning) anchor(end int64) ([]producerstate.Info, error) {
	l := c.log
	safe := max(min(l.recoveryPoint, l.truncatedFrom()), end)
	for written := false; ; {
		i, _ := slices.BinarySearch(l.snapshots.Offsets(), safe+1)
		if i == 0 || l.snapshots.Offsets()[i-1] < end {
			if written {
				return nil, fmt.Errorf("the producer snapshot of %s at offset %d cannot be read back", l.o.name(), end)
			}
			if err := l.snapshotAt(end); err != nil {
				return nil, err
			}
			written = true
			continue
		}
		at := l.snapshots.Offsets()[i-1]
		b, err := vfs.ReadFile(l.o.FS, l.snapshots.Path(at), logscan.SnapshotMax)
		if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
			return nil, err
		}
		producers, err := producerstate.ReadSnapshot(b)
		if err == nil {
			return producers, nil
		}
		l.event(Event{Kind: EventSnapshotBad, File: l.snapshots.Path(at), From: at, Err: err})
		if err := l.snapshots.Remove(at); err != nil {
			return nil, err
		}
	}
}

func (c cleaning) Progress() ([]byte, error) {
	b, err := vfs.ReadFile(c.log.o.FS, filepath.Join(c.log.o.Dir, segment.ProgressName), cleaner.ProgressBytesMax)
	if c.log.life.ended() { // the directory may belong to another log
		return nil, ErrClosed
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrTooLarge) {
		return nil, nil
	}
	return b, err
}

func (c cleaning) SetProgress(ctx context.Context, b []byte) error {
	return c.locked(ctx, func() error {
		return vfs.NoSpace(vfs.Replace(c.log.o.FS, filepath.Join(c.log.o.Dir, segment.ProgressName), b))
	})
}

func (c cleaning) Aborted(from, upper int64) ([]index.AbortedTxn, error) {
	found, err := c.log.indexedAborted(from, upper)
	if err == nil && c.log.view.Load().find(from) < 0 { // the indexes went with their segments
		return nil, segment.ErrGone
	}
	return found, err
}

func (c cleaning) CheckGap(from int64, s *segment.Segment) error {
	v := c.log.view.Load()
	if i := v.find(s.Base); i > 0 && v.segments[i] == s {
		return c.log.checkGap(v, i, from)
	}
	return segment.ErrGone
}

func (c cleaning) CheckEpoch(b batch.Batch) error {
	if known, _ := c.log.epochs.At(b.LastOffset()); known.Epoch == b.LeaderEpoch() {
		return nil
	}
	f, err := c.log.Read(b.LastOffset(), ReadOptions{BytesMax: -1}) // it decides whether the batch or the cache is wrong
	if err == nil {
		f.Close()
	} else if _, deleted := errors.AsType[*OffsetError](err); deleted {
		return nil
	}
	return err
}

func (c cleaning) Modified(s *segment.Segment) (time.Time, error) {
	info, err := c.log.o.FS.Stat(s.Path(segment.KindLog))
	if err == nil {
		return info.ModTime(), nil
	}
	if c.log.life.ended() {
		err = ErrClosed
	} else if !slices.Contains(c.log.view.Load().segments, s) {
		err = segment.ErrGone
	}
	return time.Time{}, err
}

func (c cleaning) RenewStrayTimes(cutoff clock.Cutoff) { c.log.renewStrayTimes(cutoff) }

func (c cleaning) Flushes() int64 { return c.log.o.Workers.countFlushes() }

func (c cleaning) AppendedBytes() int64 { return c.log.appendedBytes() }

func (c cleaning) Roll() error { return c.log.Roll() }

func (c cleaning) Create(ctx context.Context, base int64) (cleaned *segment.Cleaned, err error) {
	if free, _ := vfs.Space(c.log.env.FS, c.log.env.Dir); free < 0 { // The copy may need the space of removed segments.
		c.log.o.Workers.freeRemoved()
	}
	err = c.locked(ctx, func() (err error) {
		cleaned, err = segment.CreateCleaned(c.log.env, base, c.log.config.Load().IndexIntervalBytes)
		return err
	})
	return cleaned, err
}

// Shortfall takes the space of removed segments and what logs have allocated in advance, if that is enough.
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
	err = errors.Join(err, c.Discard())
	c.log.o.Workers.freeRemoved() // The copy needs this very space.
	return err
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

func (c cleaning) Replace(ctx context.Context, old []*segment.Segment, cleaned []*segment.Cleaned) error {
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

// replace does the swap. The caller must hold maintainMu.
func (c cleaning) replace(old []*segment.Segment, cleaned []*segment.Cleaned) error {
	c.log.maintainMu.AssertHeld()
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
		l.wasCompacted.Store(true)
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
	l.setSegmentsLocked(slices.Concat(segments[:i], swap.New, segments[i+len(old):]))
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

// tidy leaves no file of an earlier swap. The caller must hold maintainMu.
func (c cleaning) tidy() error {
	c.log.maintainMu.AssertHeld()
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

// locked calls do with maintainMu held, if the log takes appends. Names in the directory are used
// only in this way: once the log is closed, they may belong to another topic.
func (c cleaning) locked(ctx context.Context, do func() error) error {
	if err := wait.Lock(ctx, &c.log.maintainMu); err != nil {
		return err
	}
	defer c.log.maintainMu.Unlock()
	if err := c.log.writable(); err != nil {
		return err
	}
	return do()
}

// swaps owns what a log knows of the replacement of its segments by cleaned ones.
type swaps struct {
	rewritten atomic.Int64 // segments below may have been replaced; durable before they are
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

// markRewritten durably raises rewritten. The caller must hold maintainMu.
func (s *swaps) markRewritten(o *Options, end int64) error {
	if end <= s.rewritten.Load() {
		return nil
	}
	if err := logscan.WriteRewritten(o.FS, o.Dir, end); err != nil {
		return err
	}
	s.rewritten.Store(end)
	return nil
}
