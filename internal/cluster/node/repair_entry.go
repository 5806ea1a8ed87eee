package node

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// An entry that refers to a damaged segment cannot be read. Giving it up for a copy of the store would need a node that
// serves, and after a crash of all nodes each may lack another entry. The node therefore repairs the entry: it asks the
// others for it, which they can answer from their Raft logs without a leader or a store. If their own copies are damaged
// too, they send the batches that are left; see raftlog/repair.go.
//
// One rule decides when such an entry is given up instead: a store that serves must have applied it. That is the node's
// own store, or, after no node has sent the entry, another one. Until then the keeper waits, and Raft rests if it needs
// the entry.

// kindEntry is the request for an entry of the Raft log. A frame with its data follows the reply.
const kindEntry = "entry"

// repairPause is how long a node waits after no other node has sent an entry. The others can elect a leader meanwhile.
const repairPause = 3 * time.Second

// lacksEntry is what the node waits for meanwhile.
const lacksEntry = "another node to send batches that are damaged in its newest records. Start all nodes"

// entryLastResort follows lacksEntry once the repair has failed for lastResortDelay.
const entryLastResort = ". If that lasts, stop them, run 'oncelog cluster detach' and 'oncelog repair' on a copy of each directory, " +
	"and start a new cluster from the one with the most records"

// errRepairing reports that Raft needs an entry that is being repaired.
var errRepairing = errors.New("an entry of the Raft log is being repaired")

// entryRepair is what the keeper and the loop share with the task that repairs. Node.mu guards it.
type entryRepair struct {
	wanted       *raftlog.EntryError // nil: there is nothing to do
	givenUp      raftlog.ID
	failingSince time.Time // zero unless the last attempt has failed
}

// hasRepairFailedForLong reports whether the operator should learn of entryLastResort.
func (l *loop) hasRepairFailedForLong() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := l.entryRepair.failingSince
	return !since.IsZero() && l.now.Sub(since) >= lastResortDelay
}

// awaitsRepair reports whether a damaged entry must be waited for, and then has it repaired.
func (n *Node) awaitsRepair(damage *raftlog.EntryError) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(damage.Segments) == 0 || damage.Index <= n.holding.applied || damage.ID == n.entryRepair.givenUp {
		return false
	}
	if w := n.entryRepair.wanted; w == nil || damage.Index <= w.Index { // The store needs the earlier one first.
		n.entryRepair.wanted = damage
		n.repairer.ring()
	}
	return true
}

// showRepair makes the status of the node say whether the keeper waits for an entry.
func (k *keeper) showRepair(waits bool) {
	switch {
	case waits:
		k.hold(func(h *holding) { h.trouble = lacksEntry })
	case k.awaitsEntry:
		k.hold(func(h *holding) { h.trouble = "" })
	}
	k.awaitsEntry = waits
}

// restForRepair ends Raft until an entry is repaired, or it is time to look for it again.
func (l *loop) restForRepair() {
	l.rest()
	l.resumeAt = l.tasks.now().Add(repairPause)
	l.lacks = lacksEntry
}

// endRestForRepair has the next tick start Raft again.
func (l *loop) endRestForRepair() {
	if l.raft == nil && l.lacks == lacksEntry {
		l.resumeAt = l.now
	}
}

// repairWanted makes one attempt to repair the entry that was last asked for. Those who need it ask again.
func (n *Node) repairWanted() error {
	n.mu.Lock()
	damage := n.entryRepair.wanted
	n.mu.Unlock()
	if damage == nil {
		return nil
	}
	failure := n.repair(damage)
	isRepaired := failure == nil
	isGivenUp := !isRepaired && n.isAppliedElsewhere(damage.Index)

	n.mu.Lock()
	if n.entryRepair.wanted.ID == damage.ID {
		n.entryRepair.wanted = nil
	}
	if isGivenUp {
		n.entryRepair.givenUp = damage.ID
	}
	if isRepaired || isGivenUp {
		n.entryRepair.failingSince = time.Time{}
	} else if n.entryRepair.failingSince.IsZero() {
		n.entryRepair.failingSince = n.tasks.now()
	}
	n.mu.Unlock()
	if isRepaired || isGivenUp {
		n.keeper.ring()
		n.inbox.post((*loop).endRestForRepair)
		return nil
	}
	n.inbox.post(func(l *loop) {
		l.warn(EventDamage, fmt.Sprintf("node %d has found no node that can complete an entry: %v; %v", l.o.Node, damage, failure))
	})
	n.tasks.sleep(n.running, repairPause/3)
	return nil
}

// repair asks the other nodes for an entry until it is whole. It returns nil if the log no longer lacks the entry, and
// otherwise says why each attempt has failed.
func (n *Node) repair(damage *raftlog.EntryError) error {
	var failures []string
	for _, m := range n.Status().Members {
		if m.Node == n.o.Node || !m.Alive {
			continue
		}
		data, err := n.askEntry(m.Node, damage.ID)
		if err == nil {
			leave := n.tasks.alone()
			err = n.log.Repair(damage.ID, data)
			leave()
		}
		if err == nil {
			n.event(EventDamage, "node %d has repaired an entry from node %d: %v", n.o.Node, m.Node, damage)
		}
		if err == nil || errors.Is(err, raftlog.ErrTrimmed) {
			return nil
		}
		failures = append(failures, fmt.Sprintf("with node %d: %v", m.Node, err))
	}
	if len(failures) == 0 {
		return errors.New("no other node is reachable")
	}
	return errors.New(strings.Join(failures, "; "))
}

// isAppliedElsewhere reports whether another node serves, and could send a copy that has an entry.
func (n *Node) isAppliedElsewhere(index uint64) bool {
	for _, m := range n.Status().Members {
		if m.Node != n.o.Node && m.Alive && serves(m.State) && m.Applied >= index {
			return true
		}
	}
	return false
}

func (n *Node) askEntry(node int32, id raftlog.ID) ([]byte, error) {
	s, err := n.dial(n.running, node)
	if err != nil {
		return nil, err
	}
	defer s.close()
	if _, err := s.begin(n.signed(request{Kind: kindEntry, Index: id.Index, Term: id.Term})); err != nil {
		return nil, err
	}
	return s.read(nil, replica.EntryBytesMax)
}

func (n *Node) serveEntry(s *stream, r request) error {
	data, shares, err := n.readEntry(raftlog.ID{Index: r.Index, Term: r.Term})
	defer shares.Release()
	if sendErr := s.writeJSON(replyOf(err)); sendErr != nil || err != nil {
		return sendErr
	}
	return s.write(data)
}

// readEntry returns the data of an entry, or what is left of it. It is valid until the shares are released.
func (n *Node) readEntry(id raftlog.ID) ([]byte, raftlog.Shares, error) {
	entries, shares, err := n.log.Read(id.Index, id.Index+1, 0)
	if errors.Is(err, raftlog.ErrDamaged) {
		data, err := n.log.Remains(id)
		return data, nil, err
	}
	if err != nil {
		return nil, nil, err
	}
	if entries[0].GetTerm() != id.Term {
		return nil, shares, fmt.Errorf("node %d has entry %d of another term", n.o.Node, id.Index)
	}
	return entries[0].Data, shares, nil
}
