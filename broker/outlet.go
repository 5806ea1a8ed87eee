package broker

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/broker/internal/spool"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/vfs"
)

// outlet is the socket of a connection as responses are written to it. If the client is slow while memory is short,
// the outlet puts all further bytes into the spool. The writes then return at once, the response gives its memory
// back, and drain sends the bytes afterwards.
//
// The outlet is below TLS, because TLS cannot continue after a write has timed out. For the same reason, it never
// interrupts a write to a connection of a program's own listener, unless that is a plain socket.
//
// Writes do not overlap, but TLS may write while drain is running, for example to update its keys.
type outlet struct {
	// Set by init.
	net.Conn
	conn          *conn
	interruptible bool

	spooling atomic.Bool  // writes go to the queue; cleared under queueMu, when the queue is empty
	sent     atomic.Int64 // since due was set

	mu sync.Mutex // leaf
	// Guarded by mu.
	until time.Time // the deadline of writes
	due   time.Time // when the grace of the message ends; zero: it has none
	retry time.Time // before which messages stay in memory

	draining sync.Mutex // held by drain, and never waited for
	queueMu  sync.Mutex // held during I/O of the spool, but not of the socket
	queue    spool.Queue
}

func (o *outlet) init(c *conn, n net.Conn) {
	o.Conn = n
	o.conn = c
	o.interruptible = socketOf(n) != nil
	o.queue = c.broker.spool.Queue()
}

// SetWriteDeadline implements net.Conn.
func (o *outlet) SetWriteDeadline(t time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.until = t
	return o.applyLocked()
}

// applyLocked gives the socket the earlier one of the two deadlines.
func (o *outlet) applyLocked() error {
	if !o.due.IsZero() && o.due.Before(o.until) {
		return o.Conn.SetWriteDeadline(o.due)
	}
	return o.Conn.SetWriteDeadline(o.until)
}

// watch begins or renews the grace of a message that holds memory. It takes effect with the next SetWriteDeadline.
func (o *outlet) watch(now time.Time) {
	if !o.interruptible || o.spooling.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.due.IsZero() || o.sent.Load() >= paceBytes {
		o.renewLocked(now)
	}
}

func (o *outlet) renewLocked(now time.Time) {
	o.due = now.Add(o.conn.broker.grace(&o.conn.sending, now))
	o.sent.Store(0)
}

// unwatch ends the grace. The socket keeps the earlier deadline, which resume corrects if a write meets it.
func (o *outlet) unwatch() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.due = time.Time{}
}

// resume reports whether a write continues after an error, because only its grace has ended. It decides whether the
// rest goes to the spool.
func (o *outlet) resume(err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) || !o.interruptible {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	switch {
	case !now.Before(o.until):
		return false
	case o.due.IsZero():
	case o.conn.broker.shortOfMemory() && !now.Before(o.retry):
		o.spooling.Store(true)
		o.due = time.Time{}
	default:
		o.renewLocked(now)
	}
	return o.applyLocked() == nil
}

// Write implements net.Conn.
func (o *outlet) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		if o.spooling.Load() {
			more, err = o.store(p[n:])
		} else {
			more, err = o.Conn.Write(p[n:])
			err = o.afterWrite(int64(more), err)
		}
		n += more
	}
	return n, err
}

// writeBuffers is Write for several buffers, which a socket takes in one system call. It changes the list.
func (o *outlet) writeBuffers(part net.Buffers) (n int64, err error) {
	for len(part) > 0 && err == nil {
		if o.spooling.Load() {
			var more int
			more, err = o.Write(part[0])
			part = part[1:]
			n += int64(more)
			continue
		}
		var more int64
		more, err = part.WriteTo(o.Conn)
		n += more
		if err == nil {
			part = nil
		}
		err = o.afterWrite(more, err)
	}
	return n, err
}

// afterWrite counts bytes that the socket has taken, and returns the error of the write unless it continues.
func (o *outlet) afterWrite(n int64, err error) error {
	o.sent.Add(n)
	if err != nil && o.resume(err) {
		return nil
	}
	return err
}

// store appends the first bytes of p to the queue, and returns their number. If the spool fails, it sends what the
// queue has, so that the caller can write to the socket again.
func (o *outlet) store(p []byte) (n int, err error) {
	buffer := bufpool.Get(min(len(p), spool.BlockBytes))
	defer bufpool.Put(buffer)
	if err := copyMapped(buffer.B, p); err != nil {
		return 0, err
	}
	o.queueMu.Lock()
	if o.spooling.Load() {
		n, err = o.queue.Write(buffer.B)
	}
	o.queueMu.Unlock()
	if err == nil {
		return n, nil
	}
	retry := o.conn.spoolFailed(err)
	o.mu.Lock()
	o.retry = retry
	o.mu.Unlock()
	if err := o.drain(); err != nil {
		return n, err
	}
	o.watch(time.Now())
	return n, o.conn.writeUntil(time.Now().Add(o.conn.broker.options.IdleMax))
}

// copyMapped copies bytes that may be those of a mapped segment, and returns an error if its file has failed.
func copyMapped(to, from []byte) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	copy(to, from)
	return nil
}

// drain sends what the queue has, and ends the spooling.
func (o *outlet) drain() error {
	if !o.draining.TryLock() {
		return spool.ErrFull // A write of TLS has found no room, and must not overtake the queue.
	}
	defer o.draining.Unlock()
	c := o.conn
	buffer := bufpool.Get(spool.BlockBytes) // It takes the place of the free bytes of the request.
	defer bufpool.Put(buffer)
	for sent, stepEnd := 0, 0; ; {
		n, err := o.next(buffer.B)
		if n == 0 {
			return err
		}
		if sent >= stepEnd {
			now := time.Now()
			c.sending.step(now)
			if err := c.writeUntil(now.Add(c.broker.options.IdleMax)); err != nil {
				return err
			}
			stepEnd = sent + frameStep
		}
		if _, err := o.Conn.Write(buffer.B[:n]); err != nil {
			return err
		}
		sent += n
	}
}

// next moves the next block of the queue to p. If there is none, it ends the spooling and returns 0.
func (o *outlet) next(p []byte) (int, error) {
	o.queueMu.Lock()
	defer o.queueMu.Unlock()
	if o.queue.Empty() {
		o.spooling.Store(false)
		return 0, nil
	}
	return o.queue.Next(p)
}

// discard drops what was not sent. The socket must be closed.
func (o *outlet) discard() {
	o.queueMu.Lock()
	defer o.queueMu.Unlock()
	o.spooling.Store(false)
	o.queue.Close()
}
