package txnsim

import (
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/txn"
)

// lateMax is how many answered requests are kept to be sent again.
const lateMax = 40

func (h *history) remember(r request) {
	if len(h.late) == lateMax {
		h.late = h.late[1:]
	}
	h.late = append(h.late, r)
}

// resendLate sends a request or a marker again that was answered long ago. It must have no
// effect.
func (h *history) resendLate() {
	if len(h.late) == 0 {
		return
	}
	switch r := h.late[h.rng.IntN(len(h.late))]; {
	case !r.end:
		h.lateBatch()
	case r.transaction.client.tv2 && h.chance(0.4):
		h.lateMarker(r)
	case r.transaction.client.tv2: // in version 1 it would end the next transaction, which is why version 2 exists
		h.lateEnd(r)
	}
}

// retryLast sends the last five batches of every producer again.
func (h *history) retryLast() {
	for _, tp := range h.partitions {
		l, err := owner.Inside(h.store).Log(tp)
		if err == nil {
			err = rig.RetryLast(h.ctx, l)
		}
		if err != nil {
			h.fail("%v", err)
		}
	}
}

func (h *history) lateBatch() {
	if len(h.late) == 0 {
		return
	}
	r := h.late[h.rng.IntN(len(h.late))]
	if r.batch == nil || h.disk.InSync && r.transaction.client == h.acting { // it would wait for itself
		return
	}
	h.count.Late++
	c := r.transaction.client
	got, err := rig.Append(h.ctx, h.store, r.tp, r.batch, oncelog.AppendOptions{TransactionalID: c.id, Verify: !c.tv2, NoWait: true})
	h.tracef("late: batch of %s: %+v, %v", r.transaction, got, err)
	if err == nil && !got.Duplicate {
		if !r.transaction.settled && c.identity == r.identity {
			// A crash lost the batch, the id was not initialised since, and it is accepted now
			// as if it was sent for the first time. The client does not know that.
			c.restart()
			return
		}
		h.fail("a batch of %s is appended again, at %d", r.transaction, got.BaseOffset)
	}
}

func (h *history) lateEnd(r request) {
	h.count.Late++
	c := r.transaction.client
	got, err := h.store.Transactions().End(h.ctx, c.id, r.identity, txn.EndOptions{Commit: r.commit, TV2: true})
	h.tracef("late: end %v of %s: %v, %v", r.commit, r.transaction, got, err)
	switch {
	case err != nil:
		if c.ready && c.identity == r.identity && errors.Is(err, txn.ErrOutcomeUnknown) {
			c.restart()
		}
	case got != r.next:
		h.fail("late: end %v of %s was answered %v, now %v", r.commit, r.transaction, r.next, got)
	}
}

// lateMarker writes a marker again that the end of a transaction wrote.
func (h *history) lateMarker(r request) {
	h.count.Late++
	m := txn.MarkerRequest{Producer: r.next, Commit: r.commit, Timestamp: h.now, TV2: true}
	for _, tp := range h.partitions {
		if _, ok := r.transaction.first[tp]; ok {
			m.Partitions = append(m.Partitions, tp)
		}
	}
	if len(m.Partitions) == 0 || r.next.ID != r.identity.ID {
		return
	}
	m.Partitions = m.Partitions[:1]
	errs := h.store.Transactions().WriteMarkers(h.ctx, []txn.MarkerRequest{m})
	h.tracef("late: marker %v of %s in %v: %v", r.commit, r.transaction, m.Partitions, errs)
}
