package txnsim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// Violation is a broken guarantee.
type Violation struct {
	Seed  uint64
	What  string
	Trace []string
}

func (v *Violation) Error() string { return fmt.Sprintf("seed %d: %s", v.Seed, v.What) }

// Counts reports how much was tested.
type Counts struct {
	Histories, Lives, Kills, PowerLosses, InRecovery   int64
	Transactions, Committed, Aborted, Late, DuringSync int64
	Trimmed                                            int64 // internal partitions whose oldest records were trimmed
	Steps, WithoutLog                                  int64 // of the clock; openings without the transaction log
}

func (c *Counts) add(d Counts) {
	c.Histories += d.Histories
	c.Lives += d.Lives
	c.Kills += d.Kills
	c.PowerLosses += d.PowerLosses
	c.InRecovery += d.InRecovery
	c.Transactions += d.Transactions
	c.Committed += d.Committed
	c.Aborted += d.Aborted
	c.Late += d.Late
	c.DuringSync += d.DuringSync
	c.Trimmed += d.Trimmed
	c.Steps += d.Steps
	c.WithoutLog += d.WithoutLog
}

// history is the state of one history.
type history struct {
	seed  uint64
	keep  bool
	rng   *rand.Rand
	trace []string
	count Counts

	options    oncelog.Options
	power      bool // the power may fail
	partitions []oncelog.TopicPartition
	levels     map[string]oncelog.Durability // of topics
	ctx        context.Context               // context of the process; ends when it dies
	disk       *disk
	store      *oncelog.Store
	now        int64     // ms
	clients    []*client // the first one only warms up
	acting     *client
	warm       bool // everything that is created on first use exists
	serial     int
	late       []request
}

// Run runs the history of a seed. The error is a *Violation, also for a panic of the engine.
// With keep, the violation has a trace of what happened.
func Run(seed uint64, keep bool) (_ Counts, err error) {
	h := &history{seed: seed, keep: keep, rng: rand.New(rand.NewPCG(seed, 7)), now: 1_700_000_000_000}
	stuck := time.AfterFunc(stuckTime, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("txnsim: seed %d is stuck", seed))
	})
	defer stuck.Stop()
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Violation:
			err = r
		default:
			err = &Violation{Seed: seed, What: fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), Trace: h.trace}
		}
	}()
	h.count.Histories = 1
	h.setUp()
	lives := 1 + h.rng.IntN(4)
	for range lives {
		h.life(false)
	}
	h.life(true)
	return h.count, nil
}

// stuckTime limits a history, which normally takes milliseconds.
const stuckTime = 5 * time.Minute

// Replay runs a seed again and keeps its trace.
func Replay(seed uint64) *Violation {
	_, err := Run(seed, true)
	v, _ := errors.AsType[*Violation](err)
	return v
}

func (h *history) tracef(format string, args ...any) {
	if h.keep {
		h.trace = append(h.trace, fmt.Sprintf(format, args...))
	}
}

func (h *history) fail(format string, args ...any) {
	if h.disk.dead {
		panic(processDied{}) // what was read is meaningless then
	}
	what := fmt.Sprintf(format, args...)
	h.tracef("%s", what)
	panic(&Violation{Seed: h.seed, What: what, Trace: h.trace})
}

func (h *history) chance(p float64) bool { return h.rng.Float64() < p }

// timeout is the transaction timeout.
const timeout = time.Minute

// expiration is how long ids and producers are remembered.
const expiration = time.Hour

// setUp draws the options, topics and clients of the history.
func (h *history) setUp() {
	h.levels = map[string]oncelog.Durability{"a": oncelog.DurabilityFsync, "b": oncelog.DurabilityFsync}
	h.options = oncelog.Options{
		Manual: true, Direct: h.chance(0.3),
		SegmentBytes: 64 << 10, Now: func() time.Time { return time.UnixMilli(h.now) },
		OffsetsRetention: 1 << 62, ProducerExpiration: expiration,
		Transactions: oncelog.TransactionOptions{Expiration: expiration, Events: func(e txn.Event) {
			h.tracef("  event: %v, %s %v %v", e.Kind, e.TransactionalID, e.Partition, e.Err)
		}},
	}
	if !h.options.Direct {
		h.options.MemoryBytes, h.options.JournalBytes, h.options.TailBytes = 2<<20, 1<<20, 1<<20
	}
	h.power = true
	switch h.rng.IntN(4) {
	case 0:
		h.levels["b"] = oncelog.DurabilityOS
	case 1:
		h.levels = map[string]oncelog.Durability{"a": oncelog.DurabilityOS, "b": oncelog.DurabilityOS}
		h.options.Durability, h.power = oncelog.DurabilityOS, false
	}
	for _, name := range []string{"a", "b"} {
		for i := range 1 + int32(h.rng.IntN(2)) {
			h.partitions = append(h.partitions, oncelog.TopicPartition{Topic: name, Index: i})
		}
	}
	if h.chance(0.7) {
		h.options.Transactions.StateRecords = 1 + h.rng.IntN(20)
	}
	h.clients = []*client{{id: "warm", tv2: true}}
	for i := range 1 + h.rng.IntN(3) {
		h.clients = append(h.clients, &client{id: fmt.Sprint("x", i), tv2: h.chance(0.6)})
	}
	h.newDisk(vfs.NewMem())
	h.tracef("levels %v, direct %v, partitions %v, power %v", h.levels, h.options.Direct, h.partitions, h.power)
}

