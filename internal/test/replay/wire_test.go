package replay

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// pipes is a listener for connections within the process. Unlike sockets they work in
// artificial time.
type pipes struct {
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func newPipes() *pipes { return &pipes{accepted: make(chan net.Conn), closed: make(chan struct{})} }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9092} }

// dial returns the client's end of a new connection.
func (p *pipes) dial() net.Conn {
	client, server := net.Pipe()
	p.accepted <- server
	return client
}

// What can happen to a request beside a response.
const (
	closed = "closed" // the connection was closed
	none   = "none"   // there was no response
)

// exchange sends a request, and returns its response, closed or none.
func exchange(c net.Conn, req kmsg.Request, patience time.Duration) (any, error) {
	if _, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("conversations")).AppendRequest(nil, req, 1)); err != nil {
		return closed, nil
	}
	if err := c.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return nil, err
	}
	var size [4]byte
	switch _, err := io.ReadFull(c, size[:]); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return none, nil
	case errors.Is(err, io.EOF):
		return closed, nil
	case err != nil:
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, frame); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	body := frame[4:]
	if req.Key() == apiVersionsKey && int16(binary.BigEndian.Uint16(body)) == errorcode.UnsupportedVersion {
		resp.SetVersion(0) // the one that every client reads
	}
	if resp.IsFlexible() && req.Key() != apiVersionsKey {
		body = body[1:] // tags of the header
	}
	return resp, resp.ReadFrom(body)
}

const apiVersionsKey = 18
