package offsets

import (
	"context"
	"errors"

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

// EachPosition calls visit for every Position, with locks held. If it cannot read some partitions, it visits the others
// and returns an error.
func (s *Store) EachPosition(ctx context.Context, visit func(Position)) (err error) {
	for p := range s.present() {
		_, failed := s.names(ctx, p, func(g *groupState) bool {
			return g.any(func(e *entry) bool {
				if at, found := e.position(); found {
					visit(at)
				}
				return false
			})
		})
		err = errors.Join(err, failed)
	}
	return err
}

// Advance replaces each Position by the offset that to returns for it, if that is higher. to is called with locks held.
// The offsets keep their metadata and their age. Advance returns once its changes are on the disk, in either durability
// mode, because the records at the old offsets are about to be deleted.
//
// It leaves an offset that a commit is about to replace, and then reports that it is not done.
func (s *Store) Advance(ctx context.Context, to func(Position) int64) (isDone bool, err error) {
	isDone = true
	for p := range s.present() {
		isBusy, failed := s.advance(ctx, p, to)
		isDone = isDone && !isBusy && failed == nil
		err = errors.Join(err, failed)
	}
	return isDone, err
}

func (s *Store) advance(ctx context.Context, p *partition, to func(Position) int64) (isBusy bool, err error) {
	target := func(e *entry) (offset int64, moves bool) {
		at, found := e.position()
		if !found {
			return 0, false
		}
		offset = to(at)
		return offset, offset > at.Offset
	}
	names, err := s.names(ctx, p, func(g *groupState) bool {
		return g.any(func(e *entry) bool {
			_, moves := target(e)
			return moves
		})
	})
	if err != nil || len(names) == 0 {
		return false, err
	}
	_, err = s.rewrite(ctx, p, names, func(g *groupState, r *rewrite) {
		g.any(func(e *entry) bool {
			offset, moves := target(e)
			if moves && (e.pending != nil || r.isUnread(e)) {
				isBusy = true
			} else if moves {
				r.recommit(e, offset, e.committed.commitMs)
			}
			return r.more
		})
	})
	if err != nil {
		return isBusy, err
	}
	return isBusy, s.sync(ctx, p)
}