func (h *history) newDisk(mem *vfs.Mem) {
	h.disk = newDisk(mem, h.rng, h.options.Now)
	h.ctx, h.disk.died = context.WithCancel(context.Background())
}

// life runs one life of the store. The last one ends cleanly, with no transaction left.
func (h *history) life(last bool) {
	h.count.Lives++
	if crashes := !last && h.chance(0.8); crashes {
		h.disk.crashSoon([...]int{100, 400, 1200}[h.rng.IntN(3)])
	}
	if !h.open() {
		h.count.InRecovery++
		h.crash()
		return
	}
	h.warmUp()
	h.disk.duringSync = h.actDuringSync
	for range 10 + h.rng.IntN(50) {
		if h.disk.dead {
			break
		}
		h.act()
	}
	h.disk.duringSync = nil
	if last {
		h.endAll()
	}
	h.disk.crashAt = never
	if h.disk.dead || !last && h.chance(0.3) {
		h.crash()
		return
	}
	h.stop()
}

// open opens the store, creates missing topics, and checks everything. It returns false if the
// process died.
func (h *history) open() bool {
	h.tracef("open")
	o := h.options
	o.FS = h.disk.fs
	var err error
	h.store, err = oncelog.Open("data", o)
	if h.disk.dead {
		h.abandon()
		return false
	}
	if err != nil {
		h.fail("open: %v", err)
	}
	there := map[string]bool{}
	for _, info := range h.store.Topics() {
		there[info.Name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(h.levels)) { // in the same order for a seed
		if there[name] {
			continue
		}
		n := 0
		for _, tp := range h.partitions {
			if tp.Topic == name {
				n++
			}
		}
		if err := h.store.CreateTopic(h.ctx, name, oncelog.TopicConfig{Partitions: n, Durability: h.levels[name]}); err != nil && !h.disk.dead {
			h.fail("create %s: %v", name, err)
		}
	}
	if h.disk.dead {
		return false
	}
	h.check()
	return !h.disk.dead
}

// warmUp causes everything to be created that is created on first use. A client that acts
// during a sync could not wait for that.
func (h *history) warmUp() {
	c := h.clients[0]
	c.restart()
	h.warm = false
	h.tracef("warm up")
	h.initialise(c)
	if h.disk.dead || !c.ready {
		return
	}
	h.begin(c)
	for _, tp := range h.partitions {
		if !h.disk.dead && c.current != nil {
			h.sendTo(c, tp, false)
		}
	}
	if !h.disk.dead && c.current != nil {
		h.offsets(c)
	}
	if !h.disk.dead && c.current != nil {
		h.end(c, true)
		h.warm = c.ready
	}
}

// abandon drops a store whose process died.
func (h *history) abandon() {
	if h.store != nil {
		_ = h.store.Close(context.Background()) // its file system returns only errors
		h.store = nil
	}
}

// crash ends a life. The next one finds what the end of the process leaves, or a power loss.
func (h *history) crash() {
	power := h.power && h.chance(0.5)
	if h.count.Kills++; power {
		h.count.Kills--
		h.count.PowerLosses++
	}
	if h.chance(0.2) {
		h.stepClock()
	}
	left := h.disk.afterCrash(power)
	h.disk.dead = true
	h.abandon()
	h.tracef("crash, power lost: %v", power)
	h.newDisk(left)
	for _, c := range h.clients {
		// Some clients survive, as those of a broker do, and continue if all they sent is
		// acknowledged as durable.
		if t := c.current; !c.ready || t != nil && t.notDurable || h.chance(0.4) {
			c.restart()
		}
		c.maybeFenced = true
		for _, t := range c.transactions {
			t.mayLoseRecords = t.mayLoseRecords || power && h.atOS(t)
		}
	}
}

// atOS reports whether a transaction is only in topics at level os. A power loss may then lose
// any part of it.
func (h *history) atOS(t *transaction) bool {
	for _, s := range t.sent {
		if h.levels[s.tp.Topic] != oncelog.DurabilityOS {
			return false
		}
	}
	return !t.offset
}

// stop closes the store cleanly. Its state must be the same afterwards, also without indexes
// and snapshots.
func (h *history) stop() {
	h.check()
	before := h.dumpState()
	if err := h.store.Close(context.Background()); err != nil {
		h.fail("close: %v", err)
	}
	h.store = nil
	for _, without := range []bool{false, true} {
		h.checkReopened(without, before)
	}
	h.tracef("stopped")
	if h.chance(0.2) {
		h.withoutLog()
	}
	if h.chance(0.2) {
		h.stepClock()
	}
}
