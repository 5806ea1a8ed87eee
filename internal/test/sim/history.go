package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Counts reports how much was tested.
type Counts struct {
	Histories, Lives, Steps   int64
	Operations                int64 // of the file system
	Kills, Losses             int64 // of processes; of power
	InRecovery                int64 // crashes while opening
	Failures                  int64 // planned failures of single operations that happened
	Reopened                  int64 // partitions, after a failure
	Appends, Batches, Refused int64
	Duplicates, Checks        int64
	Large                     int64 // batches that do not go through the journal
	Freed                     int64 // halves of journals
	Broken                    int64 // partitions that could not be written
	Foreign, ForeignDetected  int64 // logs that another program wrote to; those of them that were detected
	Copies                    int64 // of the store, during use
	Compactions, InCleaner    int64 // whole passes of the cleaner; crashes during one
	Removed                   int64 // records, by those passes
	Window                    WindowCounts
}

func (c *Counts) add(o Counts) {
	c.Histories += o.Histories
	c.Lives += o.Lives
	c.Steps += o.Steps
	c.Operations += o.Operations
	c.Kills += o.Kills
	c.Losses += o.Losses
	c.InRecovery += o.InRecovery
	c.Failures += o.Failures
	c.Reopened += o.Reopened
	c.Appends += o.Appends
	c.Batches += o.Batches
	c.Refused += o.Refused
	c.Duplicates += o.Duplicates
	c.Checks += o.Checks
	c.Large += o.Large
	c.Freed += o.Freed
	c.Broken += o.Broken
	c.Foreign += o.Foreign
	c.ForeignDetected += o.ForeignDetected
	c.Copies += o.Copies
	c.Compactions += o.Compactions
	c.InCleaner += o.InCleaner
	c.Removed += o.Removed
	c.Window.add(o.Window)
}

// topicModel is what the model knows of a topic.
type topicModel struct {
	name   string
	config catalog.TopicConfig
	parts  []*partition
	// uncertain says that its creation or deletion is unfinished, so it may exist or not.
	uncertain bool
	// pending is the configuration that an unfinished change sets.
	pending *catalog.TopicConfig
}

// history is the state of one history.
type history struct {
	seed       uint64
	rng        *rand.Rand
	now        int64 // ms
	clockSteps clockSteps
	disk       *disk
	open       opener
	sys        system
	trace      []string
	keep       bool // record the trace
	last       bool // this is the last life
	// crashInOpen says that this life is to end while the store opens.
	crashInOpen bool
	setup       setup
	order       publishOrder
	// foreign is another program that worked before this life, or nil.
	foreign *foreignWriter
	loss    loss // the kind of crash before this life
	topics  []*topicModel
	copies  copies
	id      int // of the last batch
	build   batch.Builder
	count   Counts
	// failures is the value of count.Failures when this life began.
	failures int64
	bare     bool
	full     bool // the disk is full
	died     bool // the last life ended by a crash
	// replicating says that the batches being drawn come from a leader.
	replicating bool

	base int // number of operations on earlier disks
	view heldView
}

// epochMillis is the time at which histories begin.
const epochMillis = 1_700_000_000_000

func newHistory(seed uint64, keep bool) *history {
	h := &history{seed: seed, rng: rand.New(rand.NewPCG(seed, 0x0ece)), now: epochMillis, keep: keep}
	mem := vfs.NewMem()
	mem.SetWindows()
	h.disk = h.newDisk(mem)
	s := drawSetup(h.rng)
	s.compacting, s.cleaner = !s.bare && seed%compactingOneIn == 0, cleanerOptions(seed)
	if s.bare && seed%2 == 1 {
		s.alone = true
		s.replicated = seed%4 == 1
	}
	s.shareBytes, s.overlaps = rig.PortionBytes(seed), rig.Overlaps(seed)
	s.cutBytes = rig.CutBytes(seed)
	s.windowBytes = rig.WindowBytes(seed)
	if seed%bulkOneIn == bulkOneIn-1 && !s.compacting {
		s.useBulk()
	}
	h.use(s)
	return h
}

