package pipelinesim

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/totals"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// life is the time from one Open to the end of its process.
type life struct {
	*history
	store      *oncelog.Store
	ctx        context.Context // ends with the life
	cancel     context.CancelFunc
	goroutines sync.WaitGroup // end with ctx
	syncYields int            // the longest duration of a sync

	round      atomic.Pointer[round] // nil between rounds
	failsSync  atomic.Bool           // the next sync fails
	failsTable atomic.Bool           // the next sync of a segment in one of the ledger's tables fails
	damaged    chan struct{}         // closed before the disk fails, after which any call may fail
	isDead     atomic.Bool           // all file operations fail
	isReplaced atomic.Bool           // the next life has its files, so the answers of this store no longer count
}

func (l *life) die() {
	close(l.damaged)
	l.isDead.Store(true)
}

func (l *life) failSync() {
	close(l.damaged)
	l.failsSync.Store(true)
}

func (l *life) isDamaged() bool {
	select {
	case <-l.damaged:
		return true
	default:
		return false
	}
}

// yield lets other goroutines run fewer than n times.
func yield(n int) {
	for range rand.IntN(n) {
		runtime.Gosched()
	}
}

// live opens the store, calls work, and leaves the files of the next life in h.mem.
func (h *history) live(work func(*life)) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	l := &life{history: h, ctx: ctx, cancel: cancel, damaged: make(chan struct{}), syncYields: pick(h, 5, 50, 200)}
	failure := faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true, Rand: rand.New(rand.NewPCG(h.rng.Uint64(), 0)),
		Match: func(op faultfs.Op) bool {
			return l.failsSync.Swap(false) || (isOfTable(op) && l.failsTable.Swap(false))
		},
	}
	if h.survivesPower {
		failure.Effect = faultfs.Lose
	}
	o := h.options
	o.FS = rig.WrappingOf(h.seed).Wrap(faultfs.New(h.mem, faultfs.Plan{Hook: l.beforeOperation, Faults: []faultfs.Fault{failure}}))
	var err error
	l.store, err = oncelog.Open("data", o)
	h.must(err)
	defer func() {
		l.isReplaced.Store(true)
		l.halt()
		l.join()
	}()
	work(l)
	if !l.isDamaged() && h.rng.IntN(4) == 0 {
		h.tracef("close")
		h.must(l.store.Close(ctx))
	}
	l.halt()
	l.isReplaced.Store(true)
	power := h.survivesPower && h.rng.IntN(3) > 0
	ending := "kills"
	if power {
		ending = "power losses"
	}
	h.tracef("the life ends with one of the %s", ending)
	h.count(ending, 1)
	h.mem = rig.NewDisk(h.mem, h.rng, time.Now).AfterCrash(power, true)
	h.must(nil)
}

// begin creates the topics of the workload, feeds it, and starts its consumer.
func (l *life) begin() {
	if l.workload.beside != nil && hasOngoing(l.store) {
		l.count("starts with an ongoing transaction in a table", 1)
	}
	l.must(l.workload.create(l.ctx, l.store, l.topics))
	l.must(l.feed(1, 20))
	l.goroutines.Go(l.consume)
}

// halt ends the process, and waits until no goroutine writes to a mapping. Close cannot write to the dead disk. It only
// ends the commits that wait for a retry, because the clock stands still while an abort waits for their mutex.
func (l *life) halt() {
	l.isDead.Store(true)
	_ = l.store.Close(wait.Spent())
	if hasRealClock(l.seed) {
		l.join()
	} else {
		synctest.Wait()
	}
}

// join ends all goroutines of a process that has halted.
func (l *life) join() {
	l.cancel()
	l.goroutines.Wait()
	_ = l.store.Close(context.Background()) // It only waits for the first Close.
}

// beforeOperation is the hook of the file system.
func (l *life) beforeOperation(op faultfs.Op) error {
	if r := l.round.Load(); r != nil {
		if op.Kind == faultfs.Sync {
			yield(l.syncYields)
			if hasRealClock(l.seed) && rand.IntN(4) == 0 {
				time.Sleep(rand.N(2 * time.Millisecond))
			}
		}
		if op.Kind != faultfs.Read && op.Kind != faultfs.Stat {
			r.step(&r.operationsLeft)
			r.aimAtTable()
		}
	}
	if l.isDead.Load() {
		return rig.ErrCrashed
	}
	return nil
}

// promise changes the model, unless the process has ended.
func (l *life) promise(change func(*model)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isReplaced.Load() {
		change(&l.model)
	}
}

// feed appends some transactions of input, and aborts a quarter of them.
func (l *life) feed(transactions, recordsMax int) error {
	feeder, err := totals.NewFeeder(l.ctx, l.store)
	if err != nil {
		return err
	}
	defer feeder.Close(l.ctx) // After an error, the next feeder ends the transaction.
	for range transactions {
		n, commit := 1+rand.IntN(recordsMax), rand.IntN(4) > 0
		if err := l.workload.feed(l.ctx, feeder, n, commit); err != nil {
			return err
		}
		if commit {
			l.promise(func(m *model) { m.fed += n })
		}
		time.Sleep(time.Duration(rand.IntN(2)) * time.Millisecond)
	}
	return nil
}

// consume follows the output from its start, until the life ends or the store fails.
func (l *life) consume() {
	o := oncelog.ReaderOptions{Isolation: oncelog.ReadCommitted}
	partitionOf := map[string]int32{}
	for partition := range int32(totals.PartitionsMax) {
		partitionOf[totals.OutputTopic(partition)] = partition
		o.Partitions = append(o.Partitions, oncelog.TopicPartition{Topic: totals.OutputTopic(partition)})
	}
	reader, err := l.store.NewReader(o)
	if err != nil {
		return
	}
	defer reader.Close()
	var read [totals.PartitionsMax]int
	for r, err := range reader.Follow(l.ctx) {
		if err != nil {
			return
		}
		partition := partitionOf[r.Topic]
		read[partition]++
		l.promise(func(m *model) {
			if read[partition] > len(m.seen[partition]) {
				m.seen[partition] = append(m.seen[partition], string(r.Value))
				l.counts["lines seen"]++
			}
		})
	}
}
