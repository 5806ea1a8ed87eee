package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// participants implements txn.Participants for the partitions of a store.
type participants struct {
	catalog      *catalog.Catalog
	level        Durability // default level of topics
	segmentBytes int64      // of state topics that are created
	lost         []string   // topics that had lost records when the store was opened, sorted
	kafka        bool       // the directory or its transaction log is from Kafka, so partitions may be in other directories

	deleted sync.Map // names of topics deleted since Open, and of those in the manifest

	reopening sync.Map // has a *TopicPartition for each call of Reopen that is in progress
}

// Term returns a context that ends when a member of a cluster stops leading.
func (p *participants) Term() context.Context {
	if m := p.catalog.Member(); m != nil {
		return m.Term()
	}
	return context.Background()
}

// JournalErr returns the error with which the journal has failed, or nil.
func (p *participants) JournalErr() error { return p.catalog.JournalErr() }

// Confirm returns an error unless a member of a cluster still leads.
func (p *participants) Confirm(ctx context.Context) error {
	if m := p.catalog.Member(); m != nil {
		return m.Confirm(ctx)
	}
	return nil
}

// MayPrepare returns why no transaction with these partitions may be prepared now, or nil.
func (p *participants) MayPrepare(partitions []TopicPartition) error {
	if m := p.catalog.Member(); m != nil && !m.Supports(quorum.LevelTwoPhase) {
		return fmt.Errorf("%w: two-phase commit needs level %d; upgrade all nodes, and then run `oncelog cluster upgrade`", ErrFeatureLevel, quorum.LevelTwoPhase)
	}
	// A partition that has lost records takes appends before Reopen has aborted their transactions.
	for key := range p.reopening.Range {
		if tp := *key.(*TopicPartition); slices.Contains(partitions, tp) {
			return fmt.Errorf("%w: %s is being reopened", txn.ErrUnavailable, tp)
		}
	}
	return nil
}

// Partition implements txn.Participants.
func (p *participants) Partition(tp TopicPartition) (*log.Log, error) {
	l, err := p.catalog.Partition(tp)
	switch {
	case err == nil || errors.Is(err, ErrClosed):
		return l, err
	case tp.Topic == topic.TransactionState:
		return p.stateLog(tp, errors.Is(err, ErrUnknownPartition))
	case !errors.Is(err, ErrUnknownPartition):
		return nil, err
	case p.elsewhere(tp.Topic):
		return nil, &txn.ElsewhereError{Err: fmt.Errorf("%s does not lie here; use the directory that has it, or create its topic again if that was deleted", tp)}
	}
	return nil, fmt.Errorf("%w: %w", txn.ErrPartitionGone, err)
}

// stateLog returns the error for a partition of the transaction log that cannot be read, or its
// log if another goroutine has created the topic meanwhile.
func (p *participants) stateLog(tp TopicPartition, absent bool) (*log.Log, error) {
	if _, err := p.catalog.StatePartitionOf(tp.Topic, ""); absent && errors.Is(err, ErrUnknownPartition) {
		return nil, fmt.Errorf("%w: %w", txn.ErrPartitionGone, err)
	} else if absent && err != nil {
		return nil, &txn.ElsewhereError{Err: err}
	}
	l, err := p.catalog.StateLog(tp)
	if absent && err != nil {
		return nil, &txn.ElsewhereError{Err: err}
	}
	return l, err
}

// elsewhere reports whether absent partitions of a topic may be in another directory.
func (p *participants) elsewhere(name string) bool {
	_, deleted := p.deleted.Load(name)
	return p.kafka && !deleted && p.catalog.Elsewhere(name)
}

// forgetDeleted removes the names of deleted topics without ongoing transactions.
func (p *participants) forgetDeleted(ctx context.Context, c *txn.Coordinator) error {
	if len(p.catalog.Deleted()) == 0 || c.Missing(ctx) != nil {
		return nil
	}
	open := map[string]bool{}
	for _, d := range c.List(txn.Filter{States: []txn.State{txn.Ongoing, txn.PrepareCommit, txn.PrepareAbort}}) {
		for _, tp := range d.Partitions {
			open[tp.Topic] = true
		}
	}
	return p.catalog.ForgetDeleted(ctx, func(name string) bool { return open[name] })
}

// All implements txn.Participants.
func (p *participants) All() iter.Seq[TopicPartition] {
	return func(yield func(TopicPartition) bool) {
		stopped := false
		p.catalog.Each(func(tp TopicPartition, l *log.Log, _ error) {
			stopped = stopped || l != nil && !yield(tp)
		})
	}
}

// StatePartitions implements txn.Participants.
func (p *participants) StatePartitions() int {
	return max(int(p.catalog.StateTopic(topic.TransactionState).Total), p.catalog.Total(topic.TransactionState), 1)
}

// OffsetsPartitions implements txn.Participants.
func (p *participants) OffsetsPartitions() int { return max(p.catalog.Total(topic.ConsumerOffsets), 1) }

// stateSegmentBytes is the segment size of the state topics. It is small because trimming
// removes whole segments.
const stateSegmentBytes = 16 << 20

