package broker

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// Limits of one connection.
const (
	readBytes  = 4 << 10  // read at once
	keptBytes  = 64 << 10 // largest buffer that is kept for the next request or response
	busyBytes  = 2 << 20  // the same for requests that follow within busyMax; trimFrame may keep more
	busyMax    = time.Second
	queuedsMax = 1 << 10 // responses that wait; then no more requests are read
	readiesMax = 16      // the same if the next response is complete, and may be large
	writeBytes = 1 << 20 // written at once
)

// conn is the connection of one client.
type conn struct {
	broker   *Broker
	listener *listener
	net      net.Conn
	host     string          // as in call
	ctx      context.Context // ends with the connection, or when the broker is closed by force
	cancel   context.CancelFunc
	progress progress

	// Of the goroutine that reads.
	frame  []byte
	filled time.Time // when a request last used much of a frame above busyBytes
	user   string    // as in "User:alice"
	login  login

	// out is the buffer for responses, and answered reports whether linger was set. They belong to
	// the goroutine that reads while writing is false, and to the one that writes while it is true.
	out      []byte
	answered bool

	mu      sync.Mutex
	written sync.Cond // a response left the queue, or writing ended
	queue   []queued  // in the order of the requests
	writing bool      // a second goroutine writes the queue
}

// queued is a response that waits, or waits for others.
type queued struct {
	header
	reply
	stats *requestStats
	began time.Time
}

func newConn(b *Broker, l *listener, n net.Conn) *conn {
	c := &conn{broker: b, listener: l, net: n, user: anonymous, login: login{needed: len(l.SASL) > 0}}
	c.written.L = &c.mu
	if host, _, err := net.SplitHostPort(n.RemoteAddr().String()); err == nil {
		c.host = "/" + host
	}
	c.ctx, c.cancel = context.WithCancel(b.running)
	c.linger(0)
	if l.TLS != nil {
		c.net = tls.Server(n, l.TLS)
	}
	return c
}

// linger sets how the connection ends, also if the process is killed. After 0 it is reset. That is
// right before the first response but to ApiVersions: clients then try again, where some take a
// plain end for a refusal. After -1 it ends as usual, and everything written arrives.
func (c *conn) linger(seconds int) {
	n := c.net
	if secure, ok := n.(interface{ NetConn() net.Conn }); ok {
		n = secure.NetConn()
	}
	if tcp, ok := n.(*net.TCPConn); ok {
		_ = tcp.SetLinger(seconds) // it fails if the connection is closed already
	}
}

// serve reads and applies requests until the client or the broker ends the connection.
func (c *conn) serve() {
	err := c.secure()
	if err == nil {
		err = c.readAll()
	}
	if errors.Is(err, errMalformed) {
		c.broker.logger.Info("closed a connection", slog.String("client", c.host), slog.Any("error", err))
	}
	if c.broker.stopping.Err() == nil {
		c.cancel() // the client does not read the responses that still wait
	}
	c.drain()
	c.close()
}

// secure sets up encryption, if the listener has it. The client may have a certificate that says
// who it is.
func (c *conn) secure() error {
	secure, ok := c.net.(*tls.Conn)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, loginMax)
	defer cancel()
	if err := secure.HandshakeContext(ctx); err != nil {
		c.linger(-1) // the client gets the reason
		return fmt.Errorf("%w: %w", errMalformed, err)
	}
	if state := secure.ConnectionState(); len(state.VerifiedChains) > 0 {
		c.user = "User:" + subjectOf(state.PeerCertificates[0])
	}
	return nil
}

// errHangUp ends a connection without a word.
var errHangUp = errors.New("broker: the connection is closed on purpose")

func (c *conn) readAll() error {
	defer c.dropFrame()
	r := bufio.NewReaderSize(c.net, readBytes)
	for {
		if err := c.awaitRequest(r); err != nil {
			return err
		}
		bytesMax := c.broker.options.RequestBytesMax
		if c.login.needed {
			bytesMax = min(bytesMax, loginBytesMax)
		}
		if err := c.readFrame(r, bytesMax); err != nil {
			return err
		}
		c.broker.received.Add(int64(len(c.frame)))
		if err := c.apply(c.frame); err != nil {
			return err
		}
		c.trimFrame()
	}
}

