package log

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/latency"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/freeing"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
	"github.com/oncelog/oncelog/log/internal/throttle"
)

// Workers has background goroutines that several logs can share through Options.Workers. They flush the appends
// for which no caller waits, write buffered data to the segments, seal finished segments, prepare the next
// ones, and free the disk space of removed ones.
type Workers struct {
	//lint:ignore U1000 owner.Inside uses it.
	workersAccess

	flushes *work.Queue
	seals   *work.Queue
	memory  memoryWork // has the queues for write-back
	freer   *freeing.Freer

	stop  func() // ends every goroutine, and frees the removed segments; nil for manual workers
	group sync.WaitGroup

	wakes    *frontier.WakeQueue
	room     loghost.Room
	advances advanceSet
	cuts     sync.RWMutex       // see loader.applyCut
	throttle *throttle.Throttle // see workersInside.Throttle; may be nil
	removed  func()             // see workersInside.OnRemoval; may be nil

	syncTimes latency.Average // of segments

	clock      atomic.Int64                  // ms, of the last Tick; 0: there was none
	ticked     atomic.Pointer[clock.Instant] // the machine's time at the last Tick, or nil
	flushCount atomic.Int64                  // of files of logs, for appends that no journal has

	journal atomic.Pointer[wal.Journal] // nil until a log has joined it
}

// NewWorkers starts the background goroutines. n is the number of goroutines that seal and prepare segments. The
// caller must call Close.
func NewWorkers(n int) *Workers { return startWorkers(n, writeShards()) }

func startWorkers(sealers, shards int) *Workers {
	w := newWorkers(shards)
	ctx, cancel := context.WithCancel(context.Background())
	w.stop = func() {
		cancel()
		w.freer.Close()
	}
	w.group.Go(func() { w.freer.Serve(ctx, w.countFlushes) })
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
		freer:   freeing.New(),
		wakes:   frontier.NewWakeQueue(runtime.Gosched),
	}
	w.advances.room = &w.room
	w.advances.freer = w.freer
	for range shards {
		w.memory.addShard()
	}
	return w
}

// Run does the pending work of manual workers in a fixed order.
func (w *Workers) Run() {
	w.flushes.RunDue()
	w.seals.RunDue()
	for _, s := range w.memory.shards {
		s.queue.RunDue()
	}
	w.advances.shrinkQuiet()
}

// Tick sets the coarse time for the logs. Call it about once per second. Without it, logs
// read their own clock.
func (in workersInside) Tick(now time.Time) {
	in.Of.clock.Store(now.UnixMilli())
	in.Of.ticked.Store(new(clock.InstantOf(time.Now())))
}

// Close stops the goroutines and waits for them. Close the logs afterwards: their Close
// does the remaining work.
func (w *Workers) Close() {
	if !w.isManual() {
		w.stop()
		w.group.Wait()
	}
}

// isManual reports whether the workers have no goroutines. w may be nil.
func (w *Workers) isManual() bool { return w != nil && w.stop == nil }

// countFlushes returns a number that changes whenever appends are flushed. w may be nil.
func (w *Workers) countFlushes() int64 {
	if w == nil {
		return 0
	}
	count := w.flushCount.Load()
	if j := w.journal.Load(); j != nil {
		count += j.Stats().Runs
	}
	return count
}

// Pace returns the pace for background work that begins now beside the logs of w, which may be nil.
func (in workersInside) Pace() work.Pace { return work.NewPace(in.Of.countFlushes) }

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
			l.o.host.Files.SyncAndClose(nil)
			return err
		}),
		seal: w.seals.NewJob(l.maintain),
	}
}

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

// steady is coarse for the steady time of package clock. The producer table and the refusals get no other time, so that
// a wrong wall clock cannot make the log forget a producer.
func (l *Log) steady() int64 {
	if l.o.Workers != nil {
		if t := l.o.Workers.ticked.Load(); t != nil {
			return l.o.host.Clock.SteadyAt(*t)
		}
	}
	return l.o.host.Clock.Steady()
}

// memoryWork is the part of Workers for write buffers. It writes them to the segments in large pieces while
// appends continue. When no memory is left, it releases that of idle logs.
type memoryWork struct {
	shards       []*writeShard
	holders      atomic.Int64                // logs that have memory
	untilReclaim atomic.Int64                // calls of noteUnbuffered before the next one asks for memory
	freed        atomic.Pointer[wait.Signal] // of the journal's write buffer; nil until a log has joined the journal
}

func (m *memoryWork) addShard() {
	queue := work.NewQueue(0, func(err error) bool { return err == errMemoryAwaited || isTemporary(err) })
	s := &writeShard{queue: queue, holders: map[*Log]struct{}{}}
	s.reclaim = s.queue.NewJob(func() error {
		s.releaseBuffers()
		m.freed.Load().NotifyOwed()
		if m.freed.Load().IsAwaited() {
			return errMemoryAwaited
		}
		return nil
	})
	m.shards = append(m.shards, s)
}

