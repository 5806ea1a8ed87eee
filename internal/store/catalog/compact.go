package catalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// compaction decides which partitions are compacted, and by which policy. It implements cleaner.Store, which
// describes the exported methods.
type compaction struct {
	o           *Options
	registry    *registry
	store       compactionStore
	checkpoints *datadir.Checkpoints // set when startup has read them
	announced   atomic.Bool          // startup has called AnnounceCompaction
}

// compactionStore is what compaction needs of its catalog.
type compactionStore interface {
	emptyJournal(context.Context) error
	checkpointSome(context.Context, []*partition) map[topic.Partition]error
	Report(Event)
}

// policy returns how a topic is compacted, or the state of cleaner.Status that says why it is not.
func (k *compaction) policy(name string) (p cleaner.Policy, not string) {
	t := infoWithoutPartitions(k.registry.entry(name)) // the status of each partition needs the policy
	config, known := t.Config, t.Stored
	switch {
	case (topic.Partition{Topic: name}).Internal(): // they are trimmed instead
		return p, cleaner.StatePolicy
	case k.o.retentionHeld():
		return p, cleaner.StateUnknown
	case k.o.CompactionOf != nil:
		var defaults TopicConfig
		if d := k.o.sizes.load(); d != nil {
			defaults = *d
		}
		config, known = k.o.CompactionOf(&t, defaults)
	}
	switch {
	case !known:
		return p, cleaner.StateUnknown
	case config.Cleanup&t.Config.Cleanup&CleanupCompact == 0:
		return p, cleaner.StatePolicy
	}
	return cleaner.Policy{TombstoneAge: config.TombstoneAge, LagMin: config.CompactionLagMin, LagMax: config.CompactionLagMax, DirtyRatioMin: config.DirtyRatioMin}, ""
}

// topics returns the topics that may be compacted, in order.
func (k *compaction) topics() []string { return k.registry.namesOf(mayBeCompacted) }

func mayBeCompacted(t datadir.Topic) bool {
	return t.Config != nil && t.Config.Cleanup&CleanupCompact != 0 && !(topic.Partition{Topic: t.Name}).Internal()
}

func (k *compaction) Targets() (targets []cleaner.Target) {
	for _, name := range k.topics() {
		policy, not := k.policy(name)
		for _, p := range k.registry.partitionMap.of(name) {
			if not == "" && p.log != nil && p.log.Failed() == nil {
				targets = append(targets, cleaner.Target{Partition: p.Partition, Log: owner.Inside(p.log).Cleaning(), Policy: policy})
			}
		}
	}
	return targets
}

func (k *compaction) Target(tp topic.Partition) (cleaner.Target, bool) {
	t, not, err := k.target(tp)
	return t, not == "" && err == nil
}

// target returns a partition for the cleaner, or why it is not compacted.
func (k *compaction) target(tp topic.Partition) (t cleaner.Target, not string, err error) {
	l, err := k.registry.Partition(tp)
	if err != nil {
		return t, "", err
	}
	policy, not := k.policy(tp.Topic)
	return cleaner.Target{Partition: tp, Log: owner.Inside(l).Cleaning(), Policy: policy}, not, nil
}

func (k *compaction) Cleaned(t cleaner.Target) int64 { return k.checkpoints.Cleaned(t.Partition) }

func (k *compaction) SetCleaned(t cleaner.Target, offset int64, mayDefer bool) error {
	set := k.checkpoints.SetCleaned
	if mayDefer {
		set = k.checkpoints.RaiseCleaned
	}
	return set(t.Partition, offset, func() bool {
		p := k.registry.partitionMap.find(t.Partition)
		return p != nil && p.log != nil && owner.Inside(p.log).Cleaning() == t.Log
	})
}

func (k *compaction) WriteCleaned() error { return k.checkpoints.WriteCleaned() }

func (k *compaction) Checkpoint(ctx context.Context, due []topic.Partition) {
	var list []*partition
	for _, tp := range due {
		if p := k.registry.partitionMap.find(tp); p != nil && p.log != nil {
			list = append(list, p)
		}
	}
	_ = k.store.checkpointSome(ctx, list) // Each run secures its own log, and reports the error.
}

func (k *compaction) EmptyJournal(ctx context.Context) error { return k.store.emptyJournal(ctx) }

func (k *compaction) Borrowed() bool { return vfs.Borrowed(k.o.Log.FS, k.o.Dir) }

func (k *compaction) Report(e Event) { k.store.Report(e) }

func (k *compaction) InCluster() bool { return k.o.Node.Member && k.o.Node.Settled != nil }

func (k *compaction) SettledElsewhere(ctx context.Context, t cleaner.Target, forCommits bool) int64 {
	topic, _ := k.registry.Topic(t.Partition.Topic) // no node knows the key of a topic that is gone
	return k.o.Node.Settled(ctx, PartitionKey{Topic: datadir.WALTopicID(t.Partition.Topic, topic.ID), Partition: t.Partition.Index}, forCommits)
}

