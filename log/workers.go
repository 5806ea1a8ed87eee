package log

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/wal"
)

// Workers has the background goroutines for all logs of a store: a flusher for appends
// without a waiting caller, some that write memory to segments, and a few that seal
// rolled segments and prepare the next ones. A log has no goroutines itself.
type Workers struct {
	group sync.WaitGroup
	stop  chan struct{} // closed by Close; ends every goroutine

	mu     sync.Mutex // leaf
	due    []*Log     // wait for a flush
	spare  []*Log     // the other buffer of due
	tasks  map[*Log]bool
	dueCh  chan struct{} // first log due
	nowCh  chan struct{} // do not wait for the delay
	taskCh chan struct{}

	memory *memoryWork
	wakes  *wakeQueue
	room   Room
	manual bool

	removed func() // see held.OnRemoval; may be nil

	clock   atomic.Int64 // ms, of the last Tick; 0: there was none
	flushes atomic.Int64 // of files of logs, for appends that no journal has
}

// Tick sets the coarse time for the logs. Call it about once per second. Without it, logs
// read their own clock.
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

// NewWorkers starts the goroutines, n of them for sealing and preparing segments. Close
// waits for all.
func NewWorkers(n int) *Workers {
	w := &Workers{
		stop: make(chan struct{}), tasks: map[*Log]bool{}, wakes: newWakeQueue(),
		dueCh: make(chan struct{}, 1), nowCh: make(chan struct{}, 1), taskCh: make(chan struct{}, 1), memory: newMemoryWork(writeShards()),
	}
	w.group.Go(w.flushLoop)
	for i := range w.memory.shards {
		w.group.Go(func() { w.writeLoop(&w.memory.shards[i]) })
	}
	for range max(n, 1) {
		w.group.Go(w.taskLoop)
	}
	return w
}

// ManualWorkers returns Workers without goroutines. Run does the pending work. They are
// for simulations, which must be reproducible.
func ManualWorkers() *Workers {
	return &Workers{
		stop: make(chan struct{}), tasks: map[*Log]bool{}, wakes: newWakeQueue(),
		dueCh: make(chan struct{}, 1), nowCh: make(chan struct{}, 1), taskCh: make(chan struct{}, 1), memory: newMemoryWork(1), manual: true,
	}
}

// Run does the pending work of manual workers in a fixed order.
func (w *Workers) Run() {
	w.mu.Lock()
	due := w.due
	w.due = nil
	tasks := slices.SortedFunc(maps.Keys(w.tasks), func(a, b *Log) int { return a.o.Partition.Compare(b.o.Partition) })
	clear(w.tasks)
	w.mu.Unlock()
	for _, l := range due {
		l.flushQueued.Store(false)
		if isShortage(l.flush()) && l.life.latched() == nil { // otherwise the log has reported its failure
			l.flushIfDue(DurabilityFsync, 0)
		}
	}
	for _, l := range tasks {
		_ = l.maintain()
	}
	w.writeMemory()
}

// Close stops the goroutines and waits for them. Close the logs afterwards: their Close
// does the remaining work.
func (w *Workers) Close() {
	close(w.stop)
	w.group.Wait()
}

// flushDue adds a log to the list that the flusher flushes after the delay.
func (w *Workers) flushDue(l *Log) {
	w.mu.Lock()
	w.due = append(w.due, l)
	w.mu.Unlock()
	signal(w.dueCh)
}

// flushNow ends the delay.
func (w *Workers) flushNow() { signal(w.nowCh) }

// submit schedules the maintenance of a log after a roll.
func (w *Workers) submit(l *Log) {
	w.mu.Lock()
	w.tasks[l] = true
	w.mu.Unlock()
	signal(w.taskCh)
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// retryInterval is the pause before background work that lacked space or a file descriptor is repeated.
// Nothing reports when those are free again.
const retryInterval = 100 * time.Millisecond

// flushLoop ends when stop is closed.
func (w *Workers) flushLoop() {
	timer := time.NewTimer(wal.FlushInterval)
	timer.Stop()
	defer timer.Stop()
	owed := map[*Log]bool{} // logs whose flush lacked space or a file descriptor
	var retry <-chan time.Time
	for {
		if retry == nil && len(owed) > 0 {
			retry = time.After(retryInterval)
		}
		select {
		case <-w.dueCh:
			timer.Reset(wal.FlushInterval)
		case <-retry:
			retry = nil
			w.flushAgain(owed)
			continue
		case <-w.stop:
			return
		}
		select {
		case <-timer.C:
		case <-w.nowCh:
		case <-w.stop:
			return
		}
		w.mu.Lock()
		due := w.due
		w.due, w.spare = w.spare[:0], nil
		w.mu.Unlock()
		for i, l := range due {
			// Remove the log from the list before the flush: a later append that this
			// flush does not include adds it again.
			l.flushQueued.Store(false)
			if isShortage(l.flush()) { // after any other error the log has failed and has reported it
				owed[l] = true
			}
			w.flushes.Add(1)
			due[i] = nil
		}
		w.mu.Lock()
		w.spare = due
		w.mu.Unlock()
	}
}

// flushAgain repeats the flushes of logs, and removes those that need no further attempt. A shortage
// that continues is not reported or counted again.
func (w *Workers) flushAgain(owed map[*Log]bool) {
	for l := range owed {
		switch err := l.flushOnce(); {
		case err == nil:
			w.flushes.Add(1)
		case l.life.latched() != nil:
			_ = l.reportError(err) // reports the failure; waiters get it from the log
		case l.mayReopen(err) || isShortage(err):
			continue
		}
		delete(owed, l)
	}
}

// taskLoop ends when stop is closed.
func (w *Workers) taskLoop() {
	for {
		select {
		case <-w.taskCh:
		case <-w.stop:
			return
		}
		for l := w.takeTask(); l != nil; l = w.takeTask() {
			// The log reports a failure. After a shortage, the next checkpoint seals the segments.
			_ = l.maintain()
		}
	}
}

func (w *Workers) takeTask() *Log {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.tasks {
		delete(w.tasks, l)
		if len(w.tasks) > 0 {
			signal(w.taskCh) // another worker may take the next
		}
		return l
	}
	return nil
}
