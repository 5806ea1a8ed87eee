package recentid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

var (
	// ErrTooMany means that a topic has Options.IDsMax ids.
	ErrTooMany = errors.New("oncelog: too many ids within the window")
	// ErrUnknown means that the store does not know yet whether an id is new.
	ErrUnknown = errors.New("oncelog: some recent ids are not known")
	// ErrStopped means that the store has stopped during a load.
	ErrStopped = errors.New("oncelog: the store has stopped")
)

// sweepIntervalMax is the longest time between two sweeps, while a topic has ids.
const sweepIntervalMax = 10 * time.Second

// Options has what a Registry needs of its store.
type Options struct {
	Window time.Duration
	IDsMax int

	Catalog    *catalog.Catalog
	Logs       Logs
	Clock      *clock.Clock
	IsOwnClock bool // the clock reads a function of the program
	Manual     bool // no goroutine may be started
	Warnings   func() *slog.Logger
}

// Logs reads uncommitted records, on the disk or in the bucket. If the bucket is not available, the error is an ErrUnknown.
type Logs interface {
	// Search returns the first record with at least a timestamp. If ctx has ended, it still answers unless it must wait.
	Search(ctx context.Context, l *log.Log, timestamp int64) (log.TimeOffset, error)
	Read(ctx context.Context, l *log.Log, offset int64) (*log.Fetched, error)
}

// Registry has the ids of a store. Each term of a leader has a new store, and so reads them from the log again. It is
// safe for concurrent use.
type Registry struct {
	// Sweep must be one of the store's tasks. It runs only while a topic has ids, and its end stops the loads.
	Sweep *work.Task

	// Set by NewRegistry.
	o       Options
	began   int64           // the running time
	running context.Context // of the loads
	stop    context.CancelFunc

	topics    sync.Map     // the *Topic of each name for which SendOnce was called
	created   sync.Map     // has the names of the topics that this store has created
	savedSpan atomic.Int64 // the last result of Clock.Since that is known to be on the disk
	checkedAt atomic.Int64 // the timestamp for which that was last checked

	starting sync.Mutex // leaf; orders the start of a load and stop
	loads    sync.WaitGroup

	mu        sync.Mutex // guards the next three, which lived needs with IsOwnClock; the clock's lock comes after it
	span      int64      // the result of Clock.Since in its last call
	lastLived int64      // and that of Clock.Lived
	doubtful  int64      // the part of Clock.Lived that may be steps
}

// NewRegistry returns a registry that has loaded nothing yet.
func NewRegistry(o Options) *Registry {
	r := &Registry{o: o, span: o.Clock.Since()}
	r.savedSpan.Store(r.span)
	r.began = r.lived()
	r.running, r.stop = context.WithCancel(context.Background())
	interval := min(Tick(o.Window), sweepIntervalMax)
	r.Sweep = &work.Task{Name: "expiry of ids", OnWake: true, Interval: interval, Run: work.Infallible(r.sweepAll), End: r.stopLoads}
	return r
}

// Topic returns the ids of a topic, once they are loaded. The load goes on if ctx ends.
func (r *Registry) Topic(ctx context.Context, name string) (*Topic, error) {
	if err := r.checkTopic(name); err != nil {
		return nil, err
	}
	found, exists := r.topics.Load(name)
	if !exists {
		found, _ = r.topics.LoadOrStore(name, &Topic{all: r, name: name})
	}
	t := found.(*Topic)
	if err := t.awaitLoad(ctx); err != nil {
		return nil, fmt.Errorf("read the recent ids of topic %q: %w", name, err)
	}
	return t, nil
}

// Usage returns how many ids count for the limit in the topic that has the most, and that limit.
func (r *Registry) Usage() (ids, idsMax int) {
	for _, t := range r.topics.Range {
		ids = max(ids, t.(*Topic).count())
	}
	return ids, r.o.IDsMax
}

// NoteCreated records that a topic cannot have originals of an earlier run.
func (r *Registry) NoteCreated(name string) { r.created.Store(name, nil) }

// NoteDeleted releases the memory of NoteCreated.
func (r *Registry) NoteDeleted(name string) { r.created.Delete(name) }

