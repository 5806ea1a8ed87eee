package clustersim

import (
	"reflect"
	"runtime"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// steps is a set of the steps by which a node writes bulk data once. The simulator recognizes them by the functions on
// the stack, so that the product needs no hooks. A test fails if one of them is renamed, because its count stays zero.
type steps uint8

const (
	outlining    steps = 1 << iota // the Raft log writes outlines
	completing                     // it writes their data too, because a segment has not taken its portion
	writingAhead                   // a follower stores a portion
	syncingOwn                     // a leader stores a portion
	filling
	linking // the Raft log keeps a segment that is removed
	erasingAhead
	assembling // the Raft log reads an entry from the segments
)

var stepFunctions = map[string]steps{
	"node.(*loop).startBulk.func": outlining,
	"raftlog.(*Flight).Complete":  completing,
	"log.(*Log).writeAhead":       writingAhead,
	"log.(*Log).syncPublished":    syncingOwn,
	"raftlog.(*Log).fillFile":     filling,
	"raftlog.(*Log).keep":         linking,
	"log.(*Log).eraseAhead":       erasingAhead,
	"raftlog.(*Log).assemble":     assembling,
}

// stepsByCaller has the results of stepsOf. oneAtATime guards it.
var stepsByCaller = map[uintptr]steps{}

// currentSteps returns the steps that the caller is in.
func currentSteps() (all steps) {
	var callers [64]uintptr
	for _, pc := range callers[:runtime.Callers(2, callers[:])] {
		all |= stepsOf(pc)
	}
	return all
}

func stepsOf(caller uintptr) steps {
	found, isKnown := stepsByCaller[caller]
	if isKnown {
		return found
	}
	frame, _ := runtime.CallersFrames([]uintptr{caller}).Next()
	for name, step := range stepFunctions {
		if strings.Contains(frame.Function, name) {
			found |= step
		}
	}
	stepsByCaller[caller] = found
	return found
}

// stepsAt returns the steps to which an operation on a segment, on a file of the Raft log or on its directory belongs.
func stepsAt(op faultfs.Op) steps {
	if strings.HasSuffix(op.Name, ".log") || strings.HasSuffix(op.Name, ".raft") {
		return currentSteps()
	}
	return 0
}

// countStep counts an operation.
func (c *counts) countStep(op faultfs.Op, in steps) {
	writes, syncs := op.Kind == faultfs.Write, op.Kind == faultfs.Sync
	switch {
	case in&filling != 0:
		if writes {
			c.Fillings++
		}
	case in&linking != 0 && op.Kind == faultfs.Link:
		c.Links++
	case in&assembling != 0 && op.Kind == faultfs.Open:
		c.OutlineReads++
	case in&erasingAhead != 0 && writes:
		c.ErasedFrames++
	case in&writingAhead != 0 && syncs:
		c.PortionsAhead++
	case in&syncingOwn != 0 && syncs:
		c.LeaderPortions++
	case in&completing != 0 && syncs:
		c.CompletedOutlines++
	case in&outlining != 0 && syncs:
		c.Outlines++
	}
}

// storesPortion reports whether a task stores a portion in its segment, or waits for that.
func storesPortion(task func()) bool {
	return strings.Contains(runtime.FuncForPC(reflect.ValueOf(task).Pointer()).Name(), "storePortions")
}

// delayPortion suspends a task before it stores a portion. That task does not call Alone, because the store of a leader
// may be waiting for the commit of the portion.
func (p *process) delayPortion() {
	if before := p.w.beforePortion; before != nil {
		before(p)
	}
	p.awaitDisk(hangsStore)
}

// delayPortions makes portions end in any order, and some of them after their write has given up on them.
func (w *world) delayPortions() {
	w.beforePortion = func(*process) {
		if w.chance(0.003) {
			w.sleep(w.duration(3 * time.Second))
		} else if w.chance(0.3) {
			w.sleep(w.duration(3 * time.Millisecond))
		}
	}
}

// trap ends a process right after an operation of some steps.
type trap struct {
	steps steps
	left  int // operations of those steps before that one
}

func (t *trap) isSprung() bool { return t.left < 0 }

// checkTrap is called before each operation on the disk.
func (p *process) checkTrap(in steps) {
	t := p.trap
	if t == nil || t.steps&in == 0 || t.isSprung() {
		return
	}
	t.left--
	if t.isSprung() {
		p.disk.CrashIn(0, false)
	}
}

// crashInStep is the fault of a history. The next start often crashes while it fills.
func (h *history) crashInStep(p *process) {
	in := pick(h.world, []steps{outlining, writingAhead | syncingOwn, filling | linking, erasingAhead | completing})
	for again := true; again && p != nil; again = h.stormy && h.chance(0.5) {
		h.counts.Crashes++
		p.losesPower = h.chance(0.6)
		t := &trap{in, h.rng.IntN(pick(h.world, []int{3, 30}))}
		p.trap = t
		h.within(3*time.Second, func() bool { return p.dead || t.isSprung() })
		if t.isSprung() {
			h.counts.InterruptedSteps++
		}
		p.kill()
		h.downtime()
		h.revive(p.machine)
		p, in = p.machine.process, filling
	}
}
