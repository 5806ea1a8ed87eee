package offsets

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/log"
)

// Committed is the offset that is committed for a partition.
type Committed = storage.OffsetCommitted

// FetchOptions of Fetch and FetchAll.
type FetchOptions struct {
	// RequireStable returns ErrUnstable for a partition that has a pending offset in an
	// ongoing transaction, instead of the offset committed before. A consumer that takes
	// over partitions needs this, because the pending offset may still be committed.
	RequireStable bool
}

// Fetch appends to dst the offset that a group committed for each of the partitions, in the
// same order. It sees all that was committed, or whose transaction ended, before the call. It
// allocates nothing in steady state if dst has enough capacity.
//
// Errors: *DamageError, those of ctx and of the log.
func (s *Store) Fetch(ctx context.Context, dst []Committed, group string, partitions []topic.Partition, o FetchOptions) ([]Committed, error) {
	g, p, l, err := s.group(ctx, group)
	if err != nil {
		return dst, err
	}
	if p == nil {
		for _, tp := range partitions {
			dst = append(dst, committed(tp, &none))
		}
		return dst, nil
	}
	defer p.mu.Unlock()
	unread, err := p.unreadPending(ctx, l, group, o)
	if err != nil {
		return dst, err
	}
	for _, tp := range partitions {
		var e *entry
		if g != nil {
			e = g.entry(tp.Topic, tp.Index)
		}
		switch {
		case o.RequireStable && (e != nil && e.pending != nil || unread[tp]):
			dst = append(dst, unstable(tp))
		case e != nil:
			dst = append(dst, committed(tp, &e.committed))
		default:
			dst = append(dst, committed(tp, &none))
		}
	}
	return dst, nil
}

// FetchAll appends to dst all offsets that a group committed, by partition. As in Kafka, it
// leaves out partitions that have only a pending offset.
func (s *Store) FetchAll(ctx context.Context, dst []Committed, group string, o FetchOptions) ([]Committed, error) {
	g, p, l, err := s.group(ctx, group)
	if err != nil || p == nil {
		return dst, err
	}
	defer p.mu.Unlock()
	unread, err := p.unreadPending(ctx, l, group, o)
	if err != nil || g == nil {
		return dst, err
	}
	for _, t := range g.topics {
		for _, e := range t.entries {
			tp := topic.Partition{Topic: t.name, Index: e.partition}
			switch {
			case !e.isCommitted():
			case o.RequireStable && (e.pending != nil || unread[tp]):
				dst = append(dst, unstable(tp))
			default:
				dst = append(dst, committed(tp, &e.committed))
			}
		}
	}
	return dst, nil
}

// group returns a group, or nil if it is not known, with the mu of its partition held. The
// partition is nil if nothing was ever committed.
func (s *Store) group(ctx context.Context, group string) (*groupState, *partition, *log.Log, error) {
	p, l, err := s.followGroup(ctx, group)
	if errors.Is(err, topic.ErrUnknownPartition) {
		return nil, nil, nil, nil
	}
	if err != nil {
		return nil, nil, nil, err
	}
	return p.table.groups[group], p, l, nil
}

// unreadPending returns the partitions for which a transaction has appended an offset that
// is not in the table yet. Called with mu held.
func (p *partition) unreadPending(ctx context.Context, l *log.Log, group string, o FetchOptions) (list map[topic.Partition]bool, err error) {
	if !o.RequireStable || l.Frontiers().LogEnd <= p.next {
		return nil, nil
	}
	err = p.unread(ctx, l, true, func(k *grouprecord.Key) {
		if !k.Type.IsOffset() || string(k.Group) != group {
			return
		}
		if list == nil {
			list = map[topic.Partition]bool{}
		}
		list[topic.Partition{Topic: string(k.Topic), Index: k.Partition}] = true
	})
	return list, err
}

func committed(tp topic.Partition, v *value) Committed {
	return Committed{Partition: tp, Offset: v.offset, LeaderEpoch: v.leaderEpoch, Metadata: v.metadata, CommitMs: v.commitMs}
}

func unstable(tp topic.Partition) Committed {
	c := committed(tp, &none)
	c.Err = ErrUnstable
	return c
}
