package txnsim

import (
	"errors"
	"path/filepath"
	"syscall"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// failsJournal reports whether the lives of the history with this seed may end with a failed journal.
func failsJournal(seed uint64) bool { return seed%5 == 2 }

// scratch is the topic that is deleted after the journal has failed.
const scratch = "scratch"

// mayFailJournal sometimes ends a life with a commit in which a sync of the journal fails. Before the process dies, it
// deletes a topic and tries to reopen some partitions. The next life checks that the transaction is whole or absent.
func (h *history) mayFailJournal() {
	journaled := !h.options.Direct && h.options.Durability == oncelog.DurabilityFsync
	if !failsJournal(h.seed) || !journaled || !h.mortal || !h.warm || h.disk.Dead {
		return
	}
	h.disk.CrashAt, h.mortal = rig.Never, false
	h.createScratch()
	c := h.pickClient()
	if !h.fillTransaction(c) {
		return
	}
	h.count.FailedJournals++
	syncs := h.rng.IntN(3) // that still succeed
	h.disk.Before = func(op faultfs.Op) error {
		if op.Kind != faultfs.Sync || filepath.Base(op.Name) != "oncelog.journal" {
			return nil
		}
		syncs--
		if syncs < 0 {
			return syscall.EIO
		}
		return nil
	}
	t := c.current
	t.outcome = outcomeUnknown
	o := txn.EndOptions{Commit: true, TV2: c.tv2, Async: true} // Otherwise it may wait for the markers.
	_, err := h.store.Transactions().End(h.ctx, c.id, t.identity, o)
	h.tracef("%s: commit of %s while the journal fails: %v", c.id, t, err)
	if err == nil {
		h.setOutcome(t, true)
	}
	c.restart()
	h.tracef("delete %s: %v", scratch, h.store.DeleteTopic(h.ctx, scratch))
	for _, tp := range h.everyPartition() {
		if h.chance(0.5) {
			h.tracef("reopen %s: %v", tp, h.store.Reopen(h.ctx, tp))
		}
	}
	h.disk.Die(faultfs.Op{})
}

// createScratch creates the topic scratch, and appends to it, so that it uses the journal.
func (h *history) createScratch() {
	err := h.store.CreateTopic(h.ctx, scratch, oncelog.TopicConfig{})
	if err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
		h.fail("create %s: %v", scratch, err)
	}
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(h.now, nil, nil)
	b, err := w.Finish()
	if err == nil {
		_, err = h.store.Append(h.ctx, oncelog.TopicPartition{Topic: scratch}, b, oncelog.AppendOptions{})
	}
	if err != nil {
		h.fail("append to %s: %v", scratch, err)
	}
}

// fillTransaction gives a client a transaction with records in all partitions, and reports whether that has worked.
func (h *history) fillTransaction(c *client) bool {
	if !c.ready || c.maybeFenced {
		h.initialise(c)
	}
	if !c.ready || c.maybeFenced {
		return false
	}
	if c.current == nil {
		h.begin(c)
	}
	for _, tp := range h.partitions {
		if c.current != nil {
			h.sendTo(c, tp, false)
		}
	}
	return c.current != nil
}