// NoteAltered warns if SendOnce is used for a topic, and will refuse its new configuration.
func (r *Registry) NoteAltered(name string) {
	if t, isUsed := r.topics.Load(name); isUsed {
		t.(*Topic).warnOfConfig()
	}
}

// lived returns the running time by which ids expire, in ms. A program's clock has no monotonic readings, so Clock.Lived counts
// some seconds for each of its steps. They could end a short window, so the time around a step does not count here.
func (r *Registry) lived() int64 {
	c := r.o.Clock
	if !r.o.IsOwnClock {
		return c.Lived()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := c.Lived()
	if span := c.Since(); span != r.span {
		now = c.Lived() // The step may have come after the first reading.
		r.doubtful += now - r.lastLived
		r.span = span
	}
	r.lastLived = now
	return now - r.doubtful
}

// checkTopic returns an error if a topic does not exist, or may remove records within the window.
func (r *Registry) checkTopic(name string) error {
	c, found := r.o.Catalog.TopicConfig(name)
	switch {
	case !found:
		return unknownTopic(name)
	case c.Cleanup&storage.CleanupDelete != 0 && c.RetentionAge > 0 && c.RetentionAge < r.o.Window:
		return fmt.Errorf("%w: SendOnce needs the records of topic %q for %v, but its RetentionAge is %v; raise that, or lower Options.OnceWindow",
			catalog.ErrInvalidConfig, name, r.o.Window, c.RetentionAge)
	case c.Cleanup&storage.CleanupCompact != 0 && c.CompactionLagMin < r.o.Window:
		return fmt.Errorf("%w: SendOnce needs the records of the compacted topic %q for %v, but its CompactionLagMin is %v; raise that, or lower Options.OnceWindow",
			catalog.ErrInvalidConfig, name, r.o.Window, c.CompactionLagMin)
	}
	return nil
}

// Timestamp returns the timestamp for an original, in ms. If the clock has stepped, it first writes that to the disk.
// After a crash, the store could otherwise take a record for old that got the time of a clock which was behind.
func (r *Registry) Timestamp(ctx context.Context) (int64, error) {
	now := r.o.Clock.Time().UnixMilli()
	if now == r.checkedAt.Load() { // A step would have changed the time.
		return now, nil
	}
	if span := r.o.Clock.Since(); span != r.savedSpan.Load() {
		if err := r.o.Catalog.SaveClockGap(ctx); err != nil {
			return 0, err
		}
		r.savedSpan.Store(span)
	}
	r.checkedAt.Store(now)
	return now, nil
}

func unknownTopic(name string) error {
	return fmt.Errorf("%w: topic %q", catalog.ErrUnknownPartition, name)
}

// OriginOf returns the value that seals the stamps of a partition.
func (r *Registry) OriginOf(name string, index int32) Origin {
	topicID, _ := r.o.Catalog.TopicID(name) // If the topic is gone, the caller's log is closed.
	return OriginOf(name, topicID, index)
}

// cutoff decides which timestamps have certainly left the window. A cutoff counts a step of the clock as a tenth of the
// age at most. The margin makes up for two steps.
func (r *Registry) cutoff() clock.Cutoff { return r.o.Clock.Cutoff(r.o.Window + r.o.Window/4) }

// start runs a load in the background. With Manual, and once the store has stopped, it runs on the caller's goroutine.
func (r *Registry) start(ctx context.Context, load func(context.Context)) {
	if r.o.Manual {
		load(ctx)
		return
	}
	r.starting.Lock()
	hasStopped := r.running.Err() != nil
	if !hasStopped {
		r.loads.Go(func() { load(r.running) })
	}
	r.starting.Unlock()
	if hasStopped {
		load(r.running)
	}
}

func (r *Registry) stopLoads() {
	r.starting.Lock()
	r.stop()
	r.starting.Unlock()
	r.loads.Wait()
}

// sweepAll does the upkeep of the topics, in the order of their names, so that simulations are deterministic.
func (r *Registry) sweepAll(ctx context.Context) {
	var topics []*Topic
	for _, t := range r.topics.Range {
		topics = append(topics, t.(*Topic))
	}
	slices.SortFunc(topics, func(a, b *Topic) int { return cmp.Compare(a.name, b.name) })
	for _, t := range topics {
		if t.sweep(ctx) {
			r.Sweep.Wake()
		}
	}
}
