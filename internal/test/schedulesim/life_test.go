package schedulesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var (
	pending   = oncelog.TopicPartition{Topic: "later.pending"}
	writerIDs = []string{"a", "b"}
)

// life is the time from one Open to the end of its process.
type life struct {
	*history
	store      *oncelog.Store
	table      *log.Log        // of the pending timers; set before strike
	ctx        context.Context // ends with the life
	goroutines sync.WaitGroup  // end with ctx

	strike         atomic.Pointer[func()] // damages the disk; nil before the work
	operationsLeft atomic.Int64           // until the strike
	aimsAtTable    bool                   // The strike waits until the table has an ongoing transaction.
	isDamaged      atomic.Bool            // Any call may fail.
	failsSync      atomic.Bool            // The next sync fails.
	isDead         atomic.Bool            // All file operations fail.
	isReplaced     atomic.Bool            // The next life has the files, so the answers of this store no longer count.
}

// live opens the store, calls work, and leaves the files of the next life in h.mem.
func (h *history) live(work func(*life)) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	l := &life{history: h, ctx: ctx, aimsAtTable: h.rng.IntN(2) == 0}
	survivesPower := h.options.Durability != oncelog.DurabilityOS
	failure := faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true, Rand: rand.New(rand.NewPCG(h.rng.Uint64(), 0)),
		Match: func(faultfs.Op) bool { return l.failsSync.Swap(false) },
	}
	if survivesPower {
		failure.Effect = faultfs.Lose
	}
	o := h.options
	o.Now = l.readClock
	o.FS = rig.WrappingOf(h.seed).Wrap(faultfs.New(h.mem, faultfs.Plan{Hook: l.beforeOperation, Faults: []faultfs.Fault{failure}}))
	var err error
	l.store, err = oncelog.Open("data", o)
	h.must(err)
	defer func() {
		l.halt()
		cancel()
		l.goroutines.Wait()
		_ = l.store.Close(context.Background()) // It only waits for the first Close.
	}()
	l.createTopics()
	work(l)
	l.halt()
	power := survivesPower && h.rng.IntN(3) > 0
	h.note(map[bool]string{false: "kills", true: "power losses"}[power])
	h.mem = rig.NewDisk(h.mem, h.rng, time.Now).AfterCrash(power, true)
	if h.isTableOngoing() {
		h.note(torn)
	}
	h.must(nil)
}

// halt ends the process, and waits until no goroutine writes to a mapping. Close cannot write to the dead disk.
func (l *life) halt() {
	l.isDamaged.Store(true)
	l.isDead.Store(true)
	_ = l.store.Close(wait.Spent())
	synctest.Wait()
	l.isReplaced.Store(true)
}

// createTopics gives the table small segments, and tombstones that go at once.
func (l *life) createTopics() {
	for name, c := range map[string]oncelog.TopicConfig{
		"later": {}, "orders": {}, "due": {Partitions: destinationWidth}, "later.failed": {},
		pending.Topic: {Cleanup: oncelog.CleanupCompact, TombstoneAge: time.Millisecond, SegmentBytes: 16 << 10},
	} {
		if err := l.store.CreateTopic(l.ctx, name, c); !errors.Is(err, oncelog.ErrTopicExists) {
			l.must(err)
		}
	}
}

// isTableOngoing looks at the files of the next life. It only reads them, because a writer's Open aborts that transaction.
func (h *history) isTableOngoing() bool {
	store, err := oncelog.Open("data", oncelog.Options{FS: h.mem, ReadOnly: true, Logger: h.options.Logger})
	h.must(err)
	defer store.Close(context.Background())
	_, isHeld, _ := store.Undecided(pending)
	return isHeld
}

// beforeOperation is the hook of the file system. The simulated clock stands still while a goroutine waits for a mutex, so a
// slow sync yields the processor instead of sleeping.
func (l *life) beforeOperation(op faultfs.Op) error {
	if op.Kind == faultfs.Sync {
		yield(20)
	}
	if op.Kind != faultfs.Stat {
		l.operationsLeft.Add(-1)
		l.strikeIfDue()
	}
	if l.isDead.Load() {
		return rig.ErrCrashed
	}
	return nil
}

