package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// Limits of accepted connections.
const (
	handshakesMax = 128 // then the oldest is closed: connections that send nothing keep no node out
	ofKindMax     = 512
	handshakeMax  = 5 * time.Second
	acceptPause   = 50 * time.Millisecond  // after a failed accept, as without descriptors
	refusalMax    = 500 * time.Millisecond // for the dialler to read why it is refused
)

// accepted counts the connections that others have dialled.
type accepted struct {
	mu sync.Mutex // leaf
	// Guarded by mu.
	handshakes []*conn // the oldest first
	ofKind     [kindEnd]int
}

func (a *accepted) beginHandshake(c *conn) (evicted *conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.handshakes = append(a.handshakes, c); len(a.handshakes) > handshakesMax {
		evicted = a.handshakes[0]
		a.handshakes = slices.Delete(a.handshakes, 0, 1)
	}
	return evicted
}

func (a *accepted) endHandshake(c *conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.handshakes = slices.DeleteFunc(a.handshakes, func(other *conn) bool { return other == c })
}

// count adds to the connections of a kind, and returns their number.
func (a *accepted) count(k kind, more int) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ofKind[k] += more
	return a.ofKind[k]
}

const refusedMessage = "refused a connection on the port for nodes"

// accept serves each new connection on a goroutine.
func (t *Transport) accept() {
	for {
		n, err := t.listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			t.log.warn("cannot accept a connection of a node", t.listener.Addr().String(), err)
			time.Sleep(acceptPause)
			continue
		}
		c := newConn(n, t.dialer.stallMax)
		if evicted := t.accepted.beginHandshake(c); evicted != nil {
			t.log.warn(refusedMessage, evicted.socket.RemoteAddr().String(), errors.New("too many connections have not finished their handshake"))
			_ = evicted.Close() // it may be closed already
		}
		t.work.Go(func() { t.serve(c) }) // ends with the connection
	}
}

// serve handles a connection until it ends, and logs why if it has broken a rule.
func (t *Transport) serve(c *conn) {
	defer c.Close()
	defer context.AfterFunc(t.ctx, func() { _ = c.Close() })()
	defer t.trust.release(c)
	k, err := t.handshake(c)
	if err != nil {
		t.refuse(c, err)
		t.accepted.endHandshake(c)
		return
	}
	t.accepted.endHandshake(c)
	defer t.accepted.count(k, -1)
	if t.accepted.count(k, 1) > ofKindMax {
		t.refuse(c, fmt.Errorf("there are %d connections of its kind", ofKindMax))
		return
	}
	if err = c.writeFrame(frameAnswer, nil); err == nil && k == kindStream {
		if err = t.receiver.Serve(stream{c}); t.isRefusal(err) {
			t.log.warn("a stream of a node has failed", c.RemoteAddr().String(), err)
		}
		return
	}
	for err == nil {
		err = t.receive(c, k)
	}
	t.refuse(c, err)
}

// isRefusal reports whether an error is more than the end of a connection between two frames.
func (t *Transport) isRefusal(err error) bool {
	return err != nil && t.ctx.Err() == nil && !errors.Is(err, net.ErrClosed) && (!hasEnded(err) || errors.Is(err, errHalfFrame))
}

// refuse logs why a connection is closed, and sends the reason to the dialler.
func (t *Transport) refuse(c *conn, reason error) {
	if !t.isRefusal(reason) {
		return
	}
	t.log.warn(refusedMessage, c.RemoteAddr().String(), reason)
	defer time.AfterFunc(refusalMax, func() { _ = c.Close() }).Stop()
	_ = c.writeFrame(frameRefusal, fmt.Appendf(nil, "%.1000s", reason)) // after a failed handshake TLS has sent its own
	// To close with unread bytes would reset the connection, and the reason could be lost.
	_, _ = io.CopyN(io.Discard, c.socket, protocol.ControlBytesMax)
}

// recordHandshake is the first byte of a connection with TLS.
const recordHandshake = 0x16

// handshake sets up encryption, and reads the preamble.
func (t *Transport) handshake(c *conn) (kind, error) {
	if err := c.SetDeadline(time.Now().Add(min(handshakeMax, c.stallMax))); err != nil {
		return 0, err
	}
	first, err := c.socket.in.Peek(1)
	switch {
	case err != nil:
		return 0, err
	case first[0] == recordHandshake && t.server == nil:
		return 0, errors.New("it uses TLS, and the node has no key: give all nodes the same key")
	case first[0] == recordHandshake:
		secure := tls.Server(c.socket, t.server)
		c.Conn = secure
		if err := secure.Handshake(); err != nil {
			return 0, fmt.Errorf("TLS handshake (do both have the same key?): %s", err.Error()) // also its end is logged
		}
		if t.server.ServerName == "" { // each node has its own certificate
			if err := t.trust.admit(c, secure.ConnectionState()); err != nil {
				return 0, fmt.Errorf("%s%w", protocol.NoticeOf(t.receiver.Predecessors()), err)
			}
		}
	case first[0] == magic[0] && t.server != nil:
		return 0, errors.New("it has no key, and the node has one: give all nodes the same key")
	case t.server != nil:
		return 0, errNoNode
	}
	var preamble [len(magic) + 2]byte
	if _, err := io.ReadFull(c, preamble[:]); err != nil {
		return 0, fmt.Errorf("%w: %w", errHalfFrame, err)
	}
	switch v, k := preamble[len(magic)], kind(preamble[len(magic)+1]); {
	case string(preamble[:len(magic)]) != magic:
		return 0, errNoNode
	case v != version || k < kindControl || k >= kindEnd:
		return 0, fmt.Errorf("version %d or kind %d of the connection is unknown: upgrade the older node", v, k)
	default:
		return k, c.SetDeadline(time.Time{})
	}
}

var errNoNode = errors.New("it is no node: Kafka's clients connect to the address of --listen")

// receive reads one frame, and passes it to the receiver.
func (t *Transport) receive(c *conn, k kind) error {
	frame, size, err := c.readHeader(k.bytesMax())
	if err != nil {
		return err
	}
	if frame != frameMessage && (frame != frameGreeting || k != kindControl) {
		return fmt.Errorf("there is no frame of type %d", frame)
	}
	body, err := c.readBody(size)
	if err != nil {
		return err
	}
	if frame == frameMessage {
		return t.receiver.Receive(body)
	}
	defer bufpool.Put(body)
	answer, err := t.receiver.Greeted(body.B)
	if err != nil {
		return err
	}
	return c.writeFrame(frameAnswer, answer)
}
