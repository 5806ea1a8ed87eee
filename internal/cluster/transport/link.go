package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// Limits of the queue of a link, with what is being written.
const (
	queuedMax       = 4096
	controlBytesMax = 1 << 20
	dataBytesMax    = 48 << 20 // the default of Options.QueueBytes
)

// How long messages are dropped after a connection could not be made.
const (
	unreachablePause = 50 * time.Millisecond
	refusedPause     = time.Second
)

// link is a queue of messages to one address, with the connection that it dials for them.
type link struct {
	// Set by newLink.
	linkKey
	t    *Transport
	ctx  context.Context
	stop context.CancelFunc
	wake chan struct{}

	// Of the goroutine of run.
	headers []byte
	parts   net.Buffers

	mu sync.Mutex // leaf
	// Guarded by mu.
	queue       []protocol.Outgoing
	bytes       int // in the queue, or being written
	pausedUntil time.Time
	greeting    []byte      // that is not written yet
	awaited     *time.Timer // of the greeting without an outcome, or nil
	session     *session    // nil: not connected
}

// session is one connection of a link.
type session struct {
	*conn
	ended context.Context
	end   context.CancelCauseFunc
}

func newLink(t *Transport, address string, k kind) *link {
	l := &link{linkKey: linkKey{address, k}, t: t, wake: make(chan struct{}, 1)}
	l.ctx, l.stop = context.WithCancel(t.ctx)
	return l
}

func sizeOf(m protocol.Outgoing) (size int) {
	for _, p := range m.Parts {
		size += len(p)
	}
	return size
}

// send queues a message, and reports whether there was room for it.
func (l *link) send(m protocol.Outgoing) bool {
	size, room := sizeOf(m), controlBytesMax
	if l.kind == kindData {
		room = l.t.queueBytes
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	full := len(l.queue) >= queuedMax || l.bytes > 0 && l.bytes+size > room
	if full || size > l.kind.bytesMax() || l.ctx.Err() != nil || l.session == nil && time.Now().Before(l.pausedUntil) {
		return false
	}
	l.queue, l.bytes = append(l.queue, m), l.bytes+size
	wait.Notify(l.wake)
	return true
}

func (l *link) isWriting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session != nil && l.bytes > 0
}

var errNoAnswer = fmt.Errorf("no answer within %v", protocol.GreetTimeout)

// greet queues a greeting, unless one waits for its outcome.
func (l *link) greet(greeting []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.awaited != nil || l.ctx.Err() != nil {
		return
	}
	var timer *time.Timer // guarded by mu
	timer = time.AfterFunc(protocol.GreetTimeout, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case l.awaited != timer:
		case l.session == nil: // the attempt to connect is about to end
			timer.Reset(unreachablePause)
		default: // a later answer would be taken for that to the next greeting
			l.session.end(errNoAnswer)
		}
	})
	l.greeting, l.awaited = append([]byte{}, greeting...), timer
	wait.Notify(l.wake)
}

// answered passes the outcome of a greeting on, and reports whether one was awaited.
func (l *link) answered(answer []byte, err error) bool {
	l.mu.Lock()
	timer := l.awaited
	l.greeting, l.awaited = nil, nil
	l.mu.Unlock()
	if timer == nil {
		return false
	}
	if timer.Stop(); l.ctx.Err() == nil {
		l.t.receiver.Answered(l.address, answer, err)
	}
	return true
}

// run connects whenever there is something to write, until the link is stopped.
func (l *link) run() {
	for {
		select {
		case <-l.ctx.Done():
			l.fail(l.ctx.Err())
			return
		case <-l.wake:
		}
		ctx, cancel := context.WithTimeout(l.ctx, protocol.GreetTimeout)
		c, err := l.t.dialer.connect(ctx, l.address, l.kind)
		cancel()
		if err == nil {
			err = l.serve(c)
		}
		l.fail(err)
	}
}

// fail drops what is queued, after a connection has ended or could not be made.
func (l *link) fail(err error) {
	pause := unreachablePause
	_, refused := errors.AsType[*protocol.RefusedError](err)
	if refused || errors.Is(err, protocol.ErrHandshake) || errors.Is(err, protocol.ErrUnprotected) {
		pause = refusedPause
		l.t.log.warn("cannot connect to a node", l.address, err)
	}
	l.mu.Lock()
	dropped := l.queue
	l.queue, l.bytes, l.session, l.pausedUntil = nil, 0, nil, time.Now().Add(pause)
	l.mu.Unlock()
	finish(dropped)
	l.answered(nil, err)
}

func finish(messages []protocol.Outgoing) {
	for _, m := range messages {
		if m.Done != nil {
			m.Done()
		}
	}
	clear(messages)
}

// serve writes the queue to a connection until that ends, and returns the reason.
func (l *link) serve(c *conn) error {
	s := &session{conn: c}
	s.ended, s.end = context.WithCancelCause(l.ctx)
	context.AfterFunc(s.ended, func() { _ = c.Close() }) // ends the read and the write
	c.coalesce()
	var reader sync.WaitGroup
	reader.Go(func() { s.end(l.readAnswers(c)) }) // ends with the connection
	l.mu.Lock()
	l.session = s
	l.mu.Unlock()
	for batch := []protocol.Outgoing(nil); s.ended.Err() == nil; {
		var err error
		if batch, err = l.writeQueue(c, batch); err != nil {
			s.end(err)
		}
		select {
		case <-l.wake:
		case <-s.ended.Done():
		}
	}
	reader.Wait()
	err := context.Cause(s.ended)
	if l.kind == kindControl && hasEnded(err) {
		l.t.receiver.Lost(l.address)
	}
	return err
}

// hasEnded reports whether the other side has closed or reset a connection.
func hasEnded(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// writeQueue writes all that is queued. It exchanges the queue for spare, and returns it for reuse.
func (l *link) writeQueue(c *conn, spare []protocol.Outgoing) ([]protocol.Outgoing, error) {
	l.mu.Lock()
	batch, greeting, size := l.queue, l.greeting, l.bytes
	l.queue, l.greeting = spare[:0], nil
	l.mu.Unlock()
	l.headers, l.parts = slices.Grow(l.headers[:0], headerBytes*(len(batch)+1)), l.parts[:0]
	if greeting != nil {
		l.addFrame(frameGreeting, protocol.Outgoing{Parts: [][]byte{greeting}})
	}
	for _, m := range batch {
		l.addFrame(frameMessage, m)
	}
	err := c.writeAll(l.parts, size)
	clear(l.parts)
	l.mu.Lock()
	l.bytes -= size
	l.mu.Unlock()
	finish(batch)
	return batch, err
}

func (l *link) addFrame(frame byte, m protocol.Outgoing) {
	l.headers = appendHeader(l.headers, frame, sizeOf(m))
	l.parts = append(append(l.parts, l.headers[len(l.headers)-headerBytes:]), m.Parts...)
}

// readAnswers passes answers to greetings on, until the connection ends.
func (l *link) readAnswers(c *conn) error {
	for {
		answer, err := c.readAnswer()
		if err != nil {
			return err
		}
		awaited := l.answered(answer.B, nil)
		if bufpool.Put(answer); !awaited {
			return errors.New("an answer came without a greeting")
		}
	}
}