func (k *compaction) FirstUnread(ctx context.Context, t cleaner.Target) int64 {
	if k.o.FirstUnread == nil {
		return math.MaxInt64
	}
	return k.o.FirstUnread(ctx, t.Partition)
}

// mark records that compaction has begun, if it has.
func (k *compaction) mark() {
	if !k.o.Compaction.Disabled && len(k.topics()) > 0 && !k.checkpoints.CleanerHasBegun() && len(k.Targets()) > 0 {
		_ = k.checkpoints.MarkCleanerBegun() // without it the next start announces the topics again
	}
}

// markChosen is mark after a change of topics. A policy that was chosen after startup needs no announcement, however
// soon the store is restarted or copied.
func (k *compaction) markChosen(ch *datadir.Change) {
	if k.announced.Load() && slices.ContainsFunc(ch.Topics, mayBeCompacted) {
		k.mark()
	}
}

// AnnounceCompaction reports the topics whose compaction begins, if the cleaner in the background has
// never met one in this directory. Call it when the topics have their configuration.
func (c *Catalog) AnnounceCompaction() {
	k := c.compaction
	defer k.announced.Store(true)
	if c.o.ReadOnly || c.o.Compaction.Disabled || len(k.topics()) == 0 || c.checkpoints.CleanerHasBegun() {
		return
	}
	for _, name := range k.topics() {
		if _, not := k.policy(name); not == "" {
			c.event(Event{Kind: storage.EventCompactionBegins, File: name})
		}
	}
	k.mark()
}

// CompactDue cleans the partitions that are due. It reports failures as events.
func (c *Catalog) CompactDue(ctx context.Context) {
	if c.o.ReadOnly {
		return
	}
	ctx, cancel := c.untilClose(ctx)
	defer cancel()
	if ctx.Err() == nil {
		c.compaction.mark()
		c.cleaner.Look(ctx)
	}
}

// Compact cleans a partition now. See oncelog.Store.Compact.
func (c *Catalog) Compact(ctx context.Context, tp topic.Partition, r cleaner.Request) (res cleaner.Result, err error) {
	t, not, err := c.compaction.target(tp)
	switch {
	case err != nil:
	case tp.Internal():
		err = fmt.Errorf("%w: the store keeps a state topic short by trimming it", cleaner.ErrNotCompacted)
	case not == cleaner.StateUnknown:
		err = fmt.Errorf("%w: its configuration is not known; set its cleanup policy", cleaner.ErrNotCompacted)
	case not != "":
		err = fmt.Errorf("%w: its cleanup policy does not include compact", cleaner.ErrNotCompacted)
	case c.o.ReadOnly && !r.DryRun:
		err = log.ErrReadOnly
	default:
		open, cancel := c.untilClose(ctx)
		defer cancel()
		res, err = c.cleaner.Compact(open, t, r)
		if errors.Is(err, context.Canceled) && !errors.Is(ctx.Err(), context.Canceled) { // ctx may have timed out since Close.
			err = log.ErrClosed
		}
	}
	if err != nil {
		return res, fmt.Errorf("compact %s: %w", tp, err)
	}
	return res, nil
}

// CompactAll cleans all compacted partitions now, including their active segments.
func (c *Catalog) CompactAll(ctx context.Context) error {
	for _, t := range c.compaction.Targets() {
		if _, err := c.Compact(ctx, t.Partition, cleaner.Request{Active: true}); err != nil {
			return err
		}
	}
	return nil
}

// Compaction describes the compaction of a partition. See oncelog.Store.Compaction.
func (c *Catalog) Compaction(tp topic.Partition) (cleaner.Status, error) {
	t, not, err := c.compaction.target(tp)
	if err != nil || not != "" {
		return cleaner.Status{State: not}, err
	}
	return c.cleaner.Status(t)
}

// CompactionMetrics returns the metrics of the cleaner.
func (c *Catalog) CompactionMetrics() cleaner.Metrics { return c.cleaner.Metrics() }

// PartitionKey identifies a partition on all members.
type PartitionKey = wal.Key

// Settled returns the offset below which this member had cleaned a partition long enough ago; see
// cleaner.Cleaner.Settled. It returns an error if the member does not compact the partition.
func (m *Member) Settled(key PartitionKey, forCommits bool) (int64, error) {
	p := m.c.byKey(key)
	if p == nil {
		return 0, ErrUnknownPartition
	}
	t, not, err := m.c.compaction.target(p.Partition)
	if err != nil {
		return 0, err
	}
	if not != "" {
		return 0, fmt.Errorf("%w: %s has the state %q", cleaner.ErrNotCompacted, p.Partition, not)
	}
	return m.c.cleaner.Settled(t, forCommits)
}

// untilClose returns a context that also ends with Close.
func (c *Catalog) untilClose(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.background, func() { cancel(log.ErrClosed) })
	if c.background.Err() != nil {
		cancel(log.ErrClosed)
	}
	return ctx, func() { stop(); cancel(nil) }
}
