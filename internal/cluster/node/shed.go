package node

import (
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A node whose store has run full goes on taking entries, because the cluster may need it for a majority. It cannot
// apply them, and they would take all space that a deletion frees, so that no copy would ever fit. While the store
// lacks space for a copy or for opening, the loop therefore sheds entries: it gives them up, and a copy replaces them.
//
// These rules keep that safe:
//
//   - Only committed entries are given up, and only if a majority of the voters has them without this node. The cluster
//     then survives as many losses as if this node had never got them.
//   - A node counts for that majority only while it serves, and a node sheds only after the others have stopped counting
//     on its last greeting of that kind. So two nodes do not give up an entry because the other one has it.
//   - The log keeps its last index and term, so the node votes as before. It can win an election, but its store neither
//     applies entries nor leads before a copy has reached the first entry that is left. That also holds after a restart.
//
// The node could refuse entries instead. It would then free nothing that it has taken before, and would be far behind
// when the cluster needs it. The log keeps two small files for that, and alternates between them.

// shedding is what the loop knows for that.
type shedding struct {
	isAsked  bool      // by the keeper, which applies no entries meanwhile
	isActive bool      // a majority served without this node at the last tick
	isLogged bool      // entries were given up since the keeper has asked
	servedAt time.Time // when the node last reported to the others that it serves
}

// lacksSpace reports whether an error of the store means that its own disk is full.
func lacksSpace(err error) bool {
	return errors.Is(err, replica.ErrNoSpaceForCopy) || vfs.IsFull(vfs.SyncCause(err))
}

// setShedding begins or ends the shedding. After it has ended, the loop gives up no entry that the store needs.
func (k *keeper) setShedding(on bool) {
	if k.sheds != on {
		k.sheds = on
		k.inLoop(k.keeping, func(l *loop) {
			l.shedding = shedding{isAsked: on, servedAt: l.shedding.servedAt}
		})
	}
}

// shed runs at each tick, also while Raft rests. A standby gives up no entry, because a failover may need it.
func (l *loop) shed() error {
	s := &l.shedding
	var upTo uint64
	if s.isAsked && !l.isStandby() && l.state.Begun && l.now.Sub(s.servedAt) > contactTimeout {
		upTo = min(l.commit, l.heldElsewhere())
	}
	s.isActive = upTo > 0
	l.log.KeepSmall(s.isActive)
	if !s.isActive {
		return nil
	}
	// If the store has applied all of them, it could continue without a copy, and would lack them after a crash.
	if _, h := l.shared(); upTo > h.applied {
		l.log.Discard(upTo)
		if !s.isLogged {
			s.isLogged = true
			l.event(EventFull, "node %d gives up entries of its Raft log that a majority has without it, to make space for a copy of the store", l.o.Node)
		}
	}
	if err := l.trim(); err != nil {
		return err
	}
	return l.shrinkLog()
}

// heldElsewhere returns the index up to which a majority of the voters has the committed entries without this node,
// or 0 if no such majority serves.
func (l *loop) heldElsewhere() uint64 {
	members := l.contacts.newest
	var held []uint64
	for _, m := range members.List {
		g := l.replicaOf(m)
		if m.Node == l.o.Node || !m.Voter || g == nil {
			continue
		}
		if serves(g.State) && g.Damaged == 0 && g.Lacks == 0 {
			held = append(held, min(g.Applied, g.Last)) // A copy can take a store beyond its log.
		}
	}
	if len(held) < members.Majority() {
		return 0
	}
	slices.Sort(held)
	return held[len(held)-members.Majority()]
}

// shrinkLog continues the log in a small file. Without space for that, the next tick tries again.
func (l *loop) shrinkLog() error {
	ready, err := l.log.PrepareShrink()
	if ready {
		if err := l.awaitFlushes(0); err != nil {
			return err
		}
		if ready, err = l.log.PrepareShrink(); ready { // Those writes may have ordered another file.
			err = l.log.Shrink()
		}
	}
	if errors.Is(err, raftlog.ErrNoRoom) {
		return nil
	}
	return err
}
