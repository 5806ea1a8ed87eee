package wait

import (
	"sync"
	"sync/atomic"
)

// Signal wakes the goroutines that wait for a change of some state. That state must be atomic or guarded by a
// lock. The zero value is ready to use.
type Signal struct {
	awaited atomic.Bool // There is a listener or a channel. It is written with mu held.

	mu          sync.Mutex // leaf
	first, last *listener  // in the order of their arrival
	eager       int        // the number of listeners without onlyFirst
	next        chan struct{}
}

// listener is the place of a Waiter in the list of a Signal.
type listener struct {
	ready      chan struct{}
	prev, next *listener
	wantsFirst bool // It is woken when it becomes the first one.
	onlyFirst  bool // Notify skips it until then.
}

// Notify wakes all goroutines that wait. Call it after the change. It never blocks, and costs one atomic load
// if no goroutine waits.
func (s *Signal) Notify() {
	if !s.awaited.Load() {
		return
	}
	s.mu.Lock()
	defer s.unlock()
	for l := s.first; l != nil; l = l.next {
		if !l.onlyFirst || l == s.first {
			Notify(l.ready)
		}
		if s.eager == 0 { // A long queue costs no more than a short one.
			break
		}
	}
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// Next returns a channel that the next Notify closes, for a select that Until cannot express. Call it before
// checking the state.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.unlock()
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// IsAwaited reports whether a goroutine listens in Until, or a channel of Next is open. It is false for a nil
// Signal.
func (s *Signal) IsAwaited() bool { return s != nil && s.awaited.Load() }

// IsFirst reports whether w has listened to s for longer than all other waiters. If not, w is woken when that
// changes, and after a call with onlyFirst, s does not wake it earlier. Only an attempt of w.Until may call it, with the first
// of its signals.
func (w *Waiter) IsFirst(s *Signal, onlyFirst bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &w.listeners[0]
	if onlyFirst && !l.onlyFirst {
		l.onlyFirst = true
		s.eager--
	}
	l.wantsFirst = true
	return s.first == l
}

func (s *Signal) add(l *listener, ready chan struct{}) {
	s.mu.Lock()
	defer s.unlock()
	*l = listener{ready: ready, prev: s.last}
	if s.last == nil {
		s.first = l
	} else {
		s.last.next = l
	}
	s.last = l
	s.eager++
}

func (s *Signal) remove(l *listener) {
	s.mu.Lock()
	defer s.unlock()
	if l.prev == nil {
		if s.first = l.next; s.first != nil && s.first.wantsFirst {
			Notify(s.first.ready)
		}
	} else {
		l.prev.next = l.next
	}
	if l.next == nil {
		s.last = l.prev
	} else {
		l.next.prev = l.prev
	}
	if !l.onlyFirst {
		s.eager--
	}
	*l = listener{}
}

// unlock updates awaited and unlocks mu.
func (s *Signal) unlock() {
	s.awaited.Store(s.first != nil || s.next != nil)
	s.mu.Unlock()
}
