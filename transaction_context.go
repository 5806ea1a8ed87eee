package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/txn"
)

// txnContext is the context of the function of Store.Transact. It is the caller's context, but also ends if the
// coordinator aborts the transaction because of its timeout.
//
// context.WithTimeout would end too early in two ways. A timeout counts only from the transaction's first write, and a
// function may pass its context to work that goes on after the commit. It would also cost allocations and a timer, while
// a txnContext is the Txn itself, and borrows a childContext only if the function needs a channel.
type txnContext Txn

func (c *txnContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }

// String keeps package fmt from reading the fields of the transaction.
func (c *txnContext) String() string { return "oncelog.Transact" }

func (c *txnContext) Done() <-chan struct{} {
	if c.child.Load() == nil {
		c.producer.store.contexts.lend(c)
	}
	if child := c.borrowed(); child != nil {
		return child.Done()
	}
	return c.parent.Done()
}

func (c *txnContext) Err() error {
	child := c.borrowed()
	if child == nil {
		return c.parent.Err()
	}
	if child.Err() == nil && c.parent.Err() == nil {
		return nil
	}
	<-child.Done() // The end of the parent may still be on its way.
	if child.hasTimedOut() {
		return context.DeadlineExceeded
	}
	return cmp.Or(c.parent.Err(), child.Err())
}

// Value has the parent's values. Package context also calls it to find the context that owns the channel or the cause.
func (c *txnContext) Value(key any) any {
	child := c.borrowed()
	if child == nil || child.Value(key) != child.Context {
		return c.parent.Value(key)
	}
	if child.Err() != nil && !child.hasTimedOut() {
		return c.parent.Value(key)
	}
	return child.Context
}

// borrowed returns the child, or nil if the context has never had one.
func (c *txnContext) borrowed() *childContext {
	if child := c.child.Load(); child != noChild {
		return child
	}
	return nil
}

// TimedOut is called by the coordinator. It also prevents the commit, because the function may now return with its work
// half done, and the coordinator's abort may have failed.
func (c *txnContext) TimedOut() {
	cause := c.producer.timeoutErr(txn.ErrProducerFenced)
	(*Txn)(c).lose(cause)
	c.producer.store.contexts.end(c, cause)
}

// run calls the function of Store.Transact. If that fails after the timeout, the error says so.
func (c *txnContext) run(f func(context.Context, *Txn) error) error {
	defer c.producer.store.contexts.takeBack(c)
	err := f(c, (*Txn)(c))
	if err == nil || c.parent.Err() != nil || c.Err() == nil || errors.Is(err, errTimedOut) {
		return err
	}
	return fmt.Errorf("%w: %w", context.Cause(c), notCanceled{err})
}

// notCanceled matches all that its error matches, except context.Canceled. The timeout ends derived contexts with that
// error, and callers would take it for a clean stop.
type notCanceled struct{ error }

func (e notCanceled) Is(target error) bool {
	return target != context.Canceled && errors.Is(e.error, target)
}

func (e notCanceled) As(target any) bool { return errors.As(e.error, target) }

// explainTimeout returns the timeout of the transaction in place of the error of a context that it may have ended. That
// error is retriable, so a caller could repeat its call for ever. t may be nil.
func (t *Txn) explainTimeout(err error) error {
	if err == nil || t == nil || t.parent == nil {
		return err
	}
	hasEnded := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	if !hasEnded || errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	if cause := context.Cause((*txnContext)(t)); errors.Is(cause, errTimedOut) {
		return cause
	}
	return err
}

// childContext ends with the context of a caller, or with the timeout of the transaction that has borrowed it.
type childContext struct {
	context.Context
	cancel   context.CancelCauseFunc
	end      *parentEnd
	borrower *txnContext // guarded by childContexts.mu; nil if there is none
}

// noChild is the child of a txnContext whose function has returned without one.
var noChild = new(childContext)

func newChildContext(c *txnContext) *childContext {
	end := &parentEnd{done: c.parent.Done()}
	end.deadline, _ = c.parent.Deadline()
	end.parent.Store(&c.parent)
	ctx, cancel := context.WithCancelCause(end)
	end.parent.Store(nil)
	return &childContext{ctx, cancel, end, c}
}

