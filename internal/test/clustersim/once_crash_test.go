package clustersim

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// interruption is a step of writing once, and a way to make a node take it.
type interruption struct {
	steps    steps
	ofLeader bool
	// prepare returns what leads to the step. That calls arm with the process that takes the step, before it does.
	prepare func(*pair) (act func(arm func(*process)))
}

// interruptions has all steps in which the Raft log and a segment depend on each other.
var interruptions = map[string]interruption{
	"writing ahead":              {writingAhead | outlining, false, appendOne},
	"the leader's sync":          {syncingOwn | outlining, true, appendOne},
	"completing":                 {completing, false, appendLate},
	"filling at recovery":        {filling, false, recoverVictim},
	"linking at retention":       {linking, false, removing("retention", nil)},
	"linking at compaction":      {linking, false, removing("compaction", nil)},
	"linking at a deleted topic": {linking, false, removing("a deleted topic", nil)},
	"filling at retention":       {filling, false, removing("retention", syscall.EXDEV)},
	"filling at compaction":      {filling, false, removing("compaction", syscall.EXDEV)},
	"filling at a deleted topic": {filling, false, removing("a deleted topic", syscall.EXDEV)},
	"erasing a replaced entry": {erasingAhead, false, func(c *pair) func(func(*process)) {
		c.w.startAll()
		c.w.awaitSync()
		c.strandSecret()
		return c.armed(func() { c.w.drops = nil })
	}},
}

// armed returns an act that arms the running victim first.
func (c *pair) armed(act func()) func(func(*process)) {
	c.w.sleep(10 * time.Millisecond) // The victim has applied all entries then.
	return func(arm func(*process)) {
		arm(c.victim.process)
		act()
	}
}

// removing prepares one of segmentRemovals. refusal is the answer of the victim's disk to a link, or nil.
func removing(name string, refusal error) func(*pair) func(func(*process)) {
	return func(c *pair) func(func(*process)) {
		c.victim.process.linkRefusal = refusal
		return c.armed(segmentRemovals[name](c))
	}
}

func appendOne(c *pair) func(func(*process)) {
	return c.armed(func() { c.write(events[0], "", 10<<10) })
}

func appendLate(c *pair) func(func(*process)) {
	late := c.victim.process
	c.w.beforePortion = func(p *process) {
		if p == late {
			c.w.sleep(time.Second)
		}
	}
	return appendOne(c)
}

func recoverVictim(c *pair) func(func(*process)) {
	c.victim.process.cutPower()
	return func(arm func(*process)) { arm(c.w.boot(c.victim)) }
}

// A node crashes after each operation of a step, by a kill and by a power loss, and again during its next start. It
// is then the only running node with the newest records.
func TestOnce_CrashAtEachOperation(t *testing.T) {
	for name, in := range interruptions {
		t.Run(name, func(t *testing.T) {
			sample.Slow(t)
			stride := sample.Size(1, 3) // It is odd, so that kills and power losses alternate.
			if in.steps&(filling|erasingAhead) != 0 {
				stride = sample.Size(1, 9)
			} else if in.steps == linking {
				stride = 1
			}
			for i := 0; ; i += stride {
				first, losesPower := &trap{in.steps, i / 2}, i%2 == 1
				w, v := simulate(t, uint64(i+1), func(w *world) { crashTwice(w, in, first, losesPower) })
				switch {
				case v != nil:
					t.Fatalf("%s\nafter operation %d: %v", strings.Join(w.trace[max(len(w.trace)-60, 0):], "\n"), i/2, v)
				case first.isSprung():
					continue
				case i == 0:
					t.Error("the node has not taken the step")
				}
				t.Logf("%d operations", i/2)
				return
			}
		})
	}
}

func crashTwice(w *world, in interruption, first *trap, losesPower bool) {
	c := newPair(w, in.ofLeader)
	act, isDone := in.prepare(c), false
	w.start(nil, func() {
		act(func(p *process) { p.trap, p.losesPower = first, losesPower })
		isDone = true
	})
	w.within(3*time.Second, first.isSprung)
	if p := c.victim.process; p != nil {
		p.kill()
	}
	for _, p := range w.processes() {
		p.cutPower()
	}
	c.checkDetach()

	again := w.boot(c.victim)
	again.losesPower = w.chance(0.5)
	if w.chance(0.7) {
		again.trap = &trap{filling, w.rng.IntN(30)}
	} else {
		again.disk.CrashIn(w.rng.IntN(300), false)
	}
	w.within(300*time.Millisecond, func() bool { return again.dead })
	again.kill()

	c.restartWithoutPartner()
	w.await(time.Minute, fmt.Sprint("the client of node ", c.victim.number, " gets its answer"), func() bool { return isDone })
	c.checkAll()
}
