package txnsim

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/txn"
)

// failsSyncs reports whether the history with this seed has commits in which the sync of one log fails.
func failsSyncs(seed uint64) bool { return seed%5 == 1 }

// commitWithFailedSync commits a transaction while a sync of one log fails, and loses its data, its decision, a marker or
// its completion. The program reopens that log, and the client repeats its request.
func (h *history) commitWithFailedSync(c *client) {
	wasMortal, crashes := h.mortal, h.disk.CrashAt != rig.Never
	h.disk.CrashAt, h.mortal = rig.Never, false
	h.alone(func() { h.failSync(c) })
	h.mortal = wasMortal
	if crashes {
		h.crashSoon(100)
	}
}

func (h *history) failSync(c *client) {
	if !c.ready || c.maybeFenced {
		h.initialise(c)
	}
	if !c.ready || c.maybeFenced {
		return
	}
	if err := h.store.Sync(h.ctx); err != nil { // Only this transaction is to lose something.
		h.fail("sync: %v", err)
	}
	all := h.everyPartition()
	tp := all[h.rng.IntN(len(all))]
	// Only this goroutine can reopen the log, so End must not wait for that.
	calling, cancel := context.WithCancel(h.ctx)
	defer cancel()
	losing := &rig.LosingSync{Mem: h.disk.Mem, Dir: tp.String(), Skip: 1 << 30, Failed: cancel}
	h.disk.Before = losing.Before
	defer func() { h.disk.Before = nil }()
	if !h.fillTransaction(c) {
		return
	}
	h.offsets(c)
	t := c.current
	if t == nil {
		return
	}
	losing.Skip = h.rng.IntN(2)
	t.outcome = outcomeUnknown
	o := txn.EndOptions{Commit: true, TV2: c.tv2, Async: h.chance(0.3), Durability: oncelog.DurabilityFsync}
	next, err := h.store.Transactions().End(calling, c.id, t.identity, o)
	h.disk.Before = nil
	h.tracef("%s: commit of %s, async %v, failed sync of %s %v: %v", c.id, t, o.Async, tp, losing.HasFailed(), err)
	if losing.HasFailed() {
		h.count.FailedSyncs++
		h.reopen(tp)
	} else if err != nil {
		h.fail("%s: commit: %v", c.id, err)
	}
	if err != nil {
		next, err = h.store.Transactions().End(h.ctx, c.id, t.identity, o)
		h.tracef("%s: commit once more: %v", c.id, err)
	}
	if err != nil {
		if !errors.Is(err, txn.ErrProducerFenced) && !errors.Is(err, txn.ErrInvalidIDMapping) && txn.ClassOf(err) != txn.ClassAbortable {
			h.fail("%s: commit after %s was reopened: %v", c.id, tp, err)
		}
		t.outcome = aborted
		c.restart()
		return
	}
	h.setOutcome(t, true)
	if c.tv2 {
		h.given(next)
	}
	c.current, c.identity = nil, next
	h.checkAll()
}

// reopen reopens a failed log, and lets the coordinator complete its transactions.
func (h *history) reopen(tp oncelog.TopicPartition) {
	for _, c := range h.clients { // A log that has lost visible records aborts its transactions.
		c.maybeFenced = true
	}
	if err := h.store.Reopen(h.ctx, tp); err != nil {
		h.fail("reopen %s: %v", tp, err)
	}
	h.store.Work(h.ctx)
	h.warm = false // The next append there may have to create a file.
}
