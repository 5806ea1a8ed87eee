package queuesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Counts reports how much was tested.
type Counts struct {
	Histories, Lives, Kills, PowerLosses, InRecovery int64
	Deliveries, Redeliveries, Acknowledged, Refused  int64
	Committed, Aborted, Prepared, InDoubt            int64 // transactions; the last ones were being committed at a crash
	Trimmed, DeadLetters                             int64
	Delayed, GivenBack, CrashesCounted               int64 // deliveries
	Jobs, Postponed                                  int64 // attempts of a pool
	JobKills, JobsStopped                            int64 // by jobs that end the process; such jobs that were given up
}

func (c *Counts) add(d Counts) {
	c.Histories += d.Histories
	c.Lives += d.Lives
	c.Kills += d.Kills
	c.PowerLosses += d.PowerLosses
	c.InRecovery += d.InRecovery
	c.Deliveries += d.Deliveries
	c.Redeliveries += d.Redeliveries
	c.Acknowledged += d.Acknowledged
	c.Refused += d.Refused
	c.Committed += d.Committed
	c.Aborted += d.Aborted
	c.Prepared += d.Prepared
	c.InDoubt += d.InDoubt
	c.Trimmed += d.Trimmed
	c.DeadLetters += d.DeadLetters
	c.Delayed += d.Delayed
	c.GivenBack += d.GivenBack
	c.CrashesCounted += d.CrashesCounted
	c.Jobs += d.Jobs
	c.Postponed += d.Postponed
	c.JobKills += d.JobKills
	c.JobsStopped += d.JobsStopped
}

// Topics of a history.
const (
	input       = "in"
	output      = "out"
	deadLetters = "dead"
)

// Time passes in multiples of timeStep, which divides neither timeout. So no call is made exactly at a deadline.
const (
	timeStep           = 7
	lockTimeout        = 1000 // ms
	transactionTimeout = 3000
	suspectPatience    = 10_000
	// sharedLastDeliveries is how many last deliveries may crash next to other records before a crash counts anyway.
	sharedLastDeliveries = 3
)

// history is the state of one history.
type history struct {
	seed  uint64
	keep  bool
	rng   *rand.Rand
	trace []string
	count Counts

	options      oncelog.Options
	queueOptions oncelog.QueueOptions
	topics       map[string]oncelog.TopicConfig
	allOS        bool // the store and all its topics have os durability

	ctx       context.Context // of the process; ends when it dies
	disk      *rig.Disk
	store     *oncelog.Store
	queues    []*oncelog.Queue
	feeder    *oncelog.Producer   // transactional; nil: there is none yet
	producers []*oncelog.Producer // of the workers, in this life
	now       int64               // ms
	killed    bool                // a job has ended the process
	stopping  bool                // a queue or the store is being closed
	opened    int64               // when this life began
	mortal    bool                // this life may end in a crash

	records      []*record
	transactions []*transaction
	workers      []*worker
	poisons      int  // how many records that end the process may still be fed
	lossy        bool // a power loss may have taken what was answered
}

// Run runs the history of a seed. With keep, a violation has a trace of what happened.
func Run(seed uint64, keep bool) (Counts, *rig.Violation) {
	h := &history{seed: seed, keep: keep, rng: rand.New(rand.NewPCG(seed, 11)), now: 1_700_000_000_000}
	h.count.Histories = 1
	v := rig.Guard(seed, &h.trace, func() {
		h.setUp()
		for range 1 + h.rng.IntN(4) {
			h.life(false)
		}
		for !h.life(true) { // a job has ended it
		}
	})
	return h.count, v
}

func (h *history) tracef(format string, args ...any) {
	if h.keep {
		h.trace = append(h.trace, fmt.Sprintf(format, args...))
	}
}

// processDied is the panic that ends a life whose disk has failed.
type processDied struct{}

// alive ends the life if the process has died. Every call of the store is followed by it, or by must.
func (h *history) alive() {
	if h.disk.Dead {
		panic(processDied{})
	}
}

// must ends the life if the process has died, and otherwise the history if there is an error.
func (h *history) must(what string, err error) {
	if h.alive(); err != nil {
		h.fail("%s: %v", what, err)
	}
}

func (h *history) fail(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	h.tracef("%s", what)
	panic(&rig.Violation{Seed: h.seed, What: what, Trace: h.trace})
}

func (h *history) chance(p float64) bool { return h.rng.Float64() < p }

// setUp draws the options, topics and workers of the history.
func (h *history) setUp() {
	h.options = oncelog.Options{
		Manual: true, SegmentBytes: 64 << 10, Now: func() time.Time { return time.UnixMilli(h.now) }, Durability: oncelog.DurabilityFsync,
		Compaction: oncelog.CompactionOptions{Disabled: true, MapBytes: 1 << 10},
	}
	if h.options.Direct = h.chance(0.25); !h.options.Direct {
		h.options.MemoryBytes, h.options.JournalBytes, h.options.TailBytes = 2<<20, 1<<20, 1<<20
	}
	if h.chance(0.7) {
		h.options.Transactions.StateRecords = 1 + h.rng.IntN(6)
	}
	in, out := oncelog.TopicConfig{Partitions: 1 + h.rng.IntN(2)}, oncelog.TopicConfig{}
	switch h.rng.IntN(6) {
	case 0:
		h.options.Durability, h.allOS = oncelog.DurabilityOS, true
	case 1:
		h.options.Durability, out.Durability = oncelog.DurabilityOS, oncelog.DurabilityFsync
	case 2:
		in.Durability = oncelog.DurabilityOS
	}
	h.topics = map[string]oncelog.TopicConfig{input: in, output: out, deadLetters: {}}
	h.queueOptions = oncelog.QueueOptions{Group: "g", Topic: input, LockTimeout: lockTimeout * time.Millisecond, DeliveryLimit: 1000}
	if !h.chance(0.6) {
		h.queueOptions.Isolation = oncelog.ReadUncommitted
	}
	if h.chance(0.3) {
		h.queueOptions.DeliveryLimit, h.poisons = 1+h.rng.IntN(4), h.rng.IntN(3)
	}
	if h.chance(0.4) {
		h.queueOptions.DeadLetterTopic = deadLetters
	}
	for i := range 2 + h.rng.IntN(2) {
		h.workers = append(h.workers, &worker{id: fmt.Sprint("w", i), twoPhase: h.chance(0.35)})
	}
	mem := vfs.NewMem()
	mem.SetTuning(rig.Tuning(h.seed))
	h.newDisk(mem)
	h.tracef("level %v, direct %v, input %v, output %v, queue %+v", h.options.Durability, h.options.Direct, in.Durability, out.Durability, h.queueOptions)
}

