package txnsim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// Counts reports how much was tested.
type Counts struct {
	Histories, Lives, Kills, PowerLosses, InRecovery   int64
	Transactions, Committed, Aborted, Late, DuringSync int64
	Trimmed                                            int64 // internal partitions whose oldest records were trimmed
	Steps, WithoutLog                                  int64 // of the clock; openings without the transaction log
	LevelChanges, ReadOnly, Torn                       int64 // of topics and the store; openings; commits of which a part is left
	Removed                                            int64 // records, by the cleaner
	FailedJournals                                     int64 // commits in which a sync of the journal was to fail
	FailedSyncs                                        int64 // of one log during a commit
	TwoPhase                                           TwoPhaseCounts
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
	c.LevelChanges += d.LevelChanges
	c.ReadOnly += d.ReadOnly
	c.Torn += d.Torn
	c.Removed += d.Removed
	c.FailedJournals += d.FailedJournals
	c.FailedSyncs += d.FailedSyncs
	c.TwoPhase.add(d.TwoPhase)
}

// history is the state of one history.
type history struct {
	seed  uint64
	keep  bool
	rng   *rand.Rand
	trace []string
	count Counts

	options    oncelog.Options
	partitions []oncelog.TopicPartition
	levels     map[string]oncelog.Durability // of topics
	ctx        context.Context               // context of the process; ends when it dies
	disk       *rig.Disk
	store      *oncelog.Store
	now        int64     // ms
	setBack    int64     // ms by which stepClock has set the clock back in all
	clients    []*client // the first one only warms up, and the last ones are those of the services
	acting     *client
	warm       bool // everything that is created on first use exists
	serial     int
	late       []request
	identities map[batch.Producer]bool // that clients got
	twice      []batch.Producer        // those that were given out again
	// outages is set if the store begins all at level os, many calls ask for level fsync, and the
	// power fails often.
	outages bool
	mortal  bool // this life may end in a crash

	compacted cleanmodel.History // of the last partition

	// These are used only in histories with two-phase commit.
	services    []*service
	producers   []*oncelog.Producer // of the services, in this life
	preparedIDs map[oncelog.PreparedID]*transaction
	full        fullDisk
	bucket      *membucket.Bucket // nil: there is none
	calm        bool              // its requests do not fail now
	backup      *backup           // nil: there is none
	expired     []pending         // committed records of the first partition, which retention may have removed
}

// Run runs the history of a seed. With keep, a violation has a trace of what happened.
func Run(seed uint64, keep bool) (Counts, *rig.Violation) { return play(seed, keep, (*history).run) }

// play sets up the history of a seed, and runs a story with it.
func play(seed uint64, keep bool, story func(*history)) (Counts, *rig.Violation) {
	h := &history{seed: seed, keep: keep, rng: rand.New(rand.NewPCG(seed, 7)), now: 1_700_000_000_000}
	h.count.Histories = 1
	v := rig.Guard(seed, &h.trace, func() { h.setUp(); story(h) })
	return h.count, v
}

func (h *history) run() {
	lives := 1 + h.rng.IntN(4)
	if h.outages {
		lives += 3
	}
	for range lives {
		if h.life(false); h.backup != nil && h.chance(0.5) {
			h.restore()
		}
	}
	h.life(true)
	if len(h.twice) > 0 {
		h.fail("given out a second time: %v", h.twice)
	}
}

func (h *history) tracef(format string, args ...any) {
	if h.keep {
		h.trace = append(h.trace, fmt.Sprintf(format, args...))
	}
}

func (h *history) fail(format string, args ...any) {
	if h.disk.Dead {
		panic(processDied{}) // what was read is meaningless then
	}
	what := fmt.Sprintf(format, args...)
	h.tracef("%s", what)
	panic(&rig.Violation{Seed: h.seed, What: what, Trace: h.trace})
}

func (h *history) chance(p float64) bool { return h.rng.Float64() < p }

// timeout is the transaction timeout.
const timeout = time.Minute

// expiration is how long ids and producers are remembered.
const expiration = time.Hour

// setUp draws the options, topics and clients of the history.
func (h *history) setUp() {
	h.identities = map[batch.Producer]bool{}
	h.options = oncelog.Options{
		Manual: true, SegmentBytes: 64 << 10, Now: func() time.Time { return time.UnixMilli(h.now) },
		RetentionInterval: 1 << 62, // The model must know what retention removes, so it is an act of its own.
		OffsetsRetention:  1 << 62, ProducerExpiration: expiration, Compaction: oncelog.CompactionOptions{Disabled: true, MapBytes: 1 << 10},
		Transactions: oncelog.TransactionOptions{Expiration: expiration, Events: func(e txn.Event) {
			h.tracef("  event: %v, %s %v %v", e.Kind, e.TransactionalID, e.Partition, e.Err)
		}},
	}
	h.drawLevels()
	for _, name := range topics {
		for i := range 1 + int32(h.rng.IntN(2)) {
			h.partitions = append(h.partitions, oncelog.TopicPartition{Topic: name, Index: i})
		}
	}
	if h.chance(0.7) {
		h.options.Transactions.StateRecords = 1 + h.rng.IntN(20)
	}
	h.clients = []*client{{id: "warm", tv2: true}}
	clients := 1 + h.rng.IntN(3)
	if h.outages && h.chance(0.7) { // several transactions of one id between two crashes
		clients = 1
	}
	for i := range clients {
		h.clients = append(h.clients, &client{id: fmt.Sprint("x", i), tv2: h.chance(0.55)})
	}
	h.addServices()
	h.addBucket()
	mem := vfs.NewMem()
	tuning := rig.Tuning(h.seed)
	tuning.WindowBytes = 0 // A client that acts during a sync would wait for that sync.
	mem.SetTuning(tuning)
	h.newDisk(mem)
	h.tracef("levels %v, partitions %v", h.levels, h.partitions)
}

