package spool

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// oldestEvery is how many turns it takes until the oldest upload has one.
const oldestEvery = 8

// Intake keeps uploads from entering the spool faster than the broker can finish them. It is safe for concurrent use.
//
// If the broker is the bottleneck, uploads that share its speed equally can all run into the timeouts of their clients,
// which then send them again, for ever. So one upload writes at a time, and the next is the one that lacks the fewest
// bytes. A few turns go to the oldest one instead, so that a stream of smaller uploads cannot stop it. None writes while
// the backlog, which consists of the complete uploads that wait for memory, is too large.
//
// An upload asks for a turn only for bytes that have arrived, so it never waits for a slow client.
type Intake struct {
	backlogMax int
	uploads    atomic.Int64

	mu sync.Mutex // leaf
	// Guarded by mu.
	holder  *Turn // nil if no upload writes
	backlog int
	waiters []*Turn // by lacking
	grants  int
}

// NewIntake returns an intake that pauses while the backlog has more than so many bytes.
func NewIntake(backlogMax int) *Intake { return &Intake{backlogMax: backlogMax} }

// AddBacklog changes the backlog by a positive or negative number of bytes.
func (in *Intake) AddBacklog(bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.backlog += bytes
	in.grantLocked()
}

func (in *Intake) openLocked() bool { return in.holder == nil && in.backlog <= in.backlogMax }

// grantLocked gives the next waiter its turn, if it can have one.
func (in *Intake) grantLocked() {
	if !in.openLocked() || len(in.waiters) == 0 {
		return
	}
	next := 0
	in.grants++
	if in.grants%oldestEvery == 0 {
		oldest := slices.MinFunc(in.waiters, func(a, b *Turn) int { return cmp.Compare(a.number, b.number) })
		next = slices.Index(in.waiters, oldest)
	}
	in.holder = in.waiters[next]
	in.holder.granted <- struct{}{}
	in.waiters = slices.Delete(in.waiters, next, next+1)
}

// Turn is the place of one upload at an intake. One goroutine at a time uses it, for any number of writes.
type Turn struct {
	intake  *Intake
	number  int64 // An older upload has a lower one.
	lacking int
	granted chan struct{}
}

// NewTurn returns the place for an upload.
func (in *Intake) NewTurn() *Turn {
	return &Turn{intake: in, number: in.uploads.Add(1), granted: make(chan struct{}, 1)}
}

// TryBegin is Begin without waiting. It reports whether the upload may write.
func (t *Turn) TryBegin() bool {
	in := t.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.openLocked() { // Then no other upload waits.
		in.holder = t
	}
	return in.holder == t
}

// Begin waits until an upload that lacks so many bytes may write, or returns the error of ctx. After nil, the caller
// calls End.
func (t *Turn) Begin(ctx context.Context, lacking int) error {
	in := t.intake
	in.mu.Lock()
	t.lacking = lacking
	at, _ := slices.BinarySearchFunc(in.waiters, lacking, func(w *Turn, lacking int) int { return cmp.Compare(w.lacking, lacking) })
	in.waiters = slices.Insert(in.waiters, at, t)
	in.grantLocked()
	in.mu.Unlock()
	select {
	case <-t.granted:
		return nil
	case <-ctx.Done():
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if at = slices.Index(in.waiters, t); at < 0 { // The turn was granted meanwhile.
		<-t.granted
		return nil
	}
	in.waiters = slices.Delete(in.waiters, at, at+1)
	return ctx.Err()
}

// End lets the next upload write. It does nothing if this one does not have the turn.
func (t *Turn) End() {
	in := t.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.holder == t {
		in.holder = nil
		in.grantLocked()
	}
}
