package table

import (
	"context"
	"slices"
	"time"
)

// This file has the rules by which a join keeps up with transactions that put its keys.
//
// A pipeline that cannot replay would end again and again beside such a feed, and one that replays would keep losing to writers
// that ignore claims. So these pipelines reserve the keys that they join with, and a writer waits until their transaction has
// ended. The writer then has precedence: the pipeline begins its next transaction only when the writer has passed its first
// check, if necessary in a further run. Like claims, reservations only ensure progress. Each wait for one has a limit, and the
// check does not rely on them.

const (
	// reservationTime is how long writers wait for one transaction at most, so that a handler that hangs does not keep its keys.
	reservationTime = claimTime
	// givingWayTime is how long a pipeline waits for a writer at most.
	givingWayTime = time.Second
)

// precedence is closed when the pipelines for which a writer has waited may go on.
type precedence chan struct{}

// reservation is what a writer has to wait for.
type reservation struct {
	ended    <-chan struct{}
	deadline time.Time
}

// reserves reports whether a join makes writers wait. A pipeline that cannot replay has to decide that before it knows
// whether its transaction will be checked.
func (v *View) reserves() bool {
	w := v.work
	if !w.Pipeline.CannotReplay {
		return w.isRerun
	}
	if w.Pipeline.HasSeveralTables {
		return true
	}
	_, readsSeveral := v.table.joins.severalReads.Load(w.Pipeline.Group)
	return readsSeveral
}

// Begin precedes each transaction of a pipeline. It gives way to the writers that have waited for the last one, while the
// pipeline has no reservation for which they could be waiting.
func (w *Work) Begin(ctx context.Context, isRerun bool) {
	w.isRerun = isRerun
	if len(w.waiters) == 0 {
		return
	}
	deadline := time.Now().Add(givingWayTime)
	for _, p := range w.waiters {
		awaitClosed(ctx, p, deadline)
	}
	w.waiters = nil
}

// enterAndCheck precedes the append. After a conflict, the next run of the transaction inherits its precedence.
func (w *Work) enterAndCheck(ctx context.Context, by Attempt) error {
	var own precedence
	err := w.enter(ctx, by, &own)
	if err == nil {
		err = w.check(ctx, by, beforeAppend)
	}
	if lost, isConflict := err.(*Conflict); isConflict && by.IsRepeated {
		lost.precedence = own
		return err
	}
	if own != nil {
		close(own)
	}
	by.Claims.endPrecedence()
	return err
}

// enter lists the transaction among the writers of the tables that it changes, until EndCommit. It first waits for the
// reservations of its keys. It is in no list meanwhile, so no join waits for it while it waits for a join.
func (w *Work) enter(ctx context.Context, by Attempt, own *precedence) error {
	w.isCommitting = true
	for i := 0; i < len(w.views); i++ {
		v := w.views[i]
		if v.puts == 0 {
			continue
		}
		reserved, r := v.tryEnter(by, own)
		if reserved == nil {
			continue
		}
		if by.SharesProducer {
			lost := newConflict(by, w.views, v, reserved, nil)
			lost.reservation = r
			return lost
		}
		w.leaveWriters()
		awaitClosed(ctx, r.ended, r.deadline)
		if err := ctx.Err(); err != nil {
			return err
		}
		i = -1
	}
	return nil
}

// tryEnter lists the view among the writers of its table, and returns nil. If a row is reserved, it returns that instead, and
// leaves own with the join. It creates own if that is nil.
func (v *View) tryEnter(by Attempt, own *precedence) (*row, reservation) {
	j := v.table.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	reserved, reader := v.firstReservedLocked(by)
	if reserved == nil {
		v.enterLocked()
		return nil, reservation{}
	}
	if *own == nil {
		*own = make(precedence)
	}
	if reader.givesWayAt.IsZero() {
		reader.givesWayAt = time.Now().Add(reservationTime)
	}
	reader.waiters = append(reader.waiters, *own)
	return reserved, reservation{reader.leavingLocked(), reader.givesWayAt}
}

// firstReservedLocked returns a row for which a writer must wait, and the view of the join that has reserved it.
func (v *View) firstReservedLocked(by Attempt) (*row, *View) {
	for _, reader := range v.table.joins.readers {
		hasGivenWay := !reader.givesWayAt.IsZero() && !time.Now().Before(reader.givesWayAt)
		if hasGivenWay || !v.work.waitsFor(reader.work.Pipeline, by) {
			continue
		}
		for i := range v.rows {
			if r := &v.rows[i]; r.isPut && reader.keys[r.digest].isReserved {
				return r, reader
			}
		}
	}
	return nil, nil
}

// waitsFor reports whether a writer respects the reservations of a pipeline.
func (w *Work) waitsFor(p Pipeline, by Attempt) bool {
	switch {
	case p.Group == w.Pipeline.Group, p.Group == by.Inside:
		return false
	case by.IsRepeated: // To a pipeline that replays, it gives way because of that pipeline's claims.
		return p.CannotReplay
	}
	// If each of the two has read what the other changes, waiting would only choose the loser, or be a deadlock.
	return !slices.ContainsFunc(w.views, func(v *View) bool { return v.isRead && v.table.isChangedBy(p.Group) })
}

// awaitClosed reports whether a channel was closed before a deadline, and before ctx ended.
func awaitClosed(ctx context.Context, c <-chan struct{}, deadline time.Time) bool {
	late := time.NewTimer(time.Until(deadline))
	defer late.Stop()
	select {
	case <-c:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}