// use applies the setup of the history.
func (h *history) use(s setup) {
	h.setup, h.topics, h.bare = s, nil, s.bare
	h.disk.Mem.SetTuning(vfs.Tuning{PortionBytes: s.shareBytes, Overlap: s.overlaps, CutBytes: s.cutBytes, WindowBytes: s.windowBytes})
	h.open = storeOpener(s, h.noteClockFailure)
	if s.bare {
		h.openBare()
	}
	open, wrapping := h.open, rig.WrappingOf(h.seed)
	h.open = func(fsys vfs.FS, now func() time.Time) (system, error) { return open(wrapping.Wrap(fsys), now) }
}

// newDisk returns a disk with the given files.
func (h *history) newDisk(mem *vfs.Mem) *disk {
	mem.SetCopyOnWrite(h.copyOnWrite())
	d := newDisk(mem, h.rng, h.clock)
	return d
}

func (h *history) clock() time.Time { return time.UnixMilli(h.now) }

func (h *history) chance(p float64) bool { return h.rng.Float64() < p }

// openBare creates the partitions of a history without a store.
func (h *history) openBare() {
	t := &topicModel{name: "bare"}
	configs := map[topic.Partition]log.Config{}
	var order []topic.Partition
	for i := range 1 + h.rng.IntN(2) {
		c := h.logConfig(h.topicConfig())
		p := newPartition(topic.Partition{Topic: t.name, Index: int32(i)}, c, h.setup.replicated)
		configs[p.tp] = c
		order = append(order, p.tp)
		t.parts = append(t.parts, p)
	}
	h.topics = append(h.topics, t)
	h.open = bareOpener(order, configs)
	if h.setup.alone {
		h.open = aloneOpener(order, configs, h.setup.replicated)
	}
}

// topicConfig draws a configuration, with tiny segments so that much happens.
func (h *history) topicConfig() catalog.TopicConfig {
	c := catalog.TopicConfig{
		Partitions: 1 + h.rng.IntN(2), Durability: log.DurabilityFsync,
		SegmentBytes:       []int64{1500, 4000, 12000, 60000}[h.rng.IntN(4)],
		IndexIntervalBytes: []int{1, 200, 4096}[h.rng.IntN(3)],
		Cleanup:            catalog.CleanupDelete,
	}
	if h.chance(0.4) {
		c.Durability = log.DurabilityOS
	}
	if h.chance(0.3) {
		c.RetentionBytes = int64(2000 + h.rng.IntN(10000))
	}
	if h.chance(0.3) {
		c.RetentionAge = time.Duration(1+h.rng.IntN(300)) * time.Second
	}
	if h.chance(0.2) {
		c.Timestamps = batch.LogAppendTime
	}
	if h.chance(0.2) {
		c.SegmentAge = time.Minute
	}
	if h.chance(0.2) {
		c.Cleanup |= catalog.CleanupCompact
	}
	if h.setup.bulk {
		c.SegmentBytes = 2 << 20
	}
	if h.setup.compacting {
		h.compactedConfig(&c)
	}
	return c
}

// logConfig returns the log configuration that the catalog derives from c.
func (h *history) logConfig(c catalog.TopicConfig) log.Config {
	return log.Config{
		Durability: c.Durability, SegmentBytes: c.SegmentBytes, SegmentAge: c.SegmentAge, IndexIntervalBytes: c.IndexIntervalBytes,
		Timestamps: c.Timestamps, Delete: true, Compact: c.Cleanup&catalog.CleanupCompact != 0, RetentionAge: c.RetentionAge, RetentionBytes: c.RetentionBytes,
	}
}

// tracef adds a line to the trace.
func (h *history) tracef(format string, args ...any) {
	if h.keep {
		line := fmt.Sprintf(format, args...)
		h.trace = append(h.trace, fmt.Sprintf("%6d  %s", h.disk.FS.Count(), line))
	}
}

// fail ends the history with a violation.
func (h *history) fail(format string, args ...any) {
	panic(&rig.Violation{Seed: h.seed, What: fmt.Sprintf(format, args...), Trace: h.trace})
}

// dead reports whether the process died. Its answers are then lost.
func (h *history) dead() bool { return h.disk.Dead }

