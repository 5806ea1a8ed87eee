package sim

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/log"
)

// publishOrder checks a guarantee of the journal: no batch survives a crash unless everything
// survives that was published before it began. Its clock counts events of the history, not
// time.
//
// Only appends at level fsync to a store with a journal are ordered this way. Truncated and
// deleted batches count neither as lost nor as survivors.
type publishOrder struct {
	clock  int64
	opened int64 // when the store, or one partition, was last opened
	// losses are those of that opening, the earliest of each partition.
	losses []lostBatch
	// crashLosses are the losses found when the whole store was opened.
	crashLosses []lostBatch
}

// lostBatch is a batch that was lost. It says nothing about batches that began after the
// opening that lost it.
type lostBatch struct {
	published, opened int64
	name              string
}

// moment says when a batch was appended. published is 0 if the append got no answer.
type moment struct {
	begin, published int64
	ordered          bool // the guarantee applies to it
}

// tick returns the clock value of the next event.
func (c *publishOrder) tick() int64 {
	c.clock++
	return c.clock
}

// startOpening forgets earlier losses.
func (c *publishOrder) startOpening() { c.opened, c.losses = c.tick(), nil }

// notePublished records that a batch is in its log. Nothing else runs between the append and
// this call, so the recorded order is the real one.
func (h *history) notePublished(p *partition, e *entry) {
	e.when.published = h.order.tick()
	e.when.ordered = h.ordered(p)
}

// ordered reports whether the guarantee applies to appends to a partition.
func (h *history) ordered(p *partition) bool {
	return h.setup.journaled() && p.config.Durability == log.DurabilityFsync
}

// noteLosses records what a partition lost when it, or the store, was opened. Batches that an
// unfinished truncation removed are not losses.
func (h *history) noteLosses(p *partition, lost []entry) {
	opened := h.order.opened
	if p.unopened != lossNone {
		opened = p.unopenedAt
	}
	for i := range lost {
		e := &lost[i]
		if p.truncateTo >= 0 && e.next() > p.truncateTo || !e.when.ordered || e.when.published == 0 {
			continue
		}
		h.order.losses = append(h.order.losses, lostBatch{e.when.published, opened, entryName(p, e)})
		return
	}
}

func entryName(p *partition, e *entry) string {
	return fmt.Sprintf("%s: the batch of offset %d (%+v)", p.tp, e.header.BaseOffset, e.when)
}

// checkPublishOrder fails if a batch survived that began after a lost one was published.
func (h *history) checkPublishOrder() {
	for _, lost := range slices.Concat(h.order.losses, h.order.crashLosses) {
		for _, p := range h.partitions() {
			if e := p.survivor(lost); e != nil && p.unopened == lossNone {
				h.fail("%s survived, and %s, which was published before it, is lost", entryName(p, e), lost.name)
			}
		}
	}
}

// survivor returns a batch that should have been lost together with lost, or nil.
func (p *partition) survivor(lost lostBatch) *entry {
	for i := len(p.log) - 1; i >= 0; i-- {
		e := &p.log[i]
		if !e.when.ordered {
			continue
		}
		at := e.when.published
		if at == 0 { // the append got no answer
			at = e.when.begin
		}
		if at <= lost.published {
			return nil // the batches before it in its log began earlier
		}
		if at <= lost.opened {
			return e
		}
	}
	return nil
}
