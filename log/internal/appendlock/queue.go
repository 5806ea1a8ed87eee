package appendlock

import (
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// queue has the callers that wait for the lock, in the order of their arrival. It has a mutex of its own, so that a
// caller can give up while a truncation holds the lock's mutex.
type queue struct {
	first atomic.Pointer[place] // written with mu held

	mu    sync.Mutex // guards all below, and the places
	last  *place
	eager int    // the number of places with isEager
	spare *place // the places that are not in use, linked by next
}

// place is the position of one caller in a queue.
type place struct {
	changed    wait.Signal
	prev, next *place
	isEager    bool // The caller is woken at each change, and not only when it is the first.
}

func (q *queue) isEmpty() bool { return q.first.Load() == nil }

// add returns a new last place.
func (q *queue) add(isEager bool) *place {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.spare
	if p == nil {
		p = new(place)
	}
	q.spare = p.next

	p.prev = q.last
	p.next = nil
	p.isEager = isEager
	if isEager {
		q.eager++
	}
	if q.last == nil {
		q.first.Store(p)
	} else {
		q.last.next = p
	}
	q.last = p
	return p
}

// remove takes a place out of the queue. If it was the first, remove wakes the next one.
func (q *queue) remove(p *place) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.prev == nil {
		q.first.Store(p.next)
	} else {
		p.prev.next = p.next
	}
	if p.next == nil {
		q.last = p.prev
	} else {
		p.next.prev = p.prev
	}
	if p.prev == nil && p.next != nil {
		p.next.changed.Notify()
	}
	if p.isEager {
		q.eager--
	}

	p.prev = nil
	p.next = q.spare
	q.spare = p
}

// wake wakes the first place and the eager ones. It costs one atomic load if the queue is empty.
func (q *queue) wake() {
	if q.isEmpty() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	eagerLeft := q.eager
	for p := q.first.Load(); p != nil; p = p.next {
		if p.isEager || p.prev == nil {
			p.changed.Notify()
		}
		if p.isEager {
			eagerLeft--
		}
		if eagerLeft == 0 {
			return
		}
	}
}
