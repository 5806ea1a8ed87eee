package node

import (
	"errors"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// The Raft log has a copy of every record, and its files keep old bytes when they are used again. When the
// store has removed records, the node therefore continues the log in a new file, has the store record its
// index, and deletes all earlier files.
//
// The log also keeps a link to each removed segment to which an entry refers. A segment with deleted records may be
// removed or rewritten much later, so the store offers no further portion of it. The erasure then covers all entries
// that refer to it, and no link outlasts it. A second erasure after the rewrite would come too late.
//
// By default a removal waits up to 3 s for its erasure, which waits up to 10 s for a member that has just gone down.
// That leaves 2 s of the promised 15 s for the work.
const (
	// eraseIntervalMin is the shortest time between two erasures, and between startup and the first one.
	eraseIntervalMin = 3 * time.Second
	// eraseAbsenceMin is the shortest time for which an erasure waits for a member that is down, which then needs a copy.
	eraseAbsenceMin = 10 * time.Second
	// eraseAbsenceMax is the longest time for which an erasure waits for such a member.
	eraseAbsenceMax = 10 * time.Minute
	// eraseMargin is the part of a longer ErasureTime that is left for the work.
	eraseMargin = 5 * time.Second
	// eraseWaitMax is how long it waits for a member that is catching up. A copy is followed by the entries
	// that were committed meanwhile, so without them a large store would never catch up.
	eraseWaitMax = time.Hour
	// eraseRetry is the time until an erasure that has found no space is tried again.
	eraseRetry = 10 * time.Second
)

// erasure is what the loop knows of removed records that may still be in the Raft log.
type erasure struct {
	requests int64     // holding.erasures when the last erasure began
	began    time.Time // of that erasure
	upTo     uint64    // the files with the entries up to this one are being deleted; 0: none are
	retryAt  time.Time // no erasure begins before this time
}

// removalWatch asks the loop for an erasure after the store has removed records, at most once in the interval.
type removalWatch struct {
	at       time.Time // of startup or of the last request, which the other fields describe
	store    *opening
	removals int64
}

// look counts a newly opened store as a removal too, because the one before it may have left some.
func (w *removalWatch) look(n *Node, o *opening) {
	_, h := n.shared()
	// A copy can replace records too. The log may get those only later, while it catches up with the store.
	removals := o.Removals() + h.copies + h.heals
	isNew := o != w.store || removals != w.removals
	now := n.tasks.now()
	interval, _ := n.erasureTimes()
	if isNew && now.Sub(w.at) >= interval {
		*w = removalWatch{at: now, store: o, removals: removals}
		n.hold(func(h *holding) { h.erasures++ })
	}
}

// rollWatch ends the segments whose deleted records keep bulk data from being written once. It does so at most once in
// eraseIntervalMin, so that a client that deletes after each batch does not get a segment for each.
type rollWatch struct{ notBefore time.Time }

func (w *rollWatch) look(n *Node, o *opening) {
	now := n.tasks.now()
	if now.Before(w.notBefore) || !o.NeedsRolls() {
		return
	}
	w.notBefore = now.Add(eraseIntervalMin)
	leave := n.tasks.alone()
	o.RollForPortions()
	leave()
}

// erasureTimes divides the time within which the store promises to erase a record. A removal waits for the interval
// until an erasure begins, and that erasure waits for a member that is down until it has been absent for long.
//
// With the default of 15 s, a longer restart during a deletion therefore makes that member copy what it has missed.
// Waiting for minutes in every cluster would keep deleted records on the running nodes for that long.
func (n *Node) erasureTimes() (interval, absence time.Duration) {
	promised := n.o.Store.ErasureTime - eraseMargin
	absence = max(eraseAbsenceMin, min(promised/2, eraseAbsenceMax))
	return max(eraseIntervalMin, promised-absence), absence
}

// beginErasure begins an erasure if one is due.
func (l *loop) beginErasure() error {
	e := &l.erasure
	if e.upTo > 0 && l.log.HasRetired() {
		return nil
	}
	e.upTo = 0
	_, h := l.shared()
	if h.erasures == e.requests || l.state.StoreAhead || l.now.Before(e.retryAt) {
		return nil
	}
	ready, err := l.log.PrepareRetire()
	if ready {
		if err := l.awaitFlushes(0); err != nil {
			return err
		}
		if ready, err = l.log.PrepareRetire(); ready { // Those writes may have ordered a larger file.
			err = l.log.Retire()
		}
	}
	if errors.Is(err, raftlog.ErrNoRoom) {
		e.retryAt = l.now.Add(eraseRetry)
		return nil
	} else if err != nil || !ready { // Without an error, the next tick looks again.
		return err
	}
	_, last := l.log.Bounds()
	*e = erasure{requests: h.erasures, began: l.now, upTo: last.Index}
	return nil
}

// erasable returns the index up to which an erasure gives up entries that other members may need.
func (l *loop) erasable() uint64 {
	e := &l.erasure
	if e.upTo == 0 || l.now.Sub(e.began) > eraseWaitMax {
		return e.upTo
	}
	_, absence := l.erasureTimes()
	hasJustStarted := l.now.Sub(l.started) < absence // The other members may be starting too.
	return min(e.upTo, l.neededBy(func(m protocol.Member, x *contact) bool {
		if m.Standby && l.now.Sub(e.began) >= absence { // However slow its link is, it counts as down by now.
			return false
		}
		return hasJustStarted || l.now.Sub(x.heard) < absence
	}))
}
