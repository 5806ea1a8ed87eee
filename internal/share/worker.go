package share

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log"
)

// tendInterval is how often partitions with work are visited. Every call expires locks by itself, so it only
// limits how late a waiting consumer gets the records of one that has died.
const tendInterval = 50 * time.Millisecond

// worker does what no caller does: it expires locks, reads markers, stores changes and writes dead letters.
type worker struct {
	c       *Coordinator
	tend    *work.Task // woken while a partition is busy
	letters *work.Task // woken when letters may be waiting
	tasks   work.Tasks // both
	running sync.WaitGroup

	mu      sync.Mutex // leaf
	busy    map[*Partition]struct{}
	cancel  context.CancelFunc // nil until the goroutines are started
	stopped bool
}

func (w *worker) init(c *Coordinator) {
	w.c = c
	w.busy = map[*Partition]struct{}{}
	w.tend = &work.Task{
		Name: "tend partitions", OnWake: true, Interval: tendInterval, Run: work.Infallible(w.tendAll),
		End: c.wakeAll, // Waiting consumers have to learn that the term has ended.
	}
	w.letters = &work.Task{Name: "write dead letters", OnWake: true, Run: work.Infallible(w.writeLetters)}
	w.tasks = work.Owner{Now: c.o.Now}.Own(w.tend, w.letters)
}

// start starts the goroutines, unless they run or must not.
func (w *worker) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cancel == nil && !w.stopped && !w.c.o.Manual {
		var ctx context.Context
		ctx, w.cancel = context.WithCancel(w.c.term)
		w.tasks.Start(ctx, &w.running) // They end with stop, or with the term.
	}
}

// add puts a partition on the list, where it stays until it has no more work.
func (w *worker) add(p *Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.busy[p] = struct{}{}
	w.tend.Wake()
}

func (w *worker) remove(p *Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.busy, p)
}

// wake makes the worker look for dead letters.
func (w *worker) wake() { w.letters.Wake() }

func (w *worker) stop() {
	w.mu.Lock()
	w.stopped = true
	if w.cancel != nil {
		w.cancel()
	}
	w.mu.Unlock()
	w.running.Wait()
}

// busyPartitions returns the list in a fixed order.
func (w *worker) busyPartitions() []*Partition {
	w.mu.Lock()
	list := slices.Collect(maps.Keys(w.busy))
	w.mu.Unlock()
	slices.SortFunc(list, comparePartitions)
	return list
}

// tendAll visits the partitions on the list, and makes sure that it is called again while there are some.
func (w *worker) tendAll(ctx context.Context) {
	list := w.busyPartitions()
	for _, p := range list {
		p.report(ctx, p.tend(ctx))
	}
	w.c.reportLosses(false)
	if len(list) > 0 {
		w.tend.Wake()
	}
}

func (w *worker) writeLetters(ctx context.Context) {
	for _, p := range w.busyPartitions() {
		p.tendLetters(ctx)
	}
}

// Work runs the coordinator's tasks once, which do not include Maintain. It is needed only with Options.Manual.
func (c *Coordinator) Work(ctx context.Context) { c.worker.tasks.RunDue(ctx) }

// tend does the background work of a partition except for its letters, and takes it off the list if it has none.
func (p *Partition) tend(ctx context.Context) error {
	unsettled := p.settle()
	if err := p.lock(); err != nil { // that is final
		p.c.worker.remove(p)
		return nil
	}
	unsaved := p.unsavedLocked()
	p.announceLocked()
	letters := p.window.HasLetters() && p.configured
	if p.busy = p.hasWorkLocked(); !p.busy {
		p.c.worker.remove(p)
	}
	p.mu.Unlock()
	if letters {
		p.c.worker.wake()
	}
	if !unsaved {
		return unsettled
	}
	_, err := p.save(ctx)
	return errors.Join(unsettled, err)
}

// report reports the first of a series of errors of background work.
func (p *Partition) report(ctx context.Context, err error) {
	p.mu.Lock()
	first := err != nil && !p.failing
	p.failing = err != nil
	p.mu.Unlock()
	if first {
		p.c.report(ctx, p.shard.name, fmt.Errorf("store the progress of group %q: %w", p.key.Group, err))
	}
}

// report reports an error of background work that will be repeated, unless it is only the end of that work.
func (c *Coordinator) report(ctx context.Context, tp topic.Partition, err error) {
	if err != nil && ctx.Err() == nil && c.ended() == nil && !errors.Is(err, ErrStale) && !errors.Is(err, log.ErrClosed) {
		c.o.Catalog.Report(storage.Event{Kind: storage.EventMaintenanceFailed, Partition: tp, Err: err})
	}
}
