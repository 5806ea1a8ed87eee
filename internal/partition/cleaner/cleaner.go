package cleaner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bandwidth"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// Options configures a Cleaner. Package oncelog describes the fields.
type Options struct {
	Disabled       bool
	MapBytes       int64
	BytesPerSecond int64
	Interval       time.Duration
	Parallelism    int
}

// Defaults and limits of Options.
const (
	DefaultMapBytes = 128 << 20
	DefaultInterval = 15 * time.Second
	ParallelismMax  = 256
	MapBytesMin     = 1 << 10
)

// Target is a partition of a compacted topic.
type Target struct {
	Partition storage.TopicPartition
	Log       Log
	Policy    Policy
}

// Store is what a Cleaner needs of the store that it works for.
type Store interface {
	// Targets returns the partitions that may be cleaned, in order.
	Targets() []Target
	// Target returns one of them as it is now, or false if it may not be cleaned any more.
	Target(storage.TopicPartition) (Target, bool)
	// Cleaned returns the first dirty offset that was recorded, or 0.
	Cleaned(Target) int64
	// SetCleaned records the first dirty offset durably. With mayDefer, a higher offset takes effect at once, and
	// becomes durable with the next write.
	SetCleaned(t Target, offset int64, mayDefer bool) error
	// WriteCleaned makes the deferred offsets durable.
	WriteCleaned() error
	// Checkpoint tries to record the points of some logs with one write, which Log.Secure then need not repeat.
	Checkpoint(context.Context, []storage.TopicPartition)
	// InCluster reports whether other nodes have copies of the logs, and clean them too.
	InCluster() bool
	// SettledElsewhere returns the lowest result of Cleaner.Settled on those nodes, or 0 if one is not known.
	SettledElsewhere(ctx context.Context, t Target, forCommits bool) int64
	// FirstUnread returns the offset from which on a log must keep its tombstones, because a pipeline has yet to read them.
	FirstUnread(context.Context, Target) int64
	// EmptyJournal removes from the commit journal what was flushed before the call.
	EmptyJournal(ctx context.Context) error
	// Borrowed reports whether another process is copying the directory.
	Borrowed() bool
	Report(storage.Event)
}

// Cleaner cleans the logs of a store. It is safe for concurrent use.
type Cleaner struct {
	// Set by New.
	options   Options
	store     Store
	clock     *clock.Clock
	turns     chan struct{}      // holds a value for each run
	bandwidth *bandwidth.Limiter // nil: no fixed limit

	offsets  offsetWriter
	deadline atomic.Pointer[time.Time] // nil until Hurry
	isBehind atomic.Bool
	lead     atomic.Pointer[lead] // of the last look

	mu sync.Mutex // leaf
	// Guarded by mu.
	running map[Log]chan struct{} // closed at the end of the run
	logs    map[Log]history
	metrics Metrics
}

// history is what became of the runs of a log.
type history struct {
	last        Result // of the last run that succeeded
	err         error  // of the last run
	failures    int    // in a row
	skips       int    // looks that pass before the next try
	dirty       int64  // bytes, at the last look
	unjournaled int64  // the commit journal has nothing below this offset
	noted       int64  // the first dirty offset that a look has last recorded as progress
	spent       int64  // filter.spent after the last run that succeeded
}

// Metrics has the counters and sizes of a Cleaner.
type Metrics struct {
	Runs, ReadBytes, FreedBytes int64
	DirtyBytes                  int64 // at the last look
	Stopped                     int   // logs whose last run failed
}

// Status describes the compaction of a log. Package oncelog describes the fields.
type Status struct {
	State                  string
	CleanTo                int64
	CleanBytes, DirtyBytes int64
	Last                   Result
	Err                    error
}

// New returns a Cleaner for a store.
func New(s Store, ages *clock.Clock, o Options) *Cleaner {
	o.MapBytes, o.Interval = cmp.Or(o.MapBytes, DefaultMapBytes), cmp.Or(o.Interval, DefaultInterval)
	o.Parallelism = max(o.Parallelism, 1)
	var limiter *bandwidth.Limiter
	if o.BytesPerSecond > 0 {
		limiter = bandwidth.New(o.BytesPerSecond, time.Now)
	}
	return &Cleaner{options: o, store: s, clock: ages, turns: make(chan struct{}, o.Parallelism),
		bandwidth: limiter, running: map[Log]chan struct{}{}, logs: map[Log]history{}}
}

// Interval returns the time between two calls of Look.
func (c *Cleaner) Interval() time.Duration { return c.options.Interval }

// look reports whether a log is due. It ends an active segment that is older than the greatest lag.
func (c *Cleaner) look(ctx context.Context, t Target) (v survey, due bool) {
	c.resumeIfFits(t.Log)
	waits := c.options.Disabled
	c.update(t.Log, func(h *history) {
		waits = waits || h.skips > 0
		h.skips = max(h.skips-1, 0)
	})
	var err error
	if !waits {
		err = c.rollOverdue(&t)
	}
	v, state, failed := c.inspect(t)
	var noted int64
	c.update(t.Log, func(h *history) { h.dirty, noted = v.dirtyBytes, h.noted })
	if err = cmp.Or(err, failed); waits {
		return v, false
	}
	if err == nil && noted != v.from { // the log may have been copied, or cleaned by an earlier release
		if err = c.noteCleaned(ctx, &t); err == nil {
			c.update(t.Log, func(h *history) { h.noted = v.from })
		}
	}
	if err != nil {
		c.fail(ctx, t, err)
	} else if state != StateDue { // what failed need not be done any more
		c.update(t.Log, func(h *history) {
			if !errors.Is(h.err, storage.ErrCorrupt) {
				h.err, h.failures = nil, 0
			}
		})
	}
	return v, err == nil && state == StateDue
}

