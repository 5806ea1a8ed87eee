package broker

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"net"
	"sync"
	"time"

	"github.com/valyala/bytebufferpool"
)

// Limits of gathering.
const (
	// gatherBytes is the size from which a response is not gathered, and gathered ones are written.
	gatherBytes = 4 << 10
	// gatherMax is how long responses wait for a later request that is slow to apply.
	gatherMax = 2 * time.Millisecond
	// gatherRequestBytes is the size of the largest request that responses wait for. Beside a larger
	// one, their write costs little.
	gatherRequestBytes = 256 << 10
)

// gathered has the small responses of a connection that are complete and not written yet, so that
// those that are ready together leave in one write. The goroutine that reads, or that which writes
// the queue, flushes them before it waits.
type gathered struct {
	mu sync.Mutex // held during every write to the connection
	// Guarded by mu.
	frames *bytebufferpool.ByteBuffer // nil: none
	timer  *time.Timer                // calls flushLate
	timed  bool                       // the timer runs
}

var gatherBuffers bytebufferpool.Pool

// gather adds a response to the gathered ones.
func (c *conn) gather(q *request) error {
	g := &c.gathered
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.frames == nil {
		g.frames = gatherBuffers.Get()
	}
	frames := appendResponse(g.frames.B, q.header, q.reply.response)
	if frames == nil {
		return cmp.Or(c.flushLocked(), errUnencodable(q.header.key))
	}
	if g.frames.B = frames; len(frames) < gatherBytes {
		return nil
	}
	return c.flushLocked()
}

// flush writes the gathered responses.
func (c *conn) flush() error {
	c.gathered.mu.Lock()
	defer c.gathered.mu.Unlock()
	return c.flushLocked()
}

func (c *conn) flushLocked() error {
	frames := c.gathered.frames
	if frames == nil {
		return nil
	}
	c.gathered.frames = nil
	defer gatherBuffers.Put(frames)
	rest := frames.B
	if !c.out.spooling.Load() {
		n := c.quick.write(rest)
		c.broker.sent.Add(int64(n))
		rest = rest[n:]
	}
	if len(rest) == 0 {
		return nil
	}
	return c.writeLocked(net.Buffers{rest})
}

// flushOrClose flushes for a goroutine that does not read. That which reads notices a failure.
func (c *conn) flushOrClose() { c.closeAfter(c.flush()) }

// closeAfter closes the connection if a write has failed.
func (c *conn) closeAfter(err error) {
	if err != nil {
		c.logEnd(err)
		c.hangUp()
	}
}

// afterRequest is called by the goroutine that reads. It flushes, unless more is set: then the
// response to the next request may follow at once.
func (c *conn) afterRequest(more bool) error {
	c.mu.Lock()
	writing := c.writing
	c.mu.Unlock()
	switch {
	case writing: // that goroutine flushes, and may be waiting for the client
		return nil
	case !more, c.out.spooling.Load():
		return c.finishWriting()
	}
	g := &c.gathered
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.frames == nil || g.timed:
		return nil
	case g.timer == nil:
		g.timer = time.AfterFunc(gatherMax, c.flushLate)
	default:
		g.timer.Reset(gatherMax)
	}
	g.timed = true
	return nil
}

// flushLate flushes while a request waits, such as for memory or for the device.
func (c *conn) flushLate() {
	c.gathered.mu.Lock()
	c.gathered.timed = false
	c.gathered.mu.Unlock()
	c.flushOrClose()
}

// hasAppend reports whether the next request appends, has at most gatherRequestBytes, and has
// arrived whole.
func (c *conn) hasAppend(r *bufio.Reader) bool {
	if beginsWithAppend(r, r.Buffered()) {
		return true
	}
	if r.Buffered() == 0 && c.latest < readBytes { // the last read has most likely emptied the socket
		return false
	}
	return beginsWithAppend(r, r.Buffered()+c.unread.atLeast())
}

// beginsWithAppend is hasAppend for a reader of which so many bytes have arrived.
func beginsWithAppend(r *bufio.Reader, arrived int) bool {
	head, _ := r.Peek(min(arrived, 6)) // after an error the next read fails too, and ends the connection
	return len(head) == 6 && int64(binary.BigEndian.Uint32(head))+4 <= int64(min(arrived, gatherRequestBytes)) &&
		isPipelined(int16(binary.BigEndian.Uint16(head[4:])))
}
