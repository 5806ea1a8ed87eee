package sim

import (
	"path"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// After a kill, logs at level os serve before they are synced. That time is short, and what
// precedes it matters: these operations make both more frequent.

// isBehind reports whether a log has records that an opening has left to sync.
func (h *history) isBehind(p *partition) bool {
	l, err := h.sys.partition(p.tp)
	return err == nil && l.Failed() == nil && owner.Inside(l).Postponed()
}

// syncsBehind reports whether the interrupted sync is one of a segment that startup has left. An append
// that needs a descriptor would sync that file too, and wait for the result of the interrupted sync.
func (h *history) syncsBehind() bool {
	return path.Ext(h.disk.syncing) == ".log" && slices.ContainsFunc(h.partitions(), func(p *partition) bool {
		l, err := h.sys.partition(p.tp)
		return err == nil && (owner.Inside(l).Postponed() || owner.Inside(l).Unsettled())
	})
}

// actBehind sometimes performs an operation that concerns syncing behind, and reports whether it
// did.
func (h *history) actBehind(list []*partition) bool {
	if h.bare || h.last {
		return false
	}
	if i := slices.IndexFunc(list, h.isBehind); i >= 0 && h.chance(0.3) {
		h.syncBehind(list[i])
		return true
	}
	if !h.chance(0.01) {
		return false
	}
	i := slices.IndexFunc(list, func(p *partition) bool { return p.config.Durability == log.DurabilityOS && p.powerSafe < p.end() })
	if i < 0 {
		return false
	}
	// The page cache keeps what the device has lost, and the next process finds it there.
	h.tracef("a sync loses pages, and the process dies")
	h.disk.failIn(0, faultfs.Lose, syscall.EIO, faultfs.Sync)
	h.syncAll()
	h.disk.Dead = true
	return true
}

// syncBehind lets a log be synced that an opening has left, with a failure or a crash meanwhile or
// right afterwards.
func (h *history) syncBehind(p *partition) {
	switch h.rng.IntN(4) {
	case 0:
		h.disk.failIn(h.rng.IntN(20), faultfs.Lose, syscall.EIO, faultfs.Sync)
	case 1:
		h.disk.crashSoon(40)
	}
	if l, err := h.sys.partition(p.tp); err == nil && h.chance(0.4) { // sealing flushes, and writes nothing again
		err := l.Roll()
		h.tracef("%s roll: %v", p.tp, err)
		if h.dead() || !h.allow(p, "roll", err) {
			return
		}
	}
	h.tracef("sync behind")
	h.sys.work()
	if h.observeAll(); h.chance(0.3) {
		h.disk.Dead = true
	}
}