// partitions returns the partitions of all topics that certainly exist.
func (h *history) partitions() (list []*partition) {
	for _, t := range h.topics {
		if !t.uncertain {
			list = append(list, t.parts...)
		}
	}
	return list
}

// expected reports whether an error is explained by a simulated failure.
func (h *history) expected(err error) bool {
	switch {
	case h.disk.broken != "" || h.disk.failed || h.disk.tailFailed || h.disk.lostLater || h.dead() || errors.Is(err, wal.ErrFailed):
		return true
	case h.full && (errors.Is(err, log.ErrNoSpace) || errors.Is(err, syscall.ENOSPC)):
		return true
	}
	if errors.Is(err, log.ErrNoSpace) && !h.bare && h.sys.starting() {
		return true // the journal is still full
	}
	// Memory with batches of a latched log stays in use until that log is opened again.
	return errors.Is(err, log.ErrNoSpace) && h.setup.memory < ampleBytes && h.anyLatched()
}

// log returns the open log of a partition. If the log failed, it is opened again. The result is
// nil if that was not possible.
func (h *history) log(p *partition) *log.Log {
	l, err := h.sys.partition(p.tp)
	if err == nil && l.Failed() == nil {
		return l
	}
	if err == nil && h.chance(0.5) {
		h.checkLatched(p, l)
	}
	if h.dead() || h.isBroken(p) && h.chance(0.9) {
		return nil
	}
	cause := err
	if cause == nil {
		cause = l.Failed()
	}
	if h.journalFailed(cause) {
		return nil
	}
	h.tracef("%s reopen, after: %v", p.tp, cause)
	h.count.Reopened++
	err = h.sys.reopen(p.tp)
	if errors.Is(err, vfs.ErrNotStored) && h.view.log != nil && h.setup.shareBytes == 0 {
		h.view.fetched.Close() // without direct writes, pages cannot be replaced while a reader has them mapped
		h.view = heldView{}
		err = h.sys.reopen(p.tp)
	}
	if err != nil {
		if h.dead() || h.journalFailed(err) {
			return nil
		}
		if !h.expected(err) && !h.full {
			h.fail("%s does not open again: %v", p.tp, err)
		}
		h.tracef("%s does not open: %v", p.tp, err)
		p.refusedAlone = p.refusedAlone || !h.hasJournalFile()
		h.freeSpace()
		return nil
	}
	if h.dead() {
		return nil
	}
	if l, err = h.sys.partition(p.tp); err != nil {
		h.fail("%s is not there after reopening: %v", p.tp, err)
	}
	h.reconcileReopened(p, l)
	return l
}

// journalFailed reports whether an error says that the journal failed. The store then refuses
// all appends, so the process ends.
func (h *history) journalFailed(err error) bool {
	if !errors.Is(err, wal.ErrFailed) {
		return false
	}
	h.tracef("the journal failed: %v", err)
	h.disk.Dead = true
	return true
}

// checkLatched checks that a latched log refuses appends and can still be read.
func (h *history) checkLatched(p *partition, l *log.Log) {
	before := l.Frontiers()
	if _, err := l.Append(ctx, h.plainBatch(p).bytes, log.AppendOptions{NoWait: true}); !errors.Is(err, log.ErrLatched) {
		h.fail("%s is latched by %v and accepted an append: %v", p.tp, l.Failed(), err)
	}
	if err := l.Sync(ctx); !errors.Is(err, log.ErrLatched) && !h.dead() {
		h.fail("%s is latched and synced: %v", p.tp, err)
	}
	if after := l.Frontiers(); after != before {
		h.fail("%s is latched and its frontiers move from %+v to %+v", p.tp, before, after)
	}
}

// freeSpace ends a shortage of disk space.
func (h *history) freeSpace() {
	if h.full {
		h.disk.Mem.SetCapacity(0)
		h.full = false
		h.tracef("space again")
	}
}

// find returns the topic with the given name, or nil.
func (h *history) find(name string) *topicModel {
	i := slices.IndexFunc(h.topics, func(t *topicModel) bool { return t.name == name })
	if i < 0 {
		return nil
	}
	return h.topics[i]
}
