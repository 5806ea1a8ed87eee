package oncelog

import (
	"errors"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/ordered"
)

// readerGuard refuses a second goroutine on a Reader. The zero value is that of an unused reader.
//
// Each call that moves the reader takes the guard. An iteration keeps it until its end, also while
// the body of the loop runs, because a read by another goroutine would overwrite the record that the
// body has, and because an atomic operation for each record would slow Scan down. The body itself may
// still call the reader, for example to seek. Such a call finds the guard taken, and then looks at its
// own stack to see whether it runs inside an iteration. Other calls never pay for that.
type readerGuard struct{ state atomic.Int64 }

// The states of a readerGuard.
const (
	guardFree int64 = iota
	guardCall
	guardIteration
	// guardPulled is an iteration that iter.Pull drives. The calls between its records come from
	// another stack, like those of a second goroutine, so all calls are admitted.
	guardPulled
)

var (
	errConcurrentReader = errors.New("oncelog: concurrent use of a Reader: another goroutine is in one of its calls or loops; " +
		"give each goroutine its own Reader, or use a Queue")
	errReaderClosed = fmt.Errorf("read: the reader: %w", ErrClosed)
)

// take takes the guard if it is free, and reports whether it did.
func (g *readerGuard) take(state int64) bool { return g.state.CompareAndSwap(guardFree, state) }

// release frees the guard.
func (g *readerGuard) release() { ordered.Int64(&g.state, guardFree) }

// checkNested returns an error unless a caller that could not take the guard runs inside an iteration.
func (g *readerGuard) checkNested() error {
	state := g.state.Load()
	if state == guardPulled || (state == guardIteration && isOnStack(iterationAddress())) {
		return nil
	}
	return errConcurrentReader
}

// notePull finds out whether iter.Pull drives the iteration. Call it before the first record.
func (g *readerGuard) notePull() {
	if isOnStack(pullAddress()) {
		g.state.CompareAndSwap(guardIteration, guardPulled)
	}
}

// guarded calls move, which uses the state of the reader, unless another goroutine uses the reader.
// state is guardCall, or guardIteration if move calls a function of the program.
func (r *Reader) guarded(state int64, move func() error) (err error) {
	if r.guard.take(state) {
		defer r.leave(state, &err)
	} else if err := r.guard.checkNested(); err != nil {
		return err
	}
	if r.closed.Load() {
		return errReaderClosed
	}
	if state == guardIteration {
		return runIteration(move)
	}
	return move()
}

// leave releases the guard, and completes a Close that has found the guard taken. A call that has
// succeeded leaves that to the next one, because it may be returning a record.
func (r *Reader) leave(state int64, err *error) {
	if r.closed.Load() && (*err != nil || state == guardIteration) {
		r.release()
	}
	r.guard.release()
}

// runIteration calls iteration. Its frame marks the stack of a goroutine that is inside an iteration.
//
//go:noinline
func runIteration(iteration func() error) error { return iteration() }

// iterationAddress returns the return address that runIteration leaves on the stack.
var iterationAddress = sync.OnceValue(func() uintptr {
	var addresses [1]uintptr
	_ = runIteration(func() error { // It returns no error.
		runtime.Callers(2, addresses[:])
		return nil
	})
	return addresses[0]
})

// pullAddress returns a return address that is only on the stacks of the coroutines of iter.Pull and
// iter.Pull2. It is that of the function which starts them, above the end that all stacks share.
var pullAddress = sync.OnceValue(func() uintptr {
	next, stop := iter.Pull(func(yield func(uintptr) bool) {
		var addresses [16]uintptr
		n := runtime.Callers(0, addresses[:])
		yield(addresses[n-2])
	})
	defer stop()
	address, _ := next()
	return address
})

// isOnStack reports whether the stack of the calling goroutine has a return address.
func isOnStack(address uintptr) bool {
	var addresses [64]uintptr
	for skip := 0; ; skip += len(addresses) {
		n := runtime.Callers(skip, addresses[:])
		if slices.Contains(addresses[:n], address) {
			return true
		}
		if n < len(addresses) {
			return false
		}
	}
}
