package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/txn"
)

// txnContext is the context of the function of Store.Transact. It is the caller's context, but also ends if the
// coordinator aborts the transaction because of its timeout.
//
// context.WithTimeout would end too early in two ways. A timeout counts only from the transaction's first write, and a
// function may pass its context to work that goes on after the commit. It would also cost allocations and a timer, while
// a txnContext is the Txn itself, and gets a wait.Ending only if the function needs a channel.
type txnContext Txn

func (c *txnContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }

// String keeps package fmt from reading the fields of the transaction.
func (c *txnContext) String() string { return "oncelog.Transact" }

// noEnding is the ending of a txnContext whose function has returned without one.
var noEnding = new(wait.Ending)

// ownEnding returns the ending, or nil if the context ends only with its parent so far.
func (c *txnContext) ownEnding() *wait.Ending {
	if e := c.ending.Load(); e != noEnding {
		return e
	}
	return nil
}

// needEnding is ownEnding, but first creates one unless the function has returned.
func (c *txnContext) needEnding() *wait.Ending {
	if c.ending.Load() == nil {
		c.ending.CompareAndSwap(nil, wait.NewEnding(c.parent))
	}
	return c.ownEnding()
}

func (c *txnContext) Done() <-chan struct{} {
	if e := c.needEnding(); e != nil {
		return e.Done()
	}
	return c.parent.Done()
}

// AfterFunc lets package context end derived contexts at once, without a goroutine for each.
func (c *txnContext) AfterFunc(f func()) (stop func() bool) {
	if e := c.needEnding(); e != nil {
		return e.AfterFunc(f)
	}
	return context.AfterFunc(c.parent, f)
}

func (c *txnContext) Err() error {
	e := c.ownEnding()
	if e == nil {
		return c.parent.Err()
	}
	hasEnded, expired := e.State()
	switch {
	case !hasEnded:
		return nil
	case expired != nil:
		return context.DeadlineExceeded
	}
	return cmp.Or(c.parent.Err(), context.Canceled) // Package context panics if a closed channel comes without an error.
}

// Value has the parent's values. Package context also calls it to find the cause.
func (c *txnContext) Value(key any) any {
	e := c.ownEnding()
	if e == nil {
		return c.parent.Value(key)
	}
	if key == (wait.EndingKey{}) {
		return e
	}
	if _, expired := e.State(); expired != nil && expired.Value(key) != nil {
		return expired
	}
	return c.parent.Value(key)
}

// TimedOut is called by the coordinator. It also prevents the commit, because the function may now return with its work
// half done, and the coordinator's abort may have failed.
func (c *txnContext) TimedOut() {
	cause := c.producer.timeoutErr(txn.ErrProducerFenced)
	(*Txn)(c).lose(cause)
	if e := c.needEnding(); e != nil {
		e.Expire(cause)
	}
}

// run calls the function of Store.Transact. If that fails after the timeout, the error says so.
func (c *txnContext) run(f func(context.Context, *Txn) error) error {
	defer c.settle()
	err := f(c, (*Txn)(c))
	if err == nil || c.parent.Err() != nil || c.Err() == nil || errors.Is(err, errTimedOut) {
		return err
	}
	return fmt.Errorf("%w: %w", context.Cause(c), notCanceled{err})
}

// settle makes the context end only with its parent from now on, because the function has returned.
func (c *txnContext) settle() {
	if !c.ending.CompareAndSwap(nil, noEnding) {
		c.ending.Load().Settle()
	}
}

// notCanceled matches all that its error matches, except context.Canceled. A function may cancel its own work after the
// timeout, and callers would take that error for a clean stop.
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
