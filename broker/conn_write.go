package broker

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/bytebufferpool"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// writeBytes is written at once, or frameStep while memory is scarce. It holds the usual 1 MiB of
// records with their response.
const writeBytes = 1<<20 + frameStep

// write writes or gathers the response of a request, and releases its memory.
func (c *conn) write(q *request) error {
	defer q.end()
	h, resp := q.header, q.reply.response
	if !c.answered && h.key != apiVersionsKey {
		c.answered = true
		c.linger(-1)
	}
	c.parting.responded.Store(int64(time.Since(processStart)))
	resp.SetVersion(h.version)
	q.call.metering.report(resp)
	if q.api != nil {
		q.api.stats.errors.addAll(resp)
	}
	size := q.call.memory.fields / 4 // more than the usual answer for each element
	if isPipelined(h.key) && size < gatherBytes {
		return c.gather(q)
	}
	if shared, ok := resp.(*shareFetchResponse); ok {
		return c.writeShareFetch(q, shared)
	}
	records, isFetch := resp.(*fetchResponse)
	if isFetch {
		defer records.release()
		size = records.encodedBytes()
	}
	if err := c.flush(); err != nil { // before a wait for memory
		return err
	}
	if !q.prepaid() {
		var err error
		if size, err = q.payWhole(resp); err != nil {
			return err
		}
	}
	out, pool := q.api.buffers.get(size)
	defer pool.Put(out)
	if isFetch {
		var frame net.Buffers
		frame, out.B = records.encode(out.B, h)
		records.dropAnswers()
		q.call.metering.fetched(frame)
		return c.writeFetch(frame, records.large, records)
	}
	if out.B = appendResponse(out.B, h, resp); out.B == nil {
		return errUnencodable(h.key)
	}
	return c.writeAll(net.Buffers{out.B})
}

// writeAll writes a frame. No responses may be gathered.
func (c *conn) writeAll(frame net.Buffers) error {
	c.gathered.mu.Lock()
	defer c.gathered.mu.Unlock()
	return c.writeLocked(frame)
}

func (c *conn) writeLocked(frame net.Buffers) error {
	defer c.endMessage()
	return c.writeParts(frame)
}

// endMessage is called when the socket or the spool has all bytes of a message.
func (c *conn) endMessage() {
	c.out.unwatch()
	c.sending.end()
}

// finishWriting flushes, and sends what is in the spool. That can take long, so the connection must hold no memory.
func (c *conn) finishWriting() error {
	c.gathered.mu.Lock()
	defer c.gathered.mu.Unlock()
	if err := c.flushLocked(); err != nil || !c.out.spooling.Load() {
		return err
	}
	defer c.sending.end()
	return c.out.drain()
}

// writeParts writes in parts, so that the broker knows whether the client receives them.
func (c *conn) writeParts(frame net.Buffers) error {
	for len(frame) > 0 {
		most, err := c.beginPart()
		if err != nil {
			return err
		}
		var part net.Buffers
		part, frame = cutBuffers(frame, most)
		n, err := c.writePart(part)
		if c.broker.sent.Add(n); err != nil {
			return err
		}
	}
	return nil
}

// beginPart returns how many bytes to write next, and sets their deadline.
func (c *conn) beginPart() (most int, err error) {
	most, now := writeBytes, time.Now()
	if c.broker.account.Scarce() {
		most = frameStep
	}
	c.sending.step(now)
	if c.charged.Load() {
		c.out.watch(now)
	}
	return most, c.writeUntil(now.Add(c.broker.options.IdleMax))
}

// writeUntil sets the time by which writes must end. If the broker stops, it sets an earlier one.
func (c *conn) writeUntil(t time.Time) error {
	err := c.out.SetWriteDeadline(t)
	if err == nil && c.broker.stopping.Err() != nil { // read after the deadline was set, which Close sets again
		err = c.out.SetWriteDeadline(c.broker.stoppingDeadline())
	}
	return err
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

// responseBuffers has the buffers for the responses of one API. A pool drops buffers of a size that
// it rarely sees. So small and large responses have a pool each, which also keeps a small one from
// holding much more memory than it was charged for.
type responseBuffers struct {
	_     [0]atomic.Int64 // A pool has 64-bit counters, which 32-bit systems do not align by themselves.
	small bytebufferpool.Pool
	_     [0]atomic.Int64
	large bytebufferpool.Pool
}

// get returns an empty buffer for a response of about size bytes, and its pool.
func (r *responseBuffers) get(size int) (*bytebufferpool.ByteBuffer, *bytebufferpool.Pool) {
	pool := &r.small
	if size > freeBytes {
		pool = &r.large
	}
	b := pool.Get()
	if cap(b.B) > 4*max(size, freeBytes) || cap(b.B) < size/8 {
		b.B = make([]byte, 0, size)
	}
	return b, pool
}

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

// tlsBufferBytes is the size of the writes to the socket for a large response over TLS. Without a buffer, TLS makes
// a system call for each record of 16 KiB.
const tlsBufferBytes = 256 << 10

// writePart writes a part of a response. Over TLS, a large one gets a buffer if the broker has memory to spare.
func (c *conn) writePart(part net.Buffers) (int64, error) {
	if c.belowTLS == nil {
		return c.out.writeBuffers(part)
	}
	size := 0
	for _, b := range part {
		size += len(b)
	}
	if size >= tlsBufferBytes/2 && c.tlsMemory.TryTake(tlsBufferBytes) {
		defer c.tlsMemory.Close()
		buffer := bufpool.Get(tlsBufferBytes)
		defer bufpool.Put(buffer)
		c.belowTLS.expect(size, buffer.B)
		defer c.belowTLS.expect(0, nil)
	}
	return part.WriteTo(c.net)
}

// joiningConn is the connection below TLS. It joins the records of one large write.
//
// It needs no call that flushes, because the records are longer than their plain text. The socket is therefore
// written only during a write of TLS, which is the only kind that tls.Conn.Close interrupts.
type joiningConn struct {
	net.Conn

	mu       sync.Mutex // TLS also writes while it reads, for example to update its keys.
	expected int        // so many more bytes are sure to be written
	buffer   []byte
}

// expect announces writes of at least so many bytes, and lends a buffer for them until the next call.
func (j *joiningConn) expect(bytes int, buffer []byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.expected, j.buffer = bytes, buffer[:0]
}

func (j *joiningConn) Write(p []byte) (n int, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for n < len(p) && j.expected > 0 {
		step := min(len(p)-n, cap(j.buffer)-len(j.buffer))
		j.buffer = append(j.buffer, p[n:n+step]...)
		if j.expected -= step; j.expected <= 0 || len(j.buffer) == cap(j.buffer) {
			if _, err := j.Conn.Write(j.buffer); err != nil {
				return n, err
			}
			j.buffer = j.buffer[:0]
		}
		n += step
	}
	if n == len(p) {
		return n, nil
	}
	rest, err := j.Conn.Write(p[n:])
	return n + rest, err
}
