package oncelog

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"
	"unsafe"
	"weak"

	"github.com/oncelog/oncelog/txn"
)

// txnContext is the context of the function of Transact. It is the caller's context, but also ends if the coordinator
// aborts the transaction because of its timeout.
//
// context.WithTimeout would end too early in two ways. A timeout counts only from the transaction's first write, and a
// function may pass its context to work that goes on after the commit. It would also cost allocations and a timer, while
// a txnContext is the Txn itself until a caller needs its channel.
type txnContext Txn

func (c *txnContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }
func (c *txnContext) Value(key any) any           { return c.parent.Value(key) }

// String keeps package fmt from reading the fields of the transaction.
func (c *txnContext) String() string { return "oncelog.Transact" }

func (c *txnContext) Err() error {
	if err := c.parent.Err(); err != nil {
		c.ending().end(err)
	}
	e := c.contextEnd.Load()
	if e == nil || e.ended.Err() == nil {
		return nil
	}
	e.mu.Lock() // The channel must be closed before the error shows.
	defer e.mu.Unlock()
	return context.Cause(e.ended)
}

func (c *txnContext) Done() <-chan struct{} {
	done := c.ending().channel(c.parent)
	_ = c.Err() // It closes the channel at once if the parent has ended.
	return done
}

// AfterFunc lets package context derive a context from this one without a goroutine.
func (c *txnContext) AfterFunc(f func()) (stop func() bool) {
	done := c.Done()
	return context.AfterFunc(c.ending().ended, func() {
		<-done // This reference keeps the parent's end coming.
		f()
	})
}

// TimedOut is called by the coordinator. It also prevents the commit, because the function may now return with its work
// half done, and the coordinator's abort may have failed.
func (c *txnContext) TimedOut() {
	t := (*Txn)(c)
	if !t.committed.Load() {
		t.lose(t.producer.timeoutErr(txn.ErrProducerFenced))
		c.ending().end(context.DeadlineExceeded)
	}
}

// explain adds the transaction's timeout to an error of the function, if that has ended the context.
func (c *txnContext) explain(err error) error {
	if errors.Is(err, context.DeadlineExceeded) && c.Err() != nil && c.parent.Err() == nil {
		return fmt.Errorf("%w: %w", c.producer.timeoutErr(txn.ErrProducerFenced), err)
	}
	return err
}

// ending returns the contextEnd, which it creates if necessary.
func (c *txnContext) ending() *contextEnd {
	if c.contextEnd.Load() == nil {
		e := new(contextEnd)
		e.ended, e.cancel = context.WithCancelCause(context.Background())
		c.contextEnd.CompareAndSwap(nil, e)
	}
	return c.contextEnd.Load()
}

// contextEnd has the error and the channel of a txnContext.
//
// No call says that a txnContext is no longer used, and a parent that lives long must not collect one entry for each
// transaction. So the entry lasts as long as the program can reach the channel, to which contextEnd refers only weakly.
type contextEnd struct {
	ended  context.Context // Its cause is the error.
	cancel context.CancelCauseFunc

	mu   sync.Mutex
	done weak.Pointer[byte] // Package weak takes no channels, but a channel is a pointer.
}

// channel returns the result of Done.
func (e *contextEnd) channel(parent context.Context) chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if done := e.channelLocked(); done != nil {
		return done
	}
	done := make(chan struct{})
	address := *(**byte)(unsafe.Pointer(&done))
	e.done = weak.Make(address)
	if e.ended.Err() != nil {
		close(done)
	} else if parent.Done() != nil {
		stop := context.AfterFunc(parent, func() { e.end(parent.Err()) })
		runtime.AddCleanup(address, func(stop func() bool) { stop() }, stop)
	}
	return done
}

// channelLocked returns the channel, or nil if the program has none.
func (e *contextEnd) channelLocked() chan struct{} {
	address := e.done.Value()
	return *(*chan struct{})(unsafe.Pointer(&address))
}

// end ends the context with an error, unless it has ended.
func (e *contextEnd) end(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ended.Err() != nil {
		return
	}
	e.cancel(err)
	if done := e.channelLocked(); done != nil {
		close(done)
	}
}
