package offsets

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// RemoveMembers removes the members of the consumer groups that may have read lost records, as the ends of their sessions
// would. A member that checks no leader epochs would otherwise keep its position, and skip the new records that take
// those offsets. It now has to join again, and continues at the committed offsets.
//
// lost reports whether a partition may have lost records. It is called with locks held and must not call the store. A
// group is affected if it has an offset in such a partition, or if its own records are in one.
//
// Call RemoveMembers before a group coordinator loads the groups. It returns once its changes are on the disk. It skips
// the partitions that are absent or cannot be read, and then reports false.
//
// Errors: that of ctx, those of log.Log.Append.
func (s *Store) RemoveMembers(ctx context.Context, lost func(topic.Partition) bool) (all bool, err error) {
	all = s.logs.Complete() == nil
	isInLost := func(e *entry) bool { return lost(topic.Partition{Topic: e.topic.name, Index: e.partition}) }
	for p := range s.present() {
		names, unread := s.names(ctx, p, func(g *groupState) bool {
			return g.records.memberCount() != 0 && (lost(p.Partition) || g.any(isInLost))
		})
		if unread != nil {
			all = false
			err = errors.Join(err, ctx.Err())
		} else if len(names) > 0 {
			err = errors.Join(err, s.removeMembers(ctx, p, names))
		}
	}
	return all, err
}

func (s *Store) removeMembers(ctx context.Context, p *partition, names []string) error {
	now := s.o.Now().UnixMilli()
	_, err := s.rewrite(ctx, p, names, func(g *groupState, r *rewrite) {
		r.emptyClassicGroup(g)
		r.emptyConsumerGroup(g, now)
	})
	if err != nil {
		return err
	}
	return s.sync(ctx, p)
}

// emptyClassicGroup writes the next generation of a classic group, which has no members.
func (r *rewrite) emptyClassicGroup(g *groupState) {
	c := g.records.classic
	if c == nil || c.members <= 0 {
		return
	}
	r.more = r.full()
	if r.more {
		return
	}
	empty := grouprecord.Classic{ProtocolType: c.protocolType, Generation: c.generation + 1, StateMs: r.at}
	r.w.Key = grouprecord.AppendKey(r.w.Key[:0], grouprecord.TypeClassic, g.name)
	r.w.Value = grouprecord.AppendClassic(r.w.Value[:0], &empty)
	r.w.Add(r.at, r.w.Key, r.w.Value)
	r.count++
}

// emptyConsumerGroup deletes the records of the members of a KIP-848 group. Such a group does not record when it became
// empty, so old offsets would expire before the members are back. They are therefore committed again at the time now.
func (r *rewrite) emptyConsumerGroup(g *groupState, now int64) {
	ids := slices.DeleteFunc(slices.SortedFunc(maps.Keys(g.records.current), compareDeleted), func(id recordID) bool {
		return id.typ.Kind() != storage.GroupConsumer || !id.typ.HasName()
	})
	if len(ids) == 0 {
		return
	}
	r.deleteEntries(g, func(e *entry) bool {
		if e.isRenewable() && e.committed.commitMs < now {
			r.recommit(e, e.committed.offset, now)
		}
		return false
	})
	r.deleteRecords(g, ids)
}
