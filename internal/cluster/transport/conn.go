package transport

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// The preamble, without its kind.
const (
	magic   = "ONCE"
	version = 1
)

// kind is what a connection is for.
type kind uint8

const (
	kindControl kind = iota + 1
	kindData
	kindStream
	kindEnd
)

// bytesMax returns the size of the largest frame.
func (k kind) bytesMax() int {
	if k == kindData {
		return protocol.DataBytesMax
	}
	return protocol.ControlBytesMax
}

// Types of frames. The dialler sends the first two.
const (
	frameMessage = iota + 1
	frameGreeting
	frameAnswer  // to a greeting, or empty to the preamble
	frameRefusal // a text; the connection is closed afterwards
)

// Sizes, in bytes.
const (
	headerBytes = 5
	readBytes   = 32 << 10  // read from the socket at once
	recordBytes = 16 << 10  // of a record of TLS
	corkBytes   = 256 << 10 // of records that are written at once
	stepBytes   = 1 << 20   // a transfer of so much is progress
)

// socket is a TCP connection with buffers, below TLS.
type socket struct {
	net.Conn
	in   *bufio.Reader
	cork *bufio.Writer // nil: writes go straight to the connection
}

func (s *socket) Read(b []byte) (int, error) { return s.in.Read(b) }

func (s *socket) Write(b []byte) (int, error) {
	if s.cork != nil {
		return s.cork.Write(b)
	}
	return s.Conn.Write(b)
}

// conn is a connection between two nodes. One goroutine may read while another writes.
type conn struct {
	net.Conn // the socket, or TLS over it
	socket   *socket
	stallMax time.Duration

	largest int // frame that was read
	header  [headerBytes]byte

	records *bufio.Writer // above TLS, so that small parts share a record; nil: see coalesce
}

func newConn(n net.Conn, stallMax time.Duration) *conn {
	s := &socket{Conn: n, in: bufio.NewReaderSize(n, readBytes)}
	return &conn{Conn: s, socket: s, stallMax: stallMax}
}

// Close closes the socket. It leaves out the last message of TLS, for which it could have to wait.
func (c *conn) Close() error { return c.socket.Close() }

// coalesce makes writeAll use few system calls with TLS too. It is called after the handshake, for
// a connection that sends much.
func (c *conn) coalesce() {
	if _, secure := c.Conn.(*tls.Conn); secure {
		c.socket.cork = bufio.NewWriterSize(c.socket.Conn, corkBytes)
		c.records = bufio.NewWriterSize(c.Conn, recordBytes)
	}
}

// readHeader waits for the next frame, and returns its type and size. Only a frame that has begun
// has to make progress.
func (c *conn) readHeader(bytesMax int) (frame byte, size int, err error) {
	n, err := io.ReadAtLeast(c, c.header[:], 1)
	if err != nil {
		return 0, 0, err
	}
	if n < headerBytes {
		if err := c.readFull(c.header[n:]); err != nil {
			return 0, 0, err
		}
	}
	if length := binary.BigEndian.Uint32(c.header[:]); length > uint32(bytesMax) {
		return 0, 0, fmt.Errorf("a frame announces %d bytes, and at most %d are possible", length, bytesMax)
	}
	return c.header[4], int(binary.BigEndian.Uint32(c.header[:])), nil
}

// readBody reads the body of a frame into a buffer of the pool. A sender that announces more than it
// sends gets no more than four times of what it has sent, in this frame or an earlier one.
func (c *conn) readBody(size int) (*bufpool.Buffer, error) {
	body := bufpool.Get(min(size, max(protocol.ControlBytesMax, 4*c.largest)))
	for have := 0; ; {
		if err := c.readFull(body.B[have:]); err != nil {
			bufpool.Put(body)
			return nil, err
		}
		if have = len(body.B); have == size {
			c.largest = max(c.largest, size)
			return body, nil
		}
		larger := bufpool.Get(min(size, 4*have))
		copy(larger.B, body.B)
		bufpool.Put(body)
		body = larger
	}
}

// errHalfFrame is returned if a connection ends or stalls inside a frame.
var errHalfFrame = errors.New("a frame is incomplete")

// readFull reads a part of a frame, and leaves the connection without a deadline for reads.
func (c *conn) readFull(b []byte) error {
	for len(b) > 0 {
		err := c.SetReadDeadline(time.Now().Add(c.stallMax))
		step := min(len(b), stepBytes)
		if err == nil {
			_, err = io.ReadFull(c, b[:step])
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errHalfFrame, err)
		}
		b = b[step:]
	}
	return c.SetReadDeadline(time.Time{})
}

func appendHeader(dst []byte, frame byte, size int) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(size)), frame)
}

// writeFrame writes a small frame.
func (c *conn) writeFrame(frame byte, body []byte) error {
	return c.writeAll(net.Buffers{append(appendHeader(nil, frame, len(body)), body...)}, len(body))
}

// writeAll writes parts that have size bytes together. It changes the list, but not the parts.
func (c *conn) writeAll(parts net.Buffers, size int) error {
	if err := c.SetWriteDeadline(time.Now().Add(c.stallMax + time.Duration(size/stepBytes)*time.Second)); err != nil {
		return err
	}
	var to io.Writer = c.Conn
	if c.Conn == c.socket {
		to = c.socket.Conn // it writes all parts with one system call
	}
	if c.records == nil {
		_, err := parts.WriteTo(to)
		return err
	}
	for _, p := range parts {
		_, _ = c.records.Write(p) // Flush returns the error
	}
	if err := c.records.Flush(); err != nil {
		return err
	}
	return c.socket.cork.Flush()
}

// readAnswer reads a frame of the side that has accepted the connection.
func (c *conn) readAnswer() (*bufpool.Buffer, error) {
	frame, size, err := c.readHeader(protocol.ControlBytesMax)
	if err != nil {
		return nil, err
	}
	if frame != frameAnswer && frame != frameRefusal {
		return nil, fmt.Errorf("there is no answer of type %d", frame)
	}
	body, err := c.readBody(size)
	if err != nil || frame == frameAnswer {
		return body, err
	}
	defer bufpool.Put(body)
	return nil, &protocol.RefusedError{Reason: string(body.B)}
}

// stream is a connection whose reads and writes have to make progress.
type stream struct{ c *conn }

func (s stream) Read(b []byte) (int, error) {
	if err := s.c.SetReadDeadline(time.Now().Add(s.c.stallMax)); err != nil {
		return 0, err
	}
	return s.c.Read(b)
}

func (s stream) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n := 0
		if err = s.c.SetWriteDeadline(time.Now().Add(s.c.stallMax)); err == nil {
			n, err = s.c.Write(b[written:min(len(b), written+stepBytes)])
		}
		written += n
	}
	return written, err
}

func (s stream) Close() error { return s.c.Close() }
