package replay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// What can happen to a request beside a response.
const (
	Closed  = "closed"  // the broker closed the connection
	None    = "none"    // there was no response
	Refused = "refused" // the broker refused the login
)

const (
	apiVersionsKey = 18
	// framesMax is the number of writes and of responses that a connection queues.
	framesMax = 64
	// frameBytesMax is the size of the largest response.
	frameBytesMax = 100 << 20
)

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("conversations"))

// conn is a connection that can have several requests without a response. It writes and reads
// in goroutines, because a connection within the process has no buffers.
type conn struct {
	net     net.Conn
	out, in chan []byte // in is closed when the connection ends
	done    chan struct{}
	running sync.WaitGroup

	held    []byte // requests that go out with the next write
	pending []sent
	last    int32 // correlation id
}

// sent is a request that waits for its response.
type sent struct {
	req  kmsg.Request
	id   int32
	step Object
}

func newConn(nc net.Conn) *conn {
	c := &conn{net: nc, out: make(chan []byte, framesMax), in: make(chan []byte, framesMax), done: make(chan struct{})}
	c.running.Go(c.writeFrames)
	c.running.Go(c.readFrames)
	return c
}

func (c *conn) close() {
	close(c.done)
	close(c.out)
	c.net.Close()
	c.running.Wait()
}

// writeFrames runs until close. After a failed write the reader reports the end of the
// connection.
func (c *conn) writeFrames() {
	var err error
	for frames := range c.out {
		if err == nil {
			_, err = c.net.Write(frames)
		}
	}
}

// readFrames runs until the connection ends.
func (c *conn) readFrames() {
	defer close(c.in)
	for {
		var size [4]byte
		if _, err := io.ReadFull(c.net, size[:]); err != nil {
			return
		}
		frame := make([]byte, min(binary.BigEndian.Uint32(size[:]), frameBytesMax))
		if _, err := io.ReadFull(c.net, frame); err != nil {
			return
		}
		select {
		case c.in <- frame:
		case <-c.done:
			return
		}
	}
}

// send writes a request, or if the step says "more" keeps it for the next write.
func (c *conn) send(req kmsg.Request, step Object) {
	c.last++
	c.held = append(c.held, formatter.AppendRequest(nil, req, c.last)...)
	if produce, ok := req.(*kmsg.ProduceRequest); !ok || produce.Acks != 0 {
		c.pending = append(c.pending, sent{req, c.last, step})
	}
	if step["more"] != true {
		c.out <- c.held
		c.held = nil
	}
}

// receive returns the response to the oldest pending request, Closed or None.
func (c *conn) receive(patience time.Duration) (any, error) {
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-timer.C:
		return None, nil
	case frame, open := <-c.in:
		if len(c.pending) == 0 && open {
			return nil, errors.New("a response without a request")
		}
		var oldest sent
		if len(c.pending) > 0 {
			oldest, c.pending = c.pending[0], c.pending[1:]
		}
		if !open {
			return Closed, nil
		}
		return decode(frame, oldest)
	}
}

// ask sends a request and returns its response. Anything else is an error.
func (c *conn) ask(req kmsg.Request, patience time.Duration) (kmsg.Response, error) {
	c.send(req, nil)
	got, err := c.receive(patience)
	if resp, ok := got.(kmsg.Response); ok || err != nil {
		return resp, err
	}
	return nil, fmt.Errorf("%s: the response is %q", APIName(req.Key()), got)
}

func decode(frame []byte, to sent) (kmsg.Response, error) {
	const idBytes = 4
	if len(frame) < idBytes+2 || int32(binary.BigEndian.Uint32(frame)) != to.id {
		return nil, fmt.Errorf("%.16x is not the response to request %d", frame, to.id)
	}
	resp, body := to.req.ResponseKind(), frame[idBytes:]
	resp.SetVersion(to.req.GetVersion())
	if to.req.Key() == apiVersionsKey && int16(binary.BigEndian.Uint16(body)) == errorcode.UnsupportedVersion {
		resp.SetVersion(0) // the one that every client reads
	}
	if resp.IsFlexible() && to.req.Key() != apiVersionsKey {
		body = body[1:] // tags of the header
	}
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("decode the response to %s: %w", APIName(to.req.Key()), err)
	}
	return resp, nil
}