// shardOf returns the shard of a log. The partitions of a topic take turns.
func (m *memoryWork) shardOf(l *Log) *writeShard {
	return m.shards[(uint(l.o.host.TopicID[15])+uint(l.o.Partition.Index))%uint(len(m.shards))]
}

// writeShard is the work of one goroutine. A log always belongs to the same shard, so a write that
// blocks holds up only the logs of that one.
type writeShard struct {
	queue   *work.Queue
	reclaim *work.Job // calls releaseBuffers

	mu      sync.Mutex // leaf
	holders map[*Log]struct{}
}

// writeShards returns the number of shards. Writing a byte back takes about as long as appending
// it, so half of the processors can keep up with the other half.
func writeShards() int { return min(max(runtime.GOMAXPROCS(0)/2, 2), 16) }

// releaseBuffers releases as much memory of the shard's logs as possible, in a reproducible order.
func (s *writeShard) releaseBuffers() {
	s.mu.Lock()
	holders := slices.Collect(maps.Keys(s.holders))
	s.mu.Unlock()
	slices.SortFunc(holders, func(a, b *Log) int { return a.o.Partition.Compare(b.o.Partition) })
	for _, l := range holders {
		_ = l.releaseBuffer() // The log reports its own failure, and keeps its memory during a shortage.
		l.o.host.Files.SyncAndClose(nil)
	}
}

// errMemoryAwaited keeps the job that reclaims memory in its queue.
var errMemoryAwaited = errors.New("log: appends still wait for memory")

// errMemoryFull is the error of an append that would wait for memory until the disk has space.
var errMemoryFull = fmt.Errorf("%w: the write buffer is full, and the disk has no space for its contents", ErrNoSpace)

// setHolder records whether a log has memory.
func (w *Workers) setHolder(l *Log, holds bool) {
	s := w.memory.shardOf(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.holders)
	if holds {
		s.holders[l] = struct{}{}
	} else {
		delete(s.holders, l)
	}
	w.memory.holders.Add(int64(len(s.holders) - before))
}

// releaseMemory releases as much memory as possible, on the caller's goroutine.
func (w *Workers) releaseMemory() {
	for _, s := range w.memory.shards {
		s.releaseBuffers()
	}
}

// requestMemory has as much memory as possible released in the background.
func (w *Workers) requestMemory() {
	for _, s := range w.memory.shards {
		s.reclaim.Schedule()
	}
}

// requestMemoryIfAwaited is called when a log may be able to release more than before. w may be nil.
func (w *Workers) requestMemoryIfAwaited() {
	if w != nil && w.memory.freed.Load().IsAwaited() {
		w.requestMemory()
	}
}

// askForMemory is the request of lackMemory.
func (l *Log) askForMemory(ctx context.Context) error {
	j := l.journal()
	if j == nil { // The durability mode has changed, so the append may no longer need memory.
		return nil
	}
	l.metrics.memoryWaits.Add(1)
	j.StartFlush(ctx) // Only what the journal holds can be written back.
	l.o.Workers.requestMemory()
	if l.shortage() != nil {
		return errMemoryFull
	}
	return wait.ErrBlocked
}

// unbufferedPerHolder is how many appends at DurabilityOS may go to their segment, for each log that
// has memory, before all of these must release it. Releasing costs each of them a write, and
// gains nothing while they are busy.
const unbufferedPerHolder = 16

// noteUnbuffered records that an append found no memory, and went to its segment.
func (w *Workers) noteUnbuffered() {
	if m := &w.memory; m.untilReclaim.Add(-1) < 0 {
		m.untilReclaim.Store(unbufferedPerHolder * m.holders.Load())
		w.requestMemory()
	}
}

// The following functions connect the logs to package freeing, and to the pace of background work.

// useFS sets the file system of a log that is being opened. Its segments leave their blocks to the workers when they
// are removed, unless recovery or a full disk may need the space at once.
func (l *Log) useFS(fsys vfs.FS) {
	l.o.FS = fsys
	l.env.FS = fsys
	if w := l.o.Workers; w != nil {
		l.env.FS = w.freer.Defer(fsys, func() bool { return l.life.is(stageOpened) && l.shortage() == nil })
	}
}

// afterMaintenance is called whenever maintainMu was unlocked. Manual workers free the removed segments then.
func (l *Log) afterMaintenance() {
	if w := l.o.Workers; w.isManual() {
		w.freer.FreeNow()
	}
	l.deliver()
}

// freeRemoved frees the blocks of all removed segments at once, and reports whether there were any. w may be nil.
func (w *Workers) freeRemoved() bool { return w != nil && w.freer.FreeAll() }

// FreeRemoved frees the blocks of the removed segments of w at once.
func (in workersInside) FreeRemoved() { in.Of.freeRemoved() }

// DeferFreeing returns a file system for the directories of closed logs, which leaves the blocks of their segments to w.
func (in workersInside) DeferFreeing(fsys vfs.FS) vfs.FS {
	if in.Of.isManual() {
		return fsys
	}
	return in.Of.freer.Defer(fsys, func() bool { return !in.Of.room.IsShort() })
}