// readClock is the store's clock. The timers read it between the records of a transaction, where they have no file operation.
// It lets the writers flush the first part of that transaction, and may end the life there.
func (l *life) readClock() time.Time {
	if l.aimsAtTable && l.operationsLeft.Load() < 0 {
		yield(10)
		l.strikeIfDue()
	}
	return l.now()
}

// yield lets other goroutines run fewer than n times.
func yield(n int) {
	for range rand.IntN(n) {
		runtime.Gosched()
	}
}

func (l *life) strikeIfDue() {
	strike := l.strike.Load()
	if strike == nil || l.operationsLeft.Load() >= 0 {
		return
	}
	f := l.table.Frontiers()
	if isAim := !l.aimsAtTable || f.LastStable < f.HighWatermark; isAim && !l.isDamaged.Swap(true) {
		(*strike)()
		l.goroutines.Go(l.dieSoon)
	}
}

// dieSoon lets the store go on for a moment with its damaged disk, and then ends it. It cannot sleep, because the clock
// stands still if a goroutine waits for the mutex of a commit that waits for a retry.
func (l *life) dieSoon() {
	yield(500)
	l.isDead.Store(true)
	_ = l.store.Close(wait.Spent())
}

// explain fails the history with an error, unless the disk is damaged. It reports whether there is none.
func (l *life) explain(what string, err error) bool {
	if err != nil && !l.isDamaged.Load() {
		l.failf("%s: %v", what, err)
	}
	return err == nil
}

// work runs the load, with an accident every few milliseconds, until the disk is damaged.
func (l *life) work() {
	strike := func() { l.isDead.Store(true) }
	if l.rng.IntN(4) == 0 {
		l.note("failed syncs")
		strike = func() { l.failsSync.Store(true) }
	}
	var err error
	l.table, err = owner.Inside(l.store).Log(pending)
	l.must(err)
	l.operationsLeft.Store(l.rng.Int64N(4000))
	l.strike.Store(&strike)
	for _, id := range writerIDs {
		l.goroutines.Go(func() { l.write(id) })
	}
	l.goroutines.Go(l.consume)
	l.goroutines.Go(l.compact)
	stop := l.startTimers()
	for turn := 0; turn < 30 && !l.isDamaged.Load(); turn++ {
		time.Sleep(time.Duration(l.rng.IntN(30)) * time.Millisecond)
		switch n := l.rng.IntN(20); {
		case l.isDamaged.Load():
		case n < 3 && l.timers.PendingMax > 0: // The ledger cannot judge a dead letter if the clock goes back.
			stop()
			l.gatherBacklog()
			stop = l.startTimers()
		case n < 2:
			l.note("steps of the clock")
			l.stepClock(time.Duration(l.rng.IntN(100)-40) * time.Millisecond)
		case n == 2:
			l.note("hours in which the clock was set back")
			l.stepClock(-time.Hour)
			time.Sleep(20 * time.Millisecond)
			l.stepClock(time.Hour)
		case n == 3:
			l.note("second calls")
			stop = l.startTimers()
		case n == 4:
			l.note("stops that lose the offsets")
			stop()
			l.explain("delete the offsets", ignore(l.store.Groups().Delete(l.ctx, "oncelog.timers.later"), oncelog.ErrUnknownGroup))
			time.Sleep(time.Duration(l.rng.IntN(100)) * time.Millisecond)
			stop = l.startTimers()
		}
	}
}

// gatherBacklog lets the writers go on while the timers are stopped. Sometimes the input keeps their timestamps meanwhile.
func (l *life) gatherBacklog() {
	if l.rng.IntN(3) == 0 {
		l.note("backlogs with the timestamps of their writers")
		l.explain("change the input", l.store.ChangeTopic(l.ctx, "later", func(c *oncelog.TopicConfig) error {
			c.Timestamps = batch.CreateTime
			return nil
		}))
	}
	var before, after int
	l.promise(func() { before = len(l.requests) })
	time.Sleep(time.Duration(50+l.rng.IntN(200)) * time.Millisecond)
	l.promise(func() { after = len(l.requests) })
	if after-before > 4*l.timers.PendingMax { // About a third of the requests are committed timers without an id.
		l.note(overLimit)
	}
}

