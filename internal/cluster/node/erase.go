package node

import (
	"errors"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// The Raft log has a copy of every record, and its files keep old bytes when they are used again. When the
// store has removed records, the node therefore continues the log in a new file, has the store record its
// index, and deletes all earlier files.
const (
	// eraseInterval is the shortest time between two erasures, and between startup and the first one. It is also the
	// shortest time for which an erasure waits for a member that is down, which then needs a copy.
	eraseInterval = 10 * time.Second
	// eraseMargin is the part of the store's ErasureTime that is left for the work.
	eraseMargin = 5 * time.Second
	// eraseAbsenceMax is the longest time for which an erasure waits for such a member.
	eraseAbsenceMax = 10 * time.Minute
	// eraseWaitMax is how long it waits for a member that is catching up. A copy is followed by the entries
	// that were committed meanwhile, so without them a large store would never catch up.
	eraseWaitMax = time.Hour
)

// erasure is what the loop knows of removed records that may still be in the Raft log.
type erasure struct {
	removals int64     // the count of the store when the last erasure began
	began    time.Time // zero: none has begun since startup
	upTo     uint64    // the files with the entries up to this one are being deleted; 0: none are
}

// removalWatch passes the removals of the store to the loop.
type removalWatch struct {
	store *opening
	count int64
}

// look counts a newly opened store as a removal too, because the one before it may have left some.
func (w *removalWatch) look(n *Node, o *opening) {
	if now := (removalWatch{o, o.Removals()}); now != *w {
		*w = now
		n.hold(func(h *holding) { h.removals++ })
	}
}

// erasureTimes divides the time within which the store promises to erase a record. A removal waits for the interval
// until an erasure begins, and that erasure waits for a member that is down until it has been absent for long.
//
// With the default of 15 s, a longer restart during a deletion therefore makes that member copy what it has missed.
// Waiting for minutes in every cluster would keep deleted records on the running nodes for that long.
func (l *loop) erasureTimes() (interval, absence time.Duration) {
	promised := l.o.Store.ErasureTime - eraseMargin
	absence = max(eraseInterval, min(promised/2, eraseAbsenceMax))
	return max(eraseInterval, promised-absence), absence
}

// beginErasure begins an erasure if one is due.
func (l *loop) beginErasure() error {
	e := &l.erasure
	if e.upTo > 0 && l.log.HasRetired() {
		return nil
	}
	e.upTo = 0
	_, h := l.shared()
	// A copy can replace records too. The log may get those only later, while it catches up with the store.
	removals := h.removals + h.copies + h.heals
	interval, _ := l.erasureTimes()
	if l.now.Sub(l.started) < interval || l.now.Sub(e.began) < interval || l.state.StoreAhead || removals == e.removals {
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
		e.began = l.now.Add(eraseInterval - interval) // it is tried again after eraseInterval
		return nil
	} else if err != nil || !ready { // Without an error, the next tick looks again.
		return err
	}
	_, last := l.log.Bounds()
	*e = erasure{removals: removals, began: l.now, upTo: last.Index}
	return nil
}

// erasable returns the index up to which an erasure gives up entries that other members may need.
func (l *loop) erasable() uint64 {
	e := &l.erasure
	if e.upTo == 0 || l.now.Sub(e.began) > eraseWaitMax {
		return e.upTo
	}
	_, absence := l.erasureTimes()
	return min(e.upTo, l.neededBy(func(x *contact) bool { return l.now.Sub(x.heard) < absence }))
}
