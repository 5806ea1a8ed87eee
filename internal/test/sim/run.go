package sim

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ctx never ends: an operation that waits for something else would hang the history.
var ctx = context.Background()

// Run runs the history of a seed. With keep, a violation has a trace of what happened.
func Run(seed uint64, keep bool) (Counts, *rig.Violation) {
	h := newHistory(seed, keep)
	v := rig.Guard(seed, &h.trace, h.run)
	h.count.Histories = 1
	h.count.Operations = int64(h.base + h.disk.FS.Count())
	return h.count, v
}

// inconclusive is the panic value that ends a history without a result. If a directory cannot
// be read while the store opens, the rest of an unfinished creation counts as a topic.
type inconclusive struct{}

func (h *history) run() {
	defer func() {
		if r := recover(); r != nil && r != (inconclusive{}) {
			panic(r)
		}
	}()
	lives := 2 + h.rng.IntN(5)
	for range lives - 1 {
		h.life(false)
	}
	for h.life(true); h.died; h.life(true) { // ended by a journal that failed
	}
	h.nextLife(lossNone)
	h.verifyEnd()
}

// life runs one life of the process. The last one ends cleanly.
func (h *history) life(last bool) {
	h.count.Lives++
	h.last = last
	end := h.rng.IntN(10)
	if last {
		end = 0
		h.repairSegments()
	}
	// The crash comes while the store opens, or at any time later.
	switch {
	case h.crashInOpen && !last:
		h.disk.CrashAtSync(1 + h.rng.IntN(12))
		end = 9
	case end >= 6:
		h.disk.crashSoon(80)
	case end >= 2:
		h.disk.crashSoon(600)
	case !last && h.chance(0.2):
		h.armFailure(60)
	}
	if h.begin() {
		h.disk.DuringSync = h.actDuringSync
		for range 5 + h.rng.IntN(60) {
			if h.dead() {
				break
			}
			h.step()
		}
		if last && !h.dead() {
			if h.quiesce(); h.setup.compacting {
				h.compactAll()
			}
		}
		h.disk.DuringSync = nil
	} else if h.dead() {
		h.count.InRecovery++
	}
	if !h.dead() {
		h.disk.CrashAt = rig.Never
		if end < 2 || last {
			h.end(last)
		}
	}
	if h.died = h.dead(); h.died || end >= 2 && !last {
		h.crash()
	}
}

// begin opens the store and checks everything. It returns false if the process died.
func (h *history) begin() bool {
	for failed := false; ; {
		h.tracef("open, after %s", h.loss)
		var found *vfs.Mem
		if h.foreign != nil {
			found = h.disk.Mem.KillClone()
		}
		sys, err := h.open(h.disk.FS, h.clock)
		if failed = h.disk.failed || h.disk.reportsLoss(err); failed {
			h.disk.disarm()
			h.count.Failures++
		}
		if h.dead() {
			return false
		}
		if err != nil && !failed {
			if h.detectedForeign(err, found) {
				continue
			}
			h.fail("the store does not open: %v", err)
		}
		if err == nil && !(failed && h.foreign != nil) { // otherwise one log may be unavailable for another reason
			h.sys = sys
			h.checkForeignDetected()
			h.failures = h.count.Failures
			h.reconcileAll(failed)
			return !h.dead()
		}
		// The process ends, and is started again.
		h.tracef("does not open: %v", err)
		h.setFiles(h.disk.afterLoss(lossKill))
		h.loss = max(h.loss, lossKill)
	}
}

// end closes the store.
func (h *history) end(last bool) {
	h.freeSpace()
	h.repairSegments()
	h.tracef("close")
	whole := !h.anyLatched()
	if h.isWindowClosed() {
		h.count.Window.AtClose++
	}
	err := h.sys.close()
	failed := h.disk.disarm()
	if h.dead() || h.journalFailed(err) {
		return
	}
	if err != nil {
		if !failed && whole && !h.disk.reportsLoss(err) {
			h.fail("the store does not close: %v", err)
		}
		h.tracef("does not close: %v", err)
		if last {
			h.fail("the last life does not end cleanly: %v", err)
		}
		h.nextLife(lossKill)
		return
	}
	if !whole {
		h.nextLife(lossKill)
		return
	}
	if failed && !h.isMarkedClean() { // A full disk has kept derived files from being written, but no record.
		for _, p := range h.partitions() {
			p.powerSafe, p.killSafe = p.end(), p.end()
		}
		h.nextLife(lossKill)
		return
	}
	if h.count.Failures == h.failures { // otherwise the next opening removes some of them
		h.checkLeftovers()
	}
	for _, p := range h.partitions() {
		p.powerSafe, p.killSafe = p.end(), p.end()
	}
	if last || h.chance(0.3) {
		h.inspect()
	}
	h.nextLife(lossNone)
}

// isMarkedClean reports whether the files say that the last stop was clean.
func (h *history) isMarkedClean() bool {
	switch h.sys.(type) {
	case *store:
		_, err := h.disk.Mem.Stat(filepath.Join(dir, checkpoint.CleanShutdownFile))
		return err == nil
	case *alone:
		for _, p := range h.partitions() {
			file, err := logdir.ReadPoints(h.disk.Mem, filepath.Join(dir, p.tp.String()))
			if err != nil || !file.Points.Closed {
				return false
			}
		}
	}
	return true
}

// crash ends the process at this point.
func (h *history) crash() {
	// A run of the journal that is only in the page cache can be lost in a second crash, during
	// recovery.
	unsynced := strings.HasSuffix(h.disk.deadAt, wal.JournalFile)
	first := !h.crashInOpen && unsynced && h.chance(0.5)
	second := h.crashInOpen
	h.crashInOpen = first
	isKill := first || !second && h.chance(0.5)
	if isKill && !h.disk.lostPages {
		h.count.Kills++
		h.nextLife(lossKill)
		return
	}
	h.count.Losses++
	h.nextLife(lossPower)
}

// nextLife prepares the file system for the next life.
func (h *history) nextLife(l loss) {
	from := l
	if l == lossNone && h.chance(0.5) {
		from = lossPower // after a clean close a power loss loses nothing
	}
	h.tracef("%s", l)
	h.setFiles(h.disk.afterLoss(from))
	if l != lossNone && h.chance(0.2) { // the power fails right afterwards
		h.setFiles(h.disk.afterLoss(lossPower))
		l = lossPower
	}
	h.loss = max(h.loss, l) // also the loss before an opening that did not complete
	if !h.setup.bare {
		if err := rig.CheckImage(h.disk.Mem, dir, h.clock(), h.seed+uint64(h.base), h.foreign == nil); err != nil {
			h.fail("after %s: %v", l, err)
		}
	}
	if l != lossNone {
		h.runForeignWriter()
	}
	h.now += int64(1 + h.rng.IntN(5000))
	h.stepClock()
}

func (l loss) String() string {
	return [...]string{"a clean end", "a kill", "a power loss"}[l]
}

// setFiles continues the history on a new disk with the given files.
func (h *history) setFiles(mem *vfs.Mem) {
	h.base += h.disk.FS.Count()
	h.count.Freed += h.disk.headers / 2
	broken := h.disk.broken
	if h.chance(0.5) {
		broken = ""
	}
	h.disk = h.newDisk(mem)
	h.disk.broken = broken
	h.full = false
	mem.SetCapacity(0)
}

// verifyEnd opens the store once more after the last life.
func (h *history) verifyEnd() {
	h.repairSegments()
	if !h.begin() {
		return
	}
	if err := h.sys.close(); err != nil {
		h.fail("the store does not close at the end: %v", err)
	}
	h.checkCopy()
}
