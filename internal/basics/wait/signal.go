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
	next        chan struct{}
	listeners   int
	owed        int // what NotifyFor has got since the last wake-up
}

// listener is the place of a Waiter in the list of a Signal.
type listener struct {
	ready      chan struct{}
	prev, next *listener
}

// Notify wakes all goroutines that wait. Call it after the change. It never blocks, and costs one atomic load
// if no goroutine waits.
func (s *Signal) Notify() {
	if !s.awaited.Load() {
		return
	}
	s.mu.Lock()
	defer s.unlock()
	s.notifyLocked()
}

// NotifyFor is Notify after a change that can serve only about n goroutines. It wakes them once such changes could serve
// all, because thousands would otherwise be woken thousands of times. The owner must call NotifyOwed from time to time
// while IsAwaited is true.
func (s *Signal) NotifyFor(n int) {
	if !s.awaited.Load() {
		return
	}
	s.mu.Lock()
	defer s.unlock()
	s.owed += n
	if s.owed >= s.listeners {
		s.notifyLocked()
	}
}

// NotifyOwed is Notify if NotifyFor has put a wake-up off. It does nothing for a nil Signal.
func (s *Signal) NotifyOwed() {
	if !s.IsAwaited() {
		return
	}
	s.mu.Lock()
	defer s.unlock()
	if s.owed > 0 {
		s.notifyLocked()
	}
}

func (s *Signal) notifyLocked() {
	s.owed = 0
	for l := s.first; l != nil; l = l.next {
		Notify(l.ready)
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
	s.listeners++
}

func (s *Signal) remove(l *listener) {
	s.mu.Lock()
	defer s.unlock()
	if l.prev == nil {
		s.first = l.next
	} else {
		l.prev.next = l.next
	}
	if l.next == nil {
		s.last = l.prev
	} else {
		l.next.prev = l.prev
	}
	*l = listener{}
	s.listeners--
}

// unlock updates awaited and unlocks mu.
func (s *Signal) unlock() {
	s.awaited.Store(s.first != nil || s.next != nil)
	s.mu.Unlock()
}
