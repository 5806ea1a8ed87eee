package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// cleaning is a log as its cleaner sees it; cleaner.Log describes the methods. Those that change
// files are in swap.go. One goroutine at a time may clean a log.
type cleaning struct{ log *Log }

// Cleaning returns what the cleaner needs of the log.
func (h held) Cleaning() cleaner.Log { return cleaning(h) }

// CompactedBeyondEnd reports whether the files say that the log was cleaned beyond the end that it
// was loaded with.
func (h held) CompactedBeyondEnd() bool { return h.log.gaps.source.Gaps.Rewritten > h.log.opening.end }

func (c cleaning) State() (cleaner.State, error) {
	l := c.log
	if l.life.ended() {
		return cleaner.State{}, ErrClosed
	}
	f, config := l.Frontiers(), l.config.Load()
	s := cleaner.State{Segments: l.view.Load().segments, Stable: f.LastStable, End: f.HighWatermark, Known: max(l.opening.end, l.swaps.rewritten.Load()),
		Rewritten: l.swaps.rewritten.Load(), SegmentBytes: config.SegmentBytes, IndexIntervalBytes: config.IndexIntervalBytes, IndexBytesMax: config.IndexBytesMax}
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

func (c cleaning) Flushes() int64 {
	if w := c.log.o.Workers; w != nil {
		return w.flushCount.Load()
	}
	return 0
}

func (c cleaning) Roll() error { return c.log.Roll() }
