package share

import (
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log"
)

// Watch signals that a partition may have records to acquire, or an error. The zero value is ready to use, and
// a watch can be started again. It must not be copied or moved between Start and Stop.
type Watch struct {
	partition *Partition
	records   log.Watch
	gated     bool // the gate has it

	// Guarded by the partition's mu.
	changed        chan int
	queue          bool  // it is that of a queue
	full           bool  // the window was full at Start, so the watch waits for room instead of records
	shown          int64 // end of what the isolation level showed at Start
	listed         bool
	previous, next *Watch
}

// Start makes the watch send to changed, at once if records are available. It never blocks on the channel,
// which needs a buffer and may be shared. A signal may be spurious.
func (w *Watch) Start(p *Partition, changed chan int) { w.start(p, changed, false) }

// StartQueue is Start for a caller of AcquireOne. It does not signal when the gate loses its patience, so the
// caller has to look again from time to time.
func (w *Watch) StartQueue(p *Partition, changed chan int) { w.start(p, changed, true) }

func (w *Watch) start(p *Partition, changed chan int, queue bool) {
	w.Stop()
	data, err := p.dataLog()
	if err != nil || p.lock() != nil {
		send(changed)
		return
	}
	frontier := frontierOf(p.config.Isolation)
	f := data.Frontiers()
	next, room := p.window.Next(&p.rules)
	p.announceLocked()
	if w.queue = queue; queue && p.confirmed && next >= f.LogStart {
		if w.awaitGateLocked(p, changed) {
			p.mu.Unlock()
			return
		}
		next, room = p.window.NextForQueue(&p.rules)
	}
	if !p.confirmed || next < f.LogStart || room && next < f.Of(frontier) {
		p.mu.Unlock()
		send(changed)
		return
	}
	w.partition, w.changed, w.full, w.shown = p, changed, !room, f.Of(frontier)
	p.watches.add(w)
	p.mu.Unlock()
	if room {
		w.records.Start(data, frontier, f.Of(frontier), changed, 0)
	}
	if p.c.ended() != nil { // it has ended since lock, and may have missed this watch
		send(changed)
	}
}

// awaitGateLocked starts the watch if the gate holds the records of the partition back, and reports whether it does.
func (w *Watch) awaitGateLocked(p *Partition, changed chan int) bool {
	g := &p.c.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	c := p.chooseLocked()
	w.gated = c.gated || c.passes
	if w.gated {
		w.partition, w.changed, w.full, w.shown = p, changed, false, 0
		p.watches.add(w) // only for signalAll
		g.watches[w] = struct{}{}
	}
	return w.gated
}

// Stop ends the watch. Nothing is sent after it returns.
func (w *Watch) Stop() {
	p := w.partition
	if p == nil {
		return
	}
	w.partition = nil
	w.records.Stop()
	p.mu.Lock()
	p.watches.remove(w)
	p.mu.Unlock()
	if w.gated {
		p.c.gate.mu.Lock()
		delete(p.c.gate.watches, w)
		p.c.gate.mu.Unlock()
		w.gated = false
	}
}

func send(changed chan int) { wait.Offer(changed, 0) }

// watchList has the watches of a partition that have not been signaled.
type watchList struct{ first *Watch }

func (l *watchList) add(w *Watch) {
	w.listed, w.previous, w.next = true, nil, l.first
	if l.first != nil {
		l.first.previous = w
	}
	l.first = w
}

func (l *watchList) remove(w *Watch) {
	if !w.listed {
		return
	}
	if w.next != nil {
		w.next.previous = w.previous
	}
	if w.previous != nil {
		w.previous.next = w.next
	} else {
		l.first = w.next
	}
	w.listed, w.previous, w.next = false, nil, nil
}

// signal signals the watches that wait for the first available offset, if the window has room for it. The log
// signals for those that it did not show yet.
func (l *watchList) signal(offset int64, room, roomForQueue bool) {
	for w := l.first; w != nil; {
		next := w.next
		if (offset < w.shown || w.full) && (room && !w.queue || roomForQueue && w.queue) {
			l.remove(w)
			send(w.changed)
		}
		w = next
	}
}

func (l *watchList) signalAll() { l.signal(-1, true, true) }