func (h *history) newDisk(mem *vfs.Mem) {
	ctx, cancel := context.WithCancel(context.Background())
	h.ctx, h.disk = ctx, rig.NewDisk(mem, h.rng, h.options.Now)
	h.disk.Died = func(faultfs.Op) { cancel() }
}

// crashSoon makes the process die within n operations, or at the first sync after that.
func (h *history) crashSoon(n int) {
	if h.disk.CrashIn(h.rng.IntN(n), false); h.rng.IntN(3) == 0 {
		h.disk.Syncs = 1
	}
}

// life runs one life of the store. The last one ends cleanly, with no transaction left.
func (h *history) life(last bool) {
	defer h.endInstances()
	if h.count.Lives++; h.count.Lives > 1 && h.chance(0.2) {
		h.count.LevelChanges++
		h.drawOpening()
		h.freeDisk() // other options may need a journal that does not exist yet
	}
	if h.mortal = !last; h.mortal && h.chance(0.8) && (!h.outages || h.chance(0.3)) {
		h.crashSoon([...]int{100, 400, 1200}[h.rng.IntN(3)])
	}
	if !h.open() {
		h.count.InRecovery++
		h.crash()
		return
	}
	h.warmUp()
	h.disk.DuringSync = h.actDuringSync
	for range 10 + h.rng.IntN(50) {
		if h.disk.Dead {
			break
		}
		h.act()
	}
	h.disk.DuringSync = nil
	h.mayFailJournal()
	if last {
		h.resolveAll()
		h.endAll()
	}
	h.disk.CrashAt, h.mortal = rig.Never, false
	if h.disk.Dead || !last && h.chance(0.3) {
		h.crash()
		return
	}
	h.stop()
}

// open opens the store, creates missing topics, and checks everything. It returns false if the
// process died.
func (h *history) open() bool {
	h.tracef("open at level %v, direct %v", h.options.Durability, h.options.Direct)
	o := h.options
	o.FS = rig.WrappingOf(h.seed).Wrap(h.disk.FS)
	var err error
	h.store, err = oncelog.Open("data", o)
	if h.disk.Dead {
		h.abandon()
		return false
	}
	if err != nil {
		h.fail("open: %v", err)
	}
	if !h.syncsBehind() {
		h.noneExposed()
	}
	there := map[string]bool{}
	for _, info := range h.store.Topics() {
		if _, mine := h.levels[info.Name]; mine {
			there[info.Name], h.levels[info.Name] = true, info.Config.Durability
		}
	}
	for _, name := range topics {
		if there[name] {
			continue
		}
		n := 0
		for _, tp := range h.partitions {
			if tp.Topic == name {
				n++
			}
		}
		if err := h.store.CreateTopic(h.ctx, name, h.topicConfig(name, n, h.levels[name])); err != nil && !h.disk.Dead {
			h.fail("create %s: %v", name, err)
		}
	}
	if h.disk.Dead {
		return false
	}
	h.check()
	h.untilDead(h.checkNoneHangs)
	h.untilDead(h.retryLast)
	return !h.disk.Dead
}

// warmUp causes everything to be created that is created on first use. A client that acts
// during a sync could not wait for that.
func (h *history) warmUp() {
	c := h.clients[0]
	c.restart()
	if h.warm = false; h.full.service != nil {
		return
	}
	h.tracef("warm up")
	h.initialise(c)
	if h.disk.Dead || !c.ready {
		return
	}
	h.begin(c)
	for _, tp := range h.partitions {
		if !h.disk.Dead && c.current != nil {
			h.sendTo(c, tp, false)
		}
	}
	if !h.disk.Dead && c.current != nil {
		h.offsets(c)
	}
	if !h.disk.Dead && c.current != nil {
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
	power := h.chance(0.5) || h.outages && h.chance(0.8)
	if h.count.Kills++; power {
		h.count.Kills--
		h.count.PowerLosses++
	}
	if h.chance(0.2) {
		h.stepClock()
	}
	left := h.disk.AfterCrash(power, h.outages)
	h.disk.Dead = true
	h.abandon()
	h.tracef("crash, power lost: %v", power)
	h.newDisk(left)
	h.checkImage()
	h.crashedWhileFull()
	for _, c := range h.clients {
		// Some clients survive, as those of a broker do, and continue if all they sent is
		// acknowledged as durable.
		if t := c.current; !c.ready || t != nil && t.notDurable || h.chance(0.25) {
			c.restart()
		}
		c.maybeFenced = true
		for _, t := range c.transactions {
			t.mayLoseRecords = t.mayLoseRecords || power && t.exposed
		}
	}
	if len(h.identities) > 0 && h.chance(0.3) { // the topics exist
		h.checkReadOnly()
	}
}

// stop closes the store cleanly. Its state must be the same afterwards, also without indexes
// and snapshots.
func (h *history) stop() {
	h.freeDisk()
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
	h.checkImage()
	if h.chance(0.2) {
		h.withoutLog()
	}
	if h.chance(0.2) {
		h.stepClock()
	}
}

// checkImage checks the files that a life has left; see rig.CheckImage.
func (h *history) checkImage() {
	if err := rig.CheckImage(h.disk.Mem, "data", h.options.Now(), h.seed<<8+uint64(h.count.Lives), true); err != nil {
		h.fail("%v", err)
	}
}