// Create implements txn.Participants. The state topics have the strongest level of any topic,
// because the state of a transaction must not be lost before its records. If that is the
// store's level, they use the default, which may change.
func (p *participants) Create(ctx context.Context, name string) error {
	if err := mayCreate(p.catalog, name); err != nil {
		return err
	}
	level := p.strongest()
	if level == p.level {
		level = DurabilityDefault
	}
	config := catalog.TopicConfig{Cleanup: CleanupCompact, Durability: level, SegmentBytes: p.segmentBytes}
	if name == topic.ShareGroupState { // the policy is Kafka's, but the store trims all state topics alike
		config.Cleanup, config.SegmentBytes = CleanupDelete, max(p.segmentBytes, share.RecordBytesMax)
	}
	err := p.catalog.CreateTopic(ctx, name, config)
	if errors.Is(err, ErrTopicExists) {
		return nil // another goroutine has created it
	}
	return err
}

// strongest returns the strongest level of the store and all its topics.
func (p *participants) strongest() Durability {
	return max(p.level, p.catalog.Strongest())
}

// strong returns the configuration for a topic. State topics get at least the strongest level
// of the others.
func (p *participants) strong(name string, c catalog.TopicConfig) catalog.TopicConfig {
	if level := p.strongest(); (TopicPartition{Topic: name}).Internal() && cmp.Or(c.Durability, p.level) < level {
		c.Durability = level
	}
	return c
}

// raise raises the level of the state topics to the strongest of all topics, and of one that is
// being created or changed.
func (p *participants) raise(ctx context.Context, coming Durability) error {
	level := max(p.strongest(), coming)
	for _, name := range []string{topic.ConsumerOffsets, topic.ShareGroupState, topic.TransactionState} {
		t, found := p.catalog.Topic(name)
		if !found || cmp.Or(t.Config.Durability, p.level) >= level {
			continue
		}
		t.Config.Durability = level
		if err := p.catalog.AlterTopic(ctx, t.Name, t.Config); err != nil {
			return err
		}
		// Until now transactions were written in no order, and the transaction log must not be
		// ahead of them. A log that cannot be synced has failed, and reports that itself.
		if name == topic.TransactionState {
			_ = p.catalog.Sync(ctx)
		}
	}
	return nil
}

// Barrier implements txn.Participants. It makes the partitions of set durable before appends to
// those of next, where that is necessary.
//
// Within the commit journal the order is guaranteed, if the logs of next use it too: a log at
// DurabilityOS survives the end of the process with records that the journal may not have yet.
// If all logs are at DurabilityOS, nothing is guaranteed after a power loss, and after the end
// of the process the order of the writes remains. So logs at DurabilityOS are flushed only if
// others are at DurabilityFsync.
func (p *participants) Barrier(ctx context.Context, set, next []TopicPartition) error {
	ordered := true
	for _, tp := range next {
		l, err := p.catalog.Partition(tp)
		// A partition that is not available, or whose level is being changed, may be at
		// DurabilityOS at the next append. Frozen is called first: if a change begins later,
		// everything published until now is in the journal.
		ordered = ordered && err == nil && !hook.Log(l).Frozen() && journaled(l)
	}
	strongest, safe := DurabilityOS, ordered
	for _, tp := range set {
		if l, err := p.catalog.Partition(tp); err == nil {
			strongest = max(strongest, l.Config().Durability)
			safe = safe && journaled(l)
		}
	}
	if strongest == DurabilityOS || safe {
		return nil
	}
	var unordered []*log.Log
	for _, tp := range set {
		// A partition that is missing or not available has nothing to wait for.
		if l, err := p.catalog.Partition(tp); err == nil && !(ordered && journaled(l)) {
			unordered = append(unordered, l)
		}
	}
	return p.catalog.SyncLogs(ctx, unordered)
}

// SyncLogs syncs logs side by side, for commits that ask for more than their topics do.
func (p *participants) SyncLogs(ctx context.Context, logs []*log.Log) error {
	return p.catalog.SyncLogs(ctx, logs)
}

// journaled reports whether everything published in a log is durable only in the order of the
// commit journal.
func journaled(l *log.Log) bool { return l.Config().Durability == DurabilityFsync && l.Ordered() }

// ReserveIDs implements txn.Participants.
func (p *participants) ReserveIDs(ctx context.Context, n int) (int64, error) {
	return p.catalog.ReserveIDs(ctx, n)
}

// MayHaveID reports whether a log may have seen a producer id of the last block. The coordinator
// then does not need to ask every log.
func (p *participants) MayHaveID(id int64) bool { return p.catalog.MayHaveID(id) }

// Reserved implements txn.Participants.
func (p *participants) Reserved(id int64) bool {
	first, end := p.catalog.ReservedIDs()
	return first <= id && id < end
}

// torn implements txn.Options.Torn.
func (p *participants) torn(tp TopicPartition) bool {
	_, lost := slices.BinarySearch(p.lost, tp.Topic)
	return lost
}