// awaitRequest returns when the first byte of a request is there. A connection whose
// responses still wait is not idle.
func (c *conn) awaitRequest(r *bufio.Reader) error {
	idleMax := c.broker.options.IdleMax
	if c.login.needed {
		idleMax = min(idleMax, loginMax)
	}
	for {
		wait := idleMax
		if cap(c.frame) > keptBytes {
			wait = min(wait, busyMax)
		}
		if err := c.readWithin(wait); err != nil {
			return err
		}
		_, err := r.Peek(1)
		if err == nil && wait < idleMax {
			return c.readWithin(idleMax) // the rest of the request may take longer than busyMax
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || c.broker.stopping.Err() != nil || wait == idleMax && !c.waits() {
			return err
		}
		c.dropFrame()
	}
}

// readWithin sets the time that reads may take from now on. It returns io.EOF if the broker stops.
func (c *conn) readWithin(d time.Duration) error {
	if err := c.net.SetReadDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	if c.broker.stopping.Err() != nil { // read after the deadline was set, which Close sets again
		return io.EOF
	}
	return nil
}

// apply applies one request and sends its response, or has it sent.
func (c *conn) apply(frame []byte) error {
	if c.login.bare {
		return c.applyBare(frame)
	}
	h, body, err := readHeader(frame)
	if err != nil {
		return err
	}
	if (c.login.needed || c.login.expired()) && !slices.Contains(loginAPIs, h.key) {
		return fmt.Errorf("%w: the client has not logged in, or has to do it again", errMalformed)
	}
	a, known := c.broker.apis[h.key]
	if h.key == apiVersionsKey && h.version > a.max {
		h.version = 0
		return c.send(queued{header: h, reply: ready(unsupportedVersion(a)), stats: a.stats, began: time.Now()})
	}
	if !known || h.version < a.min || h.version > a.max {
		return errMalformed
	}
	req, err := readRequest(h, body)
	if err != nil {
		return err
	}
	began := time.Now()
	r := a.handle(&call{Broker: c.broker, ctx: c.ctx, version: h.version, clientID: h.clientID, host: c.host, user: c.user, conn: c}, req)
	if r.response != nil || r.wait != nil {
		err = c.send(queued{h, r, a.stats, began})
	} else {
		a.stats.done(began)
	}
	if r.closes {
		return errHangUp
	}
	return err
}

// applyBare applies a message of a SASL mechanism that has no header.
func (c *conn) applyBare(message []byte) error {
	answer, err := c.logIn(message)
	if err != nil {
		return err
	}
	c.out = binary.BigEndian.AppendUint32(c.out[:0], uint32(len(answer)))
	c.out = append(c.out, answer...)
	_, err = c.net.Write(c.out)
	return err
}

// send writes a response at once if it is complete and no earlier one waits. Otherwise it
// goes into the queue.
func (c *conn) send(q queued) error {
	c.mu.Lock()
	if !c.writing && q.wait == nil {
		c.mu.Unlock()
		return c.write(q)
	}
	defer c.mu.Unlock()
	most := queuedsMax
	if q.wait == nil && q.key != produceKey {
		most = readiesMax
	}
	for len(c.queue) >= most {
		c.written.Wait() // the goroutine that writes ends: with the queue, or with the connection
	}
	c.queue = append(c.queue, q)
	if !c.writing {
		c.writing = true
		c.broker.work.Go(c.writeQueue) // ends when the queue is empty
	}
	return nil
}

// waits reports whether a response still waits.
func (c *conn) waits() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writing
}

// drain returns when no response waits any more.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.writing {
		c.written.Wait()
	}
}

// writeQueue waits for the responses in the queue, one after the other, and writes them.
func (c *conn) writeQueue() {
	for {
		c.mu.Lock()
		c.written.Broadcast()
		if len(c.queue) == 0 {
			c.queue, c.writing = nil, false
			c.mu.Unlock()
			return
		}
		q := c.queue[0]
		c.queue[0] = queued{}
		c.queue = c.queue[1:]
		c.mu.Unlock()
		if q.wait != nil {
			q.response = q.wait(c.ctx)
		}
		if c.write(q) != nil {
			c.close() // the goroutine that reads notices, and the other responses fail too
		}
	}
}

// write writes one response.
func (c *conn) write(q queued) error {
	h, resp := q.header, q.response
	defer q.stats.done(q.began)
	if !c.answered && h.key != apiVersionsKey {
		c.answered = true
		c.linger(-1)
	}
	resp.SetVersion(h.version)
	if f, ok := resp.(*fetchResponse); ok {
		defer f.release()
		var frame net.Buffers
		frame, c.out = f.encode(c.out, h)
		return c.writeAll(frame)
	}
	c.out = appendResponse(c.out[:0], h, resp)
	if large := cap(c.out); large > keptBytes {
		c.broker.memory.claim(c, large)
		defer func() {
			c.out = nil
			c.broker.memory.release(c, large)
		}()
	}
	return c.writeAll(net.Buffers{c.out})
}

// writeAll writes a frame in parts, so that the broker knows whether the client receives it.
func (c *conn) writeAll(frame net.Buffers) error {
	for len(frame) > 0 {
		part := frame
		if part, frame = cutBuffers(frame, writeBytes); len(frame) > 0 {
			c.progress.mark()
		}
		until := time.Now().Add(c.broker.options.IdleMax)
		if c.broker.stopping.Err() != nil {
			until = time.Unix(0, c.broker.stopBy.Load())
		}
		if err := c.net.SetWriteDeadline(until); err != nil {
			return err
		}
		n, err := part.WriteTo(c.net)
		if c.broker.sent.Add(n); err != nil {
			return err
		}
	}
	return nil
}

// cutBuffers splits a message after a number of bytes. It changes the message.
func cutBuffers(all net.Buffers, bytes int) (first, rest net.Buffers) {
	for i, b := range all {
		if len(b) <= bytes {
			bytes -= len(b)
			continue
		}
		if bytes == 0 {
			return all[:i:i], all[i:]
		}
		first = append(all[:i:i], b[:bytes])
		all[i] = b[bytes:]
		return first, all[i:]
	}
	return all, nil
}

// stoppingMax is how long a client that does not read keeps a broker from stopping.
const stoppingMax = 3 * time.Second

// stopReading ends the wait for the next request. A response that is being written may take a
// little longer.
func (c *conn) stopReading() {
	// Both fail if the connection is closed already.
	_ = c.net.SetReadDeadline(time.Unix(1, 0))
	_ = c.net.SetWriteDeadline(time.Now().Add(stoppingMax))
}

// close closes the connection. What waits on it ends.
func (c *conn) close() {
	_ = c.net.Close() // the client may have closed it
	c.cancel()        // afterwards, so that what waited for it sends nothing
}