// timeOut ends a child, and removes it from the parent of the context that has borrowed it.
func (child *childContext) timeOut(c *txnContext, cause error) {
	child.end.parent.Store(&c.parent)
	child.cancel(cause)
	child.end.parent.Store(nil)
}

func (child *childContext) hasTimedOut() bool { return errors.Is(context.Cause(child), errTimedOut) }

// parentEnd is what a childContext keeps of its first caller's context. The child outlives that call, and a server may
// then use the context for another request or take it apart, as fasthttp does.
type parentEnd struct {
	done     <-chan struct{}
	deadline time.Time
	parent   atomic.Pointer[context.Context] // only while package context links or unlinks the child
}

func (e *parentEnd) Deadline() (time.Time, bool) { return e.deadline, !e.deadline.IsZero() }

func (e *parentEnd) Done() <-chan struct{} { return e.done }

// Err has to infer the reason. A parent from package context gives its own to the child directly.
func (e *parentEnd) Err() error {
	select {
	case <-e.done:
	default:
		return nil
	}
	if !e.deadline.IsZero() && !time.Now().Before(e.deadline) {
		return context.DeadlineExceeded
	}
	return context.Canceled
}

func (e *parentEnd) Value(key any) any {
	if parent := e.parent.Load(); parent != nil {
		return (*parent).Value(key)
	}
	return nil
}

// childContexts has the children of a store's transactions. A parent keeps each child until one of them ends, and the return
// of a function ends neither. So the next transaction with that parent borrows the same child, or a parent that lives
// long would collect them. The cost is that its timeout also reaches the work that earlier functions have left running.
type childContexts struct {
	mu      sync.Mutex
	idle    map[<-chan struct{}][]*childContext // by the channel of their parent; no list is empty
	sweepAt int                                 // the number of parents at which those that have ended are removed
}

// parentsMax bounds childContexts for a program that creates contexts and never ends them.
const parentsMax = 1 << 16

// lend gives a context a child, unless it has one or its function has returned.
func (x *childContexts) lend(c *txnContext) {
	key := c.parent.Done()
	var child *childContext
	x.mu.Lock()
	if idle := x.idle[key]; len(idle) > 0 {
		last := len(idle) - 1
		child = idle[last]
		child.borrower = c
		x.idle[key] = idle[:last]
		if last == 0 {
			delete(x.idle, key)
		}
	}
	x.mu.Unlock()
	if child == nil {
		child = newChildContext(c)
	}
	if !c.child.CompareAndSwap(nil, child) {
		x.keep(key, child)
	}
}

// end ends a context with a cause, unless its function has returned.
func (x *childContexts) end(c *txnContext, cause error) {
	if c.child.Load() == nil { // A new child has no earlier users that it could disturb.
		child := newChildContext(c)
		child.timeOut(c, cause)
		c.child.CompareAndSwap(nil, child)
	}
	child := c.child.Load()
	x.mu.Lock()
	isOwn := child.borrower == c
	if isOwn {
		child.borrower = nil // It is not lent again.
	}
	x.mu.Unlock()
	if isOwn {
		child.timeOut(c, cause)
	}
}

// takeBack is called when the function of a context has returned.
func (x *childContexts) takeBack(c *txnContext) {
	if !c.child.CompareAndSwap(nil, noChild) {
		x.keep(c.parent.Done(), c.child.Load())
	}
}

// keep makes a child idle if its parent, which has the channel key, still keeps it.
func (x *childContexts) keep(key <-chan struct{}, child *childContext) {
	x.mu.Lock()
	defer x.mu.Unlock()
	hasEnded := child.borrower == nil || child.Err() != nil
	child.borrower = nil
	if hasEnded || key == nil {
		return
	}
	if len(x.idle) >= x.sweepAt {
		maps.DeleteFunc(x.idle, func(_ <-chan struct{}, idle []*childContext) bool { return idle[0].Err() != nil })
		if x.idle == nil || len(x.idle) >= parentsMax {
			x.idle = map[<-chan struct{}][]*childContext{}
		}
		x.sweepAt = 2*len(x.idle) + 1
	}
	x.idle[key] = append(x.idle[key], child)
}