func (c *Cleaner) rollOverdue(t *Target) error {
	s, err := t.Log.State()
	if err != nil {
		return err
	}
	if late, err := c.isOverdue(t, s.Segments[len(s.Segments)-1]); !late {
		return err
	}
	return t.Log.Roll()
}

// inspect surveys a log as it is now.
func (c *Cleaner) inspect(t Target) (v survey, state string, err error) {
	t.Policy = t.Policy.withDefaults()
	for range restartsMax {
		var s State
		if s, err = t.Log.State(); err != nil {
			break
		}
		if v, err = c.survey(&t, &s, false); err == nil {
			state, err = c.state(&t, &s, &v)
		}
		if !errors.Is(err, segment.ErrGone) {
			break
		}
	}
	return v, state, err
}

// enter waits until a run of a log may begin, and returns the function that ends it.
func (c *Cleaner) enter(ctx context.Context, l Log) (leave func(), err error) {
	for ctx.Err() == nil {
		select {
		case c.turns <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		c.mu.Lock()
		ended, busy := c.running[l]
		if !busy && ctx.Err() == nil {
			c.running[l] = make(chan struct{})
			c.mu.Unlock()
			return func() { c.leave(l) }, nil
		}
		c.mu.Unlock()
		<-c.turns
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	return nil, context.Cause(ctx)
}

func (c *Cleaner) leave(l Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.running[l])
	delete(c.running, l)
	<-c.turns
}

// Compact cleans a log now, as soon as other runs allow it.
func (c *Cleaner) Compact(ctx context.Context, t Target, req Request) (Result, error) {
	return c.compact(ctx, t, req, forCompact)
}

func (c *Cleaner) compact(ctx context.Context, t Target, req Request, why purpose) (Result, error) {
	leave, err := c.enter(ctx, t.Log)
	if err != nil {
		return Result{}, err
	}
	defer leave()
	t.Policy = t.Policy.withDefaults()
	if req.DryRun {
		return c.clean(ctx, t, req, why)
	}
	res, err := c.clean(ctx, t, req, why)
	c.update(t.Log, func(h *history) {
		c.metrics.ReadBytes += res.BytesRead
		c.metrics.FreedBytes += max(res.BytesBefore-res.BytesAfter, 0)
		if err == nil && res.Rounds > 0 {
			c.metrics.Runs++
			*h = history{last: res, unjournaled: h.unjournaled, noted: h.noted, spent: h.spent}
		}
	})
	if err != nil {
		c.fail(ctx, t, err)
	} else if res.Rounds > 0 {
		c.store.Report(storage.Event{Kind: storage.EventCompacted, Partition: t.Partition, From: res.From, To: res.To,
			Bytes: res.BytesBefore - res.BytesAfter, Count: int(res.RecordsRemoved)})
	}
	return res, err
}

// skipsMax limits the looks between two tries of a log whose runs fail.
const skipsMax = 63

// fail notes the error of a log, unless it was only interrupted. The first of a series is reported.
func (c *Cleaner) fail(ctx context.Context, t Target, err error) {
	isInterrupted := ctx.Err() != nil || errors.Is(err, ErrNoTime)
	if _, closed := t.Log.State(); closed != nil || isInterrupted || errors.Is(err, ErrNotCompacted) || errors.Is(err, segment.ErrGone) {
		return
	}
	var news bool
	c.update(t.Log, func(h *history) {
		news = h.err == nil || errors.Is(err, storage.ErrCorrupt) != errors.Is(h.err, storage.ErrCorrupt)
		h.err, h.skips = err, min(1<<min(h.failures, 8)-1, skipsMax)
		h.failures++
	})
	if news {
		c.store.Report(storage.Event{Kind: storage.EventCompactionFailed, Partition: t.Partition, Err: err})
	}
}

// update changes the history of a log, with mu held.
func (c *Cleaner) update(l Log, change func(*history)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.logs[l]
	change(&h)
	c.logs[l] = h
}

// forgetOthers removes the histories of logs that are no targets any more.
func (c *Cleaner) forgetOthers(targets []Target) {
	present := make(map[Log]bool, len(targets))
	for _, t := range targets {
		present[t.Log] = true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.logs, func(l Log, _ history) bool { return !present[l] })
}

// Status describes the compaction of a log.
func (c *Cleaner) Status(t Target) (Status, error) {
	v, state, err := c.inspect(t)
	if _, closed := t.Log.State(); closed != nil {
		return Status{}, fmt.Errorf("describe the compaction of %s: %w", t.Partition, closed)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.logs[t.Log]
	s := Status{State: state, CleanTo: v.from, CleanBytes: v.cleanBytes, DirtyBytes: v.dirtyBytes, Last: h.last, Err: cmp.Or(h.err, err)}
	switch {
	case s.Err != nil:
		s.State = StateFailed
	case c.running[t.Log] != nil:
		s.State = StateRunning
	case c.options.Disabled:
		s.State = StateDisabled
	}
	return s, nil
}

// Metrics returns the current metrics.
func (c *Cleaner) Metrics() Metrics {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.metrics
	for _, h := range c.logs {
		if m.DirtyBytes += h.dirty; h.err != nil {
			m.Stopped++
		}
	}
	return m
}

// Wait returns when no run is in progress. The contexts of all runs must have ended.
func (c *Cleaner) Wait() {
	for range cap(c.turns) {
		c.turns <- struct{}{}
	}
	for range cap(c.turns) {
		<-c.turns
	}
}
