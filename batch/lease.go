package batch

import (
	"sync"
	"sync/atomic"
)

// lease is the right to use a pooled buffer and to release it. Programs can copy a Records or a Builder,
// and a buffer that two copies release would be given to two users, who then see each other's
// records. Of all copies of a lease, only the first that renews or ends it succeeds. The zero value
// has no right.
type lease struct {
	counter *atomic.Uint64 // shared by the copies, and by later leases
	value   uint64         // of the counter while this lease is valid
}

var leaseCounters = sync.Pool{New: func() any { return new(atomic.Uint64) }}

// renew makes l valid, and its copies invalid. It returns false if l was not valid before. The caller must
// then forget the buffer that it has.
func (l *lease) renew() bool {
	if l.counter != nil && l.counter.CompareAndSwap(l.value, l.value+1) {
		l.value++
		return true
	}
	l.counter = leaseCounters.Get().(*atomic.Uint64)
	l.value = l.counter.Load()
	return false
}

// end ends the lease, and reports whether it was valid.
func (l *lease) end() bool {
	valid := l.counter != nil && l.counter.CompareAndSwap(l.value, l.value+1)
	if valid {
		leaseCounters.Put(l.counter)
	}
	*l = lease{}
	return valid
}
