package broker

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Times at the end of a connection.
const (
	// partingMax is how long a client has to read its last responses.
	partingMax = 1500 * time.Millisecond
	// stoppingMax is how long a broker that stops goes on writing to clients that read.
	stoppingMax = 3 * time.Second
	// silenceMin is how long a client must send nothing to count as idle.
	silenceMin = 20 * time.Millisecond
	// pipelinedSilenceMin applies in addition to a client that pipelines, from its last response on. Such a client
	// may be paused, and then send before it reads.
	pipelinedSilenceMin = 500 * time.Millisecond
)

// parting is the state with which a connection ends without losing responses.
//
// The kernel resets a connection that is closed with requests unread, or that receives one afterwards. It then drops
// the responses that it has not sent, and a client whose write fails drops those that it has not read. So the broker
// first closes only its own direction, and discards requests until the client closes too, for partingMax at most. It
// does not wait for an idle client, because many notice the end only with their next request.
type parting struct {
	resets    atomic.Bool  // the connection is meant to end with a reset; see conn.linger
	responded atomic.Int64 // when the latest response began, as a time.Duration since processStart
	pipelines bool         // a request has arrived before an earlier response left; of the goroutine that reads

	mu    sync.Mutex  // leaf; keeps other goroutines from interrupting conn.awaitClient
	begun atomic.Bool // set under mu
	timer *time.Timer // closes the socket; set with begun
}

// processStart is the origin of times that must not follow the wall clock.
var processStart = time.Now()

// sinceResponse returns the age of the latest response.
func (p *parting) sinceResponse() time.Duration {
	return time.Since(processStart) - time.Duration(p.responded.Load())
}

// isEnding reports whether the connection takes no more requests.
func (c *conn) isEnding() bool { return c.broker.stopping.Err() != nil || c.parting.begun.Load() }

// stopReading ends the wait for the next request. A response that is being written may take a little longer.
func (c *conn) stopReading() {
	// Both deadlines fail if the connection is closed already.
	_ = c.out.SetWriteDeadline(c.broker.stoppingDeadline())
	c.parting.mu.Lock()
	defer c.parting.mu.Unlock()
	if !c.parting.begun.Load() {
		_ = c.net.SetReadDeadline(time.Unix(1, 0))
	}
}

// stoppingDeadline returns the deadline of a write that begins now, while the broker stops.
func (b *Broker) stoppingDeadline() time.Time {
	left := stoppingMax - time.Since(*b.stopBegan.Load())
	return time.Now().Add(min(left, partingMax))
}

// beginParting ends the reading of requests, and limits the life of the socket. It reports whether it was the first call.
func (c *conn) beginParting() bool {
	p := &c.parting
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.begun.Load() {
		return false
	}
	p.begun.Store(true)
	_ = c.net.SetReadDeadline(time.Unix(1, 0)) // It fails if the connection is closed already.
	left := partingMax
	if began := c.broker.stopBegan.Load(); began != nil { // A client that has blocked a write gets no second period.
		left -= min(time.Since(*began), p.sinceResponse())
	}
	p.timer = time.AfterFunc(left, c.closeSocket)
	return true
}

// hangUp ends the connection after the bytes that the socket has taken, and ends what waits on it. It does not block,
// and any goroutine may call it.
func (c *conn) hangUp() {
	c.beginParting()
	c.closeWrite()
	c.cancel() // afterwards, so that what waited for it sends nothing
}

// closeWrite closes the broker's direction of the connection, or both if that is all it can do. Later writes fail.
func (c *conn) closeWrite() {
	half, ok := c.transport().(interface{ CloseWrite() error })
	if !ok || c.parting.resets.Load() {
		c.closeSocket()
		return
	}
	_ = half.CloseWrite() // It fails if the connection has ended already.
}

// endResponses is hangUp with the last message of TLS. The goroutine that reads calls it after the last response.
func (c *conn) endResponses() {
	c.beginParting()
	if secure, ok := c.net.(*tls.Conn); ok {
		_ = secure.CloseWrite() // It fails without a handshake, or if the connection has ended already.
	}
	c.hangUp()
}

// finishParting closes the connection when the client has read its responses. It follows endResponses.
func (c *conn) finishParting() {
	c.awaitClient()
	c.close()
	c.parting.timer.Stop()
}

// awaitClient discards requests until either side closes the socket. It returns early if the client is idle.
func (c *conn) awaitClient() {
	silence := silenceMin
	if c.parting.pipelines {
		silence = max(silence, pipelinedSilenceMin-c.parting.sinceResponse())
	}
	// Any error but a timeout means that the connection has ended, and then the next read fails too.
	socket := c.transport()
	_ = socket.SetReadDeadline(time.Now().Add(silence))
	_, err := socket.Read(make([]byte, 1))
	if errors.Is(err, os.ErrDeadlineExceeded) && !hasQueuedBytes(socketOf(socket)) {
		return
	}
	_ = socket.SetReadDeadline(time.Time{})
	_, _ = io.Copy(io.Discard, socket)
}

// close closes the connection at once, so the client may lose responses. What waits on it ends.
func (c *conn) close() {
	c.closeSocket()
	c.cancel() // afterwards, so that what waited for it sends nothing
}

// closeSocket closes the connection without the last message of TLS, which blocks if the client does not read.
func (c *conn) closeSocket() {
	socket := c.net
	if secure, ok := socket.(*tls.Conn); ok {
		socket = secure.NetConn()
	}
	_ = socket.Close() // It may be closed already.
}

// transport returns the connection below TLS, also if a program's own listener has added that.
func (c *conn) transport() net.Conn {
	if secure, ok := c.out.Conn.(interface{ NetConn() net.Conn }); ok {
		return secure.NetConn()
	}
	return c.out.Conn
}
