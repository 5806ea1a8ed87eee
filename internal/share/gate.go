package share

import (
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// gatePatience is how long, in ms, suspects hold back other queues in all. It is also how long a queue waits for
	// each of its own suspects that is not at its last delivery, and how long a suspect waits for running records.
	gatePatience = 10_000
	// panicTime is how long, in ms, a panic may take to end the process.
	panicTime = 5_000
)

// gate lets suspects run alone among all queues of a store, so that the next crash shows which record causes it.
//
// Other queues wait only once, however many suspects there are and however long they take. The first record that
// they take afterwards ends the suspect's time alone, so a crash then gives nothing up. A job that always crashes
// that late would run for ever, so a final suspect stays marked as alone next to records that are no suspects.
//
// A suspect is final after three last deliveries whose crashes came too late. The suspects of other queues wait
// for its next delivery, because two suspects cannot be distinguished otherwise.
type gate struct {
	// unsaved has the partitions in which a last delivery has ended, or no longer runs alone. Until that is durable,
	// a crash would be blamed on it. Each change makes a new list.
	unsaved atomic.Pointer[[]*Partition]

	mu          sync.Mutex // leaf; guards the rest
	total       load
	solo        bool       // a suspect began while nothing ran, and the others wait for it
	last        *Partition // of that suspect, if this is its last delivery
	final       bool       // see delivery.Suspect; set only with last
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
	lastEnded := g.last != nil && g.total.alone == 0
	if g.solo && (g.total.running == 0 || lastEnded) {
		g.endSoloLocked()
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
	switch {
	case g.isOtherLocked(p) && now >= g.othersUntil:
		return true
	case g.last != nil:
		return false
	case now >= g.until:
		g.solo = false
		return true
	}
	return suspect && g.total.running == 0
}

// beginSoloLocked records that a suspect has begun while nothing ran. last is set if a crash gives it up.
func (g *gate) beginSoloLocked(p *Partition, last, final bool) {
	g.solo = true
	g.queue = Key{Group: p.key.Group, Topic: p.key.Topic}
	g.until = p.rules.Now + gatePatience
	if last {
		g.last, g.final = p, final
	}
}

// beginOtherLocked records that a record has begun that does not run alone.
func (g *gate) beginOtherLocked() {
	if g.solo && !g.final {
		g.endSoloLocked()
	}
}

func (g *gate) endSoloLocked() {
	if g.last != nil {
		list := []*Partition{g.last}
		if earlier := g.unsaved.Load(); earlier != nil {
			list = slices.Compact(append(list, *earlier...))
		}
		g.unsaved.Store(&list)
	}
	g.solo, g.last, g.final, g.until = false, nil, false, 0
}

// Panicked records that a job has panicked, and has counted its own delivery. The records that begin
// before the process ends are then not blamed.
func (c *Coordinator) Panicked() {
	now := c.o.Clock.Lived()
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	c.gate.doubt = now + panicTime
}
