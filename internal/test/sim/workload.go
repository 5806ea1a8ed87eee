package sim

import (
	"errors"
	"path"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// step performs one operation, sometimes with a failure in it.
func (h *history) step() {
	h.count.Steps++
	h.now += int64(1 + h.rng.IntN(2000))
	if h.chance(0.02) {
		h.now += int64(h.rng.IntN(200_000))
	}
	if h.chance(0.05) {
		h.armFailure(8)
	}
	if !h.actBehind(h.partitions()) {
		h.act()
	}
	if h.disk.disarm() {
		h.count.Failures++
	}
	h.outliveJournal()
}

// armFailure makes one of the next n operations or so fail.
func (h *history) armFailure(n int) {
	effect := []faultfs.Effect{faultfs.Fail, faultfs.Fail, faultfs.Short, faultfs.Torn, faultfs.Lose, faultfs.LoseLater}[h.rng.IntN(6)]
	if effect == faultfs.LoseLater && h.last { // its error could come while the last life ends
		effect = faultfs.Lose
	}
	var kinds []faultfs.Kind
	err := error(syscall.EIO)
	switch {
	case effect == faultfs.Lose:
		kinds = []faultfs.Kind{faultfs.Sync}
	case effect != faultfs.Fail:
		kinds = []faultfs.Kind{faultfs.Write}
	case h.chance(0.3):
		kinds = []faultfs.Kind{faultfs.Sync, faultfs.SyncDir}
	}
	h.tracef("one operation is going to fail: effect %d of %v", effect, kinds)
	h.disk.failIn(h.rng.IntN(n), effect, err, kinds...)
}

// act performs a random operation.
func (h *history) act() {
	list := h.partitions()
	if len(list) == 0 || !h.bare && h.chance(0.02) {
		if h.chance(0.3) {
			h.writeBack()
		}
		h.changeTopics()
		h.crashSoon()
		return
	}
	switch h.rng.IntN(40) {
	case 0, 1:
		h.checkpoint()
		return
	case 2, 3:
		h.tracef("background")
		h.sys.work()
		h.observeAll()
		return
	case 4:
		h.syncAll()
		return
	case 5:
		h.writeBack()
		return
	case 9:
		h.burst(list)
		return
	case 10:
		if h.chance(0.3) {
			h.recreateTopic()
		}
		return
	case 11:
		h.copyStore()
		return
	case 6:
		if !h.full && h.chance(0.3) {
			h.full = true
			h.disk.Mem.SetCapacity(max(h.disk.Mem.Used()+int64(h.rng.IntN(100_000)), 1))
			h.tracef("the disk is full")
		}
		return
	case 7:
		h.freeSpace()
		if h.chance(0.3) {
			h.repairSegments()
		}
		return
	case 8:
		if h.setup.journaled() && h.disk.broken == "" && h.chance(0.2) {
			h.breakSegments(list[h.rng.IntN(len(list))])
			return
		}
	}
	p := list[h.rng.IntN(len(list))]
	l := h.log(p)
	if l == nil || h.dead() {
		return
	}
	h.actOn(p, l)
	if l, _ = h.sys.partition(p.tp); l == nil {
		return // it did not open again
	}
	// An unfinished truncation cannot wait for space.
	if h.full && l.Failed() != nil && !h.disk.failed && !errors.Is(l.Failed(), syscall.EIO) && !h.dead() && p.truncateTo < 0 {
		h.fail("%s: a full disk latches the log: %v", p.tp, l.Failed())
	}
	h.observe(p, l)
}

func (h *history) actOn(p *partition, l *log.Log) {
	switch k := h.rng.IntN(60); {
	case h.setup.compacting && h.chance(0.1):
		h.compact(p, l)
	case k < 40:
		h.appendAny(p, l)
	case k < 44:
		h.tracef("%s roll", p.tp)
		h.allow(p, "roll", l.Roll())
	case k < 46:
		points, err := l.Checkpoint(ctx)
		h.tracef("%s checkpoint: %+v, %v", p.tp, points, err)
		if err == nil {
			err = h.sys.record(p.tp, points)
		}
		h.allow(p, "checkpoint", err)
	case k < 48:
		err := l.Sync(ctx)
		h.tracef("%s sync: %v", p.tp, err)
		h.allow(p, "sync", err)
	case k < 50:
		h.retain(p, l)
	case k < 52:
		h.deleteRecords(p, l)
	case k < 54:
		if h.chance(0.3) { // the truncated batches may be on the disk without a sync
			h.writeBack()
		}
		h.truncate(p, l)
		h.crashSoon()
	case k < 55:
		h.beginEpoch(p, l)
	case k < 57 && p.replicated:
		h.advance(p, l)
	case k < 58:
		h.reopenPartition(p)
	case k < 59:
		h.erase()
	default:
		h.readSomewhere(p, l)
	}
}

// writeBack writes back some dirty pages, as the kernel may at any time.
func (h *history) writeBack() {
	h.tracef("the kernel writes back")
	h.disk.Mem.WriteBack(vfs.CrashOptions{Rand: h.rng, KeepUnsynced: h.rng.Float64()})
}

// burst appends many batches to many partitions without waiting: more than a run of the journal
// has space for.
func (h *history) burst(list []*partition) {
	for range 4 + h.rng.IntN(12) {
		p := list[h.rng.IntN(len(list))]
		l := h.log(p)
		if l == nil || h.dead() {
			return
		}
		n := 1 + h.rng.IntN(3)
		h.append(p, l, h.batchOf(p, plainOptions(), n, h.rng.IntN(int(min(3000, p.config.SegmentBytes/2)))/n, nil), log.AppendOptions{NoWait: true})
		if h.dead() {
			return
		}
	}
	h.crashSoon()
	if h.chance(0.7) {
		h.syncAll()
	}
}

// crashSoon sometimes makes the process die soon. It is called after rare operations.
func (h *history) crashSoon() {
	if !h.last && h.disk.CrashAt == rig.Never && h.chance(0.25) {
		h.disk.crashSoon(20)
	}
}

// allow fails the history if an error is not explained by a simulated failure. It returns false
// on any error.
func (h *history) allow(p *partition, what string, err error) bool {
	if err == nil || h.dead() {
		return err == nil
	}
	if !h.expected(err) {
		h.fail("%s: %s: %v", p.tp, what, err)
	}
	h.tracef("%s: %s: %v", p.tp, what, err)
	return false
}

// readSomewhere reads from a random offset.
func (h *history) readSomewhere(p *partition, l *log.Log) {
	f := l.Frontiers()
	o := log.ReadOptions{BytesMax: 1 + h.rng.IntN(6000), Replica: h.chance(0.2), Unchecked: h.chance(0.2)}
	if h.chance(0.5) {
		o.Isolation = log.ReadCommitted
	}
	h.read(p, l, f.LogStart+h.rng.Int64N(f.LogEnd-f.LogStart+1), o)
	if h.chance(0.3) {
		h.checkTimes(p, l)
	}
}

// actDuringSync runs other operations during a sync.
func (h *history) actDuringSync() {
	h.noteAllInFlight()
	if h.sys.starting() {
		return // an append would wait for that
	}
	if !h.chance(0.1) {
		return
	}
	list := h.partitions()
	for range 1 + h.rng.IntN(3) {
		p := list[h.rng.IntN(len(list))]
		l, err := h.sys.partition(p.tp)
		if err != nil || l.Failed() != nil || h.dead() {
			return
		}
		h.observe(p, l)
		h.tracef("%s meanwhile", p.tp)
		if h.chance(0.7) && !h.mayWait(p) {
			h.appendAny(p, l)
		} else {
			h.readSomewhere(p, l)
		}
	}
}

// mayWait reports whether an append to a partition may have to wait: for the journal's window or for memory, which need
// locks that the interrupted operation holds; for a large append, which is synced before it is
// published; or for space, which the append takes back from the journal and from a file that is being prepared.
func (h *history) mayWait(p *partition) bool {
	needsRun := h.setup.memory < ampleBytes || h.setup.windowBytes > 0
	return (h.ordered(p) && (needsRun || h.mayDieMakingJournal())) || h.full || len(p.inFlight) > 0 || h.syncsBehind()
}

// mayDieMakingJournal reports whether a crash may interrupt an append that creates the journal. The reserve for the
// journal cannot grow then, so the dead store takes the disk for full, and its append waits for space.
func (h *history) mayDieMakingJournal() bool {
	return h.disk.CrashAt != rig.Never && !h.hasJournalFile()
}

func (h *history) hasJournalFile() bool {
	_, err := h.disk.Mem.Stat(path.Join(dir, wal.JournalFile))
	return err == nil
}

// alone runs f, which holds locks that appends need, without any operation during its syncs.
func (h *history) alone(f func()) {
	inside := h.disk.InSync
	h.disk.InSync = true
	f()
	h.disk.InSync = inside
}

// erase erases removed records from the journal and the mapped file, sometimes with a crash meanwhile.
func (h *history) erase() {
	h.tracef("erase")
	h.crashSoon()
	h.alone(h.sys.erase)
	h.observeAll()
}

func (h *history) checkpoint() {
	err := h.sys.checkpoint()
	h.tracef("checkpoint of all: %v", err)
	if err != nil && !h.expected(err) && !h.anyLatched() {
		h.fail("checkpoint of all: %v", err)
	}
	h.observeAll()
}

func (h *history) syncAll() {
	ends := map[*partition]int64{}
	for _, p := range h.partitions() {
		ends[p] = p.end()
	}
	err := h.sys.sync()
	h.tracef("sync of all: %v", err)
	if h.dead() {
		return
	}
	if err != nil && !h.expected(err) && !h.anyLatched() {
		h.fail("sync of all: %v", err)
	}
	h.observeAll()
	for _, p := range h.partitions() {
		if l, e := h.sys.partition(p.tp); err == nil && e == nil && l.Frontiers().Durable < ends[p] {
			h.fail("%s is synced and durable to %d only, it ended at %d", p.tp, l.Frontiers().Durable, ends[p])
		}
	}
}

func (h *history) observeAll() {
	for _, p := range h.partitions() {
		if l, err := h.sys.partition(p.tp); err == nil {
			h.observe(p, l)
		}
	}
}

func (h *history) anyLatched() bool {
	return slices.ContainsFunc(h.partitions(), func(p *partition) bool {
		l, err := h.sys.partition(p.tp)
		return err != nil || l.Failed() != nil
	})
}

// quiesce ends all transactions and syncs. The last stable offsets must then reach the log
// ends.
func (h *history) quiesce() {
	h.freeSpace()
	h.repairSegments()
	h.disk.DuringSync = nil
	h.sys.work() // empties a journal that was full
	// Open all of them first: a latched log may block the others.
	for _, p := range h.partitions() {
		l := h.log(p)
		if h.dead() {
			return
		}
		if l == nil {
			h.fail("%s is not available in the last life", p.tp)
		}
	}
	for _, p := range h.partitions() {
		l := h.log(p)
		for _, id := range h.ids() {
			if s := p.state.producers[id]; s != nil && s.open >= 0 {
				m := batch.Marker{Producer: batch.Producer{ID: id, Epoch: s.epoch}, CoordinatorEpoch: max(s.coordinator, 0), Timestamp: h.now}
				h.appendMarker(p, l, h.stamped(p, batch.AppendMarker(nil, m), &m, []int64{h.now}, p.end()), log.MarkerOptions{})
			}
		}
	}
	h.syncAll()
	for _, p := range h.partitions() {
		l := h.log(p)
		if h.dead() { // the journal had already failed
			return
		}
		if p.replicated {
			p.highWatermark = p.end()
			l.AdvanceHighWatermark(p.end())
		}
		h.observe(p, l)
		if f := l.Frontiers(); f.LastStable != f.LogEnd || f.HighWatermark != f.LogEnd {
			h.fail("%s is not stable up to its end: %+v", p.tp, f)
		}
	}
}
