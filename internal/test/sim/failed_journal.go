package sim

import (
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/wal"
)

// failedWithJournal returns the partitions whose appends the failure of the journal has disabled.
func (h *history) failedWithJournal() []*partition {
	return slices.DeleteFunc(h.partitions(), func(p *partition) bool {
		l, err := h.sys.partition(p.tp)
		return err != nil || !errors.Is(l.Failed(), wal.ErrFailed)
	})
}

// outliveJournal sometimes goes on with a store whose journal has failed, as a program does that tries to avoid a
// restart. It deletes topics, runs the background work, and reopens partitions, which the store must refuse. Then the
// process ends.
func (h *history) outliveJournal() {
	if h.dead() || len(h.failedWithJournal()) == 0 || h.chance(0.2) {
		return
	}
	h.tracef("the journal has failed, and the program goes on")
	h.alone(func() {
		for range 1 + h.rng.IntN(4) {
			failed := h.failedWithJournal()
			if len(failed) == 0 || h.dead() {
				return
			}
			p := failed[h.rng.IntN(len(failed))]
			switch h.rng.IntN(4) {
			case 0:
				h.sys.work()
				h.sys.erase()
			case 1:
				h.checkpoint()
			default:
				h.deleteTopic(h.find(p.tp.Topic))
			}
			h.checkNotReopened()
		}
	})
	h.disk.Dead = true
}

// checkNotReopened tries to reopen each partition that has failed with the journal.
func (h *history) checkNotReopened() {
	for _, p := range h.failedWithJournal() {
		err := h.sys.reopen(p.tp)
		h.tracef("%s reopen: %v", p.tp, err)
		if err == nil && !h.dead() {
			h.fail("%s is reopened from a journal that has failed", p.tp)
		}
	}
}