func (h *history) newDisk(mem *vfs.Mem) {
	ctx, cancel := context.WithCancel(context.Background())
	h.ctx, h.disk = ctx, rig.NewDisk(mem, h.rng, h.options.Now)
	h.disk.Died = func(faultfs.Op) { cancel() }
}

// crashSoon makes the process die within n operations, or at the first sync after that.
func (h *history) crashSoon(n int) {
	tear := h.chance(0.3)
	if h.disk.CrashIn(h.rng.IntN(n), tear); !tear && h.chance(0.4) {
		h.disk.Syncs = 1
	}
}

// die ends the process between two operations.
func (h *history) die() {
	h.disk.Die(faultfs.Op{})
	h.alive()
}

// mayFail sometimes makes the process die within the next few operations.
func (h *history) mayFail() {
	if h.mortal && h.chance(0.04) {
		h.crashSoon(8)
	}
}

// life runs one life of the store. The last one ends cleanly, with an empty queue, unless a job ends it.
func (h *history) life(last bool) (clean bool) {
	defer h.dropProducers()
	defer func() {
		if r := recover(); r == (processDied{}) {
			h.crash()
		} else if r != nil {
			panic(r)
		}
	}()
	h.count.Lives++
	if h.mortal = !last; h.mortal && h.chance(0.4) {
		h.crashSoon([...]int{100, 400, 1200}[h.rng.IntN(3)])
	}
	h.open()
	for range 20 + h.rng.IntN(80) {
		h.act()
	}
	if last {
		h.drain()
	}
	if !last && h.chance(0.6) {
		h.die()
	}
	h.stop()
	return true
}

// dropProducers stops the timers of the producers, which would keep their closed store in memory.
func (h *history) dropProducers() {
	for _, p := range h.producers {
		_ = p.Close(wait.Spent()) // it cannot end its transaction any more
	}
	h.producers = nil
}

// open opens the store, creates missing topics, and checks what has survived.
func (h *history) open() {
	h.tracef("open")
	h.opened = h.now
	o := h.options
	o.FS = rig.WrappingOf(h.seed).Wrap(h.disk.FS)
	var err error
	if h.store, err = oncelog.Open("data", o); h.disk.Dead {
		h.count.InRecovery++
	}
	h.must("open", err)
	for _, name := range []string{output, input, deadLetters} {
		if err := h.store.CreateTopic(h.ctx, name, h.topics[name]); !errors.Is(err, oncelog.ErrTopicExists) {
			h.must("create a topic", err)
		}
	}
	h.newFeeder() // it ends the transaction that a crash has left in the input
	h.checkInput()
	h.checkOutput()
	h.checkKafkaSkipsNothing()
	if h.chance(0.3) { // the queue's options are not known yet
		h.work()
	}
	for range 1 + h.rng.IntN(2) {
		h.queues = append(h.queues, h.newQueue())
	}
}

// crash ends a life. The next one finds what the end of the process leaves, or a power loss.
func (h *history) crash() {
	power := h.chance(0.6) && !h.killed
	if power {
		h.count.PowerLosses++
	} else {
		h.count.Kills++
	}
	left := h.disk.AfterCrash(power, false)
	if h.store != nil {
		_ = h.store.Close(context.Background()) // its file system returns only errors
		h.store = nil
	}
	h.tracef("crash, power lost: %v", power)
	h.newDisk(left)
	h.checkImage()
	h.lossy = h.lossy || power && h.allOS
	h.restarted(true, power && h.allOS)
	h.stopping, h.killed = false, false
}

// stop closes the store cleanly, and checks what Kafka would find in it.
func (h *history) stop() {
	if h.chance(0.5) {
		for _, q := range h.queues {
			h.closeQueue(q)
		}
	}
	h.stopping = true
	h.must("close", h.store.Close(h.ctx))
	h.stopping = false
	h.tracef("stopped")
	h.checkImage()
	h.restarted(false, false)
	o := oncelog.Options{FS: h.disk.FS, ReadOnly: true, Now: h.options.Now}
	var err error
	h.store, err = oncelog.Open("data", o)
	h.must("open read-only", err)
	h.checkKafkaSkipsNothing()
	h.checkKafkaRepeatsNothing()
	h.must("close read-only", h.store.Close(h.ctx))
	h.store = nil
	h.disk.CrashAt = rig.Never
}

// checkImage checks the files that a life has left; see rig.CheckImage.
func (h *history) checkImage() {
	if err := rig.CheckImage(h.disk.Mem, "data", h.options.Now(), h.seed<<8+uint64(h.count.Lives), true); err != nil {
		h.fail("%v", err)
	}
}