func ignore(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// startTimers returns once the call has fenced its predecessor.
func (l *life) startTimers() (stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	ended := make(chan struct{})
	l.goroutines.Go(func() {
		defer close(ended)
		l.explain("run the timers", ignore(l.store.RunTimers(ctx, l.timers), txn.ErrProducerFenced))
	})
	synctest.Wait()
	return func() {
		cancel()
		<-ended
	}
}

func (l *life) compact() {
	for wait.Sleep(l.ctx, rand.N(15*time.Millisecond)) == nil {
		if _, err := l.store.Compact(l.ctx, pending, oncelog.CompactOptions{Active: true}); !l.explain("compact", err) {
			return
		}
		l.count("compactions")
	}
}

// promise changes the ledger, unless the process has ended.
func (l *life) promise(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isReplaced.Load() {
		change()
	}
}

// newRequests adds some requests to the ledger. Their times are multiples of 5 ms, so that many are equal.
func (l *life) newRequests() (some []*request) {
	now := l.now().UnixMilli()
	l.promise(func() {
		for range 1 + rand.IntN(8) {
			r := &request{number: len(l.requests), madeAt: now, at: (now - 10 + rand.Int64N(90)) / 5 * 5}
			kind := rand.IntN(10)
			if kind >= 4 {
				r.id = fmt.Sprint(rand.IntN(25))
			}
			if kind >= 8 {
				r.at = 0
			}
			l.requests = append(l.requests, r)
			some = append(some, r)
		}
	})
	return some
}

func (r *request) message() oncelog.Message {
	m := oncelog.CancelTimer(r.id)
	if r.at != 0 {
		m = oncelog.Message{Key: fmt.Append(nil, r.number%5)}.At(time.UnixMilli(r.at), r.id)
	}
	m.Value = fmt.Append(nil, r.number)
	// A transaction of the timers then has several batches in their table, and a crash can fall between them.
	m.Headers = append(m.Headers, batch.RecordHeader{Key: "padding", Value: make([]byte, r.number%3*1200)})
	return m
}

var errAbort = errors.New("the writer aborts")

// write commits requests, each together with an order.
func (l *life) write(id string) {
	producer, err := l.store.NewProducer(l.ctx, oncelog.ProducerOptions{TransactionalID: id})
	for l.explain("write", ignore(err, errAbort)) && wait.Sleep(l.ctx, rand.N(10*time.Millisecond)) == nil {
		some := l.newRequests()
		err = producer.Transact(l.ctx, func(ctx context.Context, tx *oncelog.Txn) error { return l.fill(ctx, producer, tx, some) })
		l.promise(func() {
			for _, r := range some {
				r.isAcknowledged = err == nil
			}
		})
	}
}

func (l *life) fill(ctx context.Context, producer *oncelog.Producer, tx *oncelog.Txn, some []*request) error {
	for _, r := range some {
		m := r.message()
		m.Timestamp = l.now().Add(time.Duration(int(l.seed%3)-1) * time.Minute) // The writers' clock is behind, right or ahead.
		_, errTimer := tx.Send(ctx, "later", m)
		_, errOrder := tx.Send(ctx, "orders", oncelog.Message{Value: m.Value})
		if err := errors.Join(errTimer, errOrder); err != nil {
			return err
		}
	}
	if err := producer.Flush(ctx); err != nil {
		return err
	}
	l.promise(func() {
		for _, r := range some {
			r.appendedBy = l.highestLocked()
		}
	})
	if rand.IntN(8) == 0 {
		time.Sleep(rand.N(50 * time.Millisecond))
	}
	if rand.IntN(6) == 0 {
		return errAbort
	}
	return nil
}

// consume follows the destination from its start, until the life ends or the store fails.
func (l *life) consume() {
	reader, err := l.store.NewReader(oncelog.ReaderOptions{Topic: "due", Isolation: oncelog.ReadCommitted})
	if !l.explain("consume", err) {
		return
	}
	defer reader.Close()
	var read [destinationWidth]int
	for r, err := range reader.Follow(l.ctx) {
		if !l.explain("consume", err) {
			return
		}
		read[r.Index]++
		var highest int64
		l.promise(func() {
			highest = l.highestLocked()
			if read[r.Index] > len(l.seen[r.Index]) {
				l.seen[r.Index] = append(l.seen[r.Index], string(r.Value))
			}
		})
		if highest != 0 && r.Timestamp > highest {
			l.failf("early: request %s has the timestamp %d, but the clock has only reached %d", r.Value, r.Timestamp, highest)
		}
	}
}
