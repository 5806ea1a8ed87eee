package log

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/log/internal/frontier"
	"github.com/oncelog/oncelog/log/internal/throttle"
)

// Workers has background goroutines that several logs can share through Options.Workers. They flush the appends
// for which no caller waits, write buffered data to the segments, seal finished segments and prepare the next
// ones.
type Workers struct {
	flushes *work.Queue
	seals   *work.Queue
	memory  memoryWork // has the queues for write-back

	stop  context.CancelFunc // ends every goroutine; nil for manual workers
	group sync.WaitGroup

	wakes    *frontier.WakeQueue
	room     Room
	advances advanceSet
	cuts     sync.RWMutex       // see loader.applyCut
	throttle *throttle.Throttle // see held.Throttle; may be nil
	removed  func()             // see held.OnRemoval; may be nil

	clock      atomic.Int64 // ms, of the last Tick; 0: there was none
	flushCount atomic.Int64 // of files of logs, for appends that no journal has
}

// NewWorkers starts the goroutines, of which n seal and prepare segments. The caller must call Close.
func NewWorkers(n int) *Workers { return startWorkers(n, writeShards()) }

func startWorkers(sealers, shards int) *Workers {
	w := newWorkers(shards)
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	w.group.Go(func() { w.flushes.Serve(ctx) })
	for range max(sealers, 1) {
		w.group.Go(func() { w.seals.Serve(ctx) })
	}
	for _, s := range w.memory.shards {
		w.group.Go(func() { s.queue.Serve(ctx) })
	}
	return w
}

// ManualWorkers returns Workers without goroutines, for simulations that must be reproducible. Call Run to do
// the pending work.
func ManualWorkers() *Workers { return newWorkers(1) }

func newWorkers(shards int) *Workers {
	w := &Workers{
		flushes: work.NewQueue(wal.FlushInterval, isTemporary),
		seals:   work.NewQueue(0, isTemporary),
		wakes:   frontier.NewWakeQueue(runtime.Gosched),
	}
	w.advances.room = &w.room
	for range shards {
		w.memory.addShard()
	}
	return w
}

// isManual reports whether the workers have no goroutines. w may be nil.
func (w *Workers) isManual() bool { return w != nil && w.stop == nil }

// Run does the pending work of manual workers in a fixed order.
func (w *Workers) Run() {
	w.flushes.RunDue()
	w.seals.RunDue()
	for _, s := range w.memory.shards {
		s.queue.RunDue()
	}
	w.advances.shrinkQuiet()
}

// Close stops the goroutines and waits for them. Close the logs afterwards: their Close
// does the remaining work.
func (w *Workers) Close() {
	if !w.isManual() {
		w.stop()
		w.group.Wait()
	}
}

// jobs is the background work of one log. Without Workers, all are nil and never run.
type jobs struct {
	flush     *work.Job // makes appends durable that have neither a waiting caller nor a journal
	writeBack *work.Job // writes the complete pieces of the write buffer to the segments
	seal      *work.Job // seals rolled segments, and prepares the next one
}

// jobsOf defines the jobs of a log. w may be nil.
func (w *Workers) jobsOf(l *Log) jobs {
	if w == nil {
		return jobs{}
	}
	return jobs{
		flush: w.flushes.NewJob(func() error {
			w.flushCount.Add(1)
			return l.flush()
		}),
		writeBack: w.memory.shardOf(l).queue.NewJob(func() error {
			err := l.writeBack(false)
			l.extendAhead()
			l.o.Files.SyncAndClose(nil)
			return err
		}),
		seal: w.seals.NewJob(l.maintain),
	}
}

// Tick sets the coarse time for the logs. Call it about once per second. Without it, logs
// read their own clock.
//
// Deprecated: only a store needs this.
func (w *Workers) Tick(now time.Time) { w.clock.Store(now.UnixMilli()) }

// coarse returns the time in ms with a precision of about a second. Reading the clock
// would cost as much as the rest of a small append.
func (l *Log) coarse() int64 {
	if l.o.Workers != nil {
		if now := l.o.Workers.clock.Load(); now != 0 {
			return now
		}
	}
	return l.o.Now().UnixMilli()
}
