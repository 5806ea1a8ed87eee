package offsets

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// Position is a committed offset of a group that has no members.
type Position struct {
	Group     string
	Partition topic.Partition
	Offset    int64
	IsMarked  bool // A pipeline or a transaction of the library has committed it.
	WasJoined bool // Kafka's consumers have been members of the group.
}

// position returns the Position of an entry, or false if it has none.
func (e *entry) position() (Position, bool) {
	g, v := e.topic.group, &e.committed
	at := Position{
		Group: g.name, Partition: topic.Partition{Topic: e.topic.name, Index: e.partition}, Offset: v.offset,
		IsMarked: v.metadata == PipelineMark || v.metadata == sentMark, WasJoined: !g.records.isEmpty(),
	}
	return at, e.isCommitted() && v.offset >= 0 && g.records.memberCount() == 0
}

// EachPosition calls visit for every Position in some partitions, with locks held. It looks only at the groups of their
// topics. If it cannot read some offsets, it visits the others and returns an error.
func (s *Store) EachPosition(ctx context.Context, partitions []topic.Partition, visit func(Position)) (err error) {
	for p := range s.present() {
		err = errors.Join(err, s.eachPosition(ctx, p, partitions, visit))
	}
	return err
}

func (s *Store) eachPosition(ctx context.Context, p *partition, partitions []topic.Partition, visit func(Position)) error {
	if _, err := s.follow(ctx, p); err != nil {
		return err
	}
	defer p.mu.Unlock()
	for _, tp := range partitions {
		for of := p.table.byTopic[tp.Topic]; of != nil; of = of.next {
			i, hasEntry := of.find(tp.Index)
			if !hasEntry {
				continue
			}
			if at, found := of.entries[i].position(); found {
				visit(at)
			}
		}
	}
	return nil
}

// Advance replaces each Position in some partitions by the offset that to returns for it, if that is higher. to is called
// with locks held. The offsets keep their metadata and their age. Advance returns once its changes are on the disk, in
// either durability mode, because the records at the old offsets are about to be deleted.
//
// It leaves an offset that a commit is about to replace, and then reports that it is not done.
func (s *Store) Advance(ctx context.Context, partitions []topic.Partition, to func(Position) int64) (isDone bool, err error) {
	isDone = true
	for p := range s.present() {
		isBusy, failed := s.advance(ctx, p, partitions, to)
		isDone = isDone && !isBusy && failed == nil
		err = errors.Join(err, failed)
	}
	return isDone, err
}

func (s *Store) advance(ctx context.Context, p *partition, partitions []topic.Partition, to func(Position) int64) (isBusy bool, err error) {
	behind := map[string][]topic.Partition{}
	err = s.eachPosition(ctx, p, partitions, func(at Position) {
		if to(at) > at.Offset {
			behind[at.Group] = append(behind[at.Group], at.Partition)
		}
	})
	if err != nil || len(behind) == 0 {
		return false, err
	}
	_, err = s.rewrite(ctx, p, slices.Sorted(maps.Keys(behind)), func(g *groupState, r *rewrite) {
		for _, tp := range behind[g.name] {
			e := g.entry(tp.Topic, tp.Index)
			if e == nil {
				continue
			}
			at, found := e.position()
			offset := to(at)
			if !found || offset <= at.Offset { // The offset has changed meanwhile.
				continue
			}
			if e.pending != nil || r.isUnread(e) {
				isBusy = true
				continue
			}
			r.recommit(e, offset, e.committed.commitMs)
		}
	})
	if err != nil {
		return isBusy, err
	}
	return isBusy, s.sync(ctx, p)
}
