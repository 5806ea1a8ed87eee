package share

import (
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// gatePatience is how long, in ms, suspects hold back other queues in all. It is also how long a queue waits for
	// each of its own suspects, and how long a suspect waits for running records.
	gatePatience = 10_000
	// panicTime is how long, in ms, a panic may take to end the process.
	panicTime = 5_000
)

// gate lets suspects run alone among all queues of a store, so that the next crash shows which record causes it.
//
// A suspect may hang, so its own queue waits for it only for gatePatience. Other queues wait only once, however many
// suspects there are. The first record that begins afterwards ends the suspect's time alone, so a crash then gives
// nothing up.
//
// A job that always crashes that late would run for ever. So a suspect is final after three last deliveries whose
// crashes came too late, and stays marked as alone next to records that are no suspects. All other suspects wait for
// that delivery, because two suspects cannot be distinguished otherwise.
type gate struct {
	// unsaved has the partitions in which a last delivery has ended, or no longer runs alone. Until that is durable,
	// a crash would be blamed on it. Each change makes a new list.
	unsaved atomic.Pointer[[]*Partition]

	mu          sync.Mutex // leaf; guards the rest
	total       load
	solo        bool       // a suspect began alone, and the others wait for it
	last        *Partition // of that suspect, if this is its last delivery
	final       bool       // see delivery.Suspect; set only with last
	mixed       bool       // a suspect that is not final may be running
	queue       Key        // of the latest such suspect, with the index 0
	until       int64      // when the patience of that queue ends; 0: it has not begun
	othersUntil int64      // the same for all other queues
	doubt       int64      // until then a crash may be the result of an earlier panic
	watches     map[*Watch]struct{}
}

// load is what partitions contribute to a gate.
type load struct {
	running  int64 // records
	alone    int64 // those of them that a crash would give up
	suspects int   // partitions in which a suspect waits for an open queue
}

// changeLocked replaces the load of a partition.
func (g *gate) changeLocked(old *load, now load) {
	before, wasSolo := g.total, g.solo
	g.total.running += now.running - old.running
	g.total.alone += now.alone - old.alone
	g.total.suspects += now.suspects - old.suspects
	*old = now
	g.mixed = g.mixed && g.total.running > 0
	lastEnded := g.last != nil && g.total.alone == 0
	if g.solo && (g.total.running == 0 || lastEnded) {
		g.endSoloLocked()
		g.until = 0
	}
	if g.isOpenLocked() {
		g.queue, g.until, g.othersUntil = Key{}, 0, 0
	}
	drained := g.total.running == 0 && before.running != 0
	if drained || g.total.suspects != before.suspects || g.solo != wasSolo {
		for w := range g.watches {
			send(w.changed)
		}
	}
}

func (g *gate) isOpenLocked() bool { return g.total.suspects == 0 && !g.solo }

// isOtherLocked reports whether a partition belongs to another queue than the latest suspect that began alone.
func (g *gate) isOtherLocked(p *Partition) bool {
	return p.key.Group != g.queue.Group || p.key.Topic != g.queue.Topic
}

// admitsLocked reports whether a queue may take a record of a partition now.
func (g *gate) admitsLocked(p *Partition, suspect bool) bool {
	if g.isOpenLocked() {
		return true
	}
	now := p.rules.Now
	if g.othersUntil == 0 {
		g.othersUntil = now + gatePatience
	}
	if g.until == 0 {
		g.until = now + gatePatience
	}
	waited := now >= g.until || (g.isOtherLocked(p) && now >= g.othersUntil)
	return waited || (suspect && g.total.running == 0)
}

// blamesLocked reports whether a crash gives a record up if it begins now.
func (g *gate) blamesLocked(c choice, now int64) bool {
	alone := g.total.running == 0 || (c.Final && !g.mixed)
	return c.Last && alone && now >= g.doubt
}

// beginLocked records that a record has begun. blamed is the result of blamesLocked.
func (g *gate) beginLocked(p *Partition, c choice, blamed bool) {
	solo := blamed || (c.suspect && g.total.running == 0)
	if solo {
		g.solo = true
		g.queue = Key{Group: p.key.Group, Topic: p.key.Topic}
		g.until = p.rules.Now + gatePatience
	} else if g.solo && !g.final {
		g.endSoloLocked()
	}
	if blamed {
		g.last, g.final = p, c.Final
	}
	g.mixed = g.mixed || (c.suspect && !g.final)
}

func (g *gate) endSoloLocked() {
	if g.last != nil {
		list := []*Partition{g.last}
		if earlier := g.unsaved.Load(); earlier != nil {
			list = slices.Compact(append(list, *earlier...))
		}
		g.unsaved.Store(&list)
	}
	g.solo, g.last, g.final = false, nil, false
}

// Panicked records that a job has panicked, and has counted its own delivery. The records that begin
// before the process ends are then not blamed.
func (c *Coordinator) Panicked() {
	now := c.o.Clock.Lived()
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	c.gate.doubt = now + panicTime
}
