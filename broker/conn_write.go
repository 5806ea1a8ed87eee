package broker

import (
	"net"
	"time"

	"github.com/valyala/bytebufferpool"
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
		q.call.metering.fetched(frame)
		return c.writeFetch(frame, records.large, records)
	}
	if out.B = appendResponse(out.B, h, resp); out.B == nil {
		return errUnencodable(h.key)
	}
	return c.writeAll(net.Buffers{out.B})
}

// responseBuffers has the buffers for the responses of one API. A pool drops buffers of a size that
// it rarely sees. So small and large responses have a pool each, which also keeps a small one from
// holding much more memory than it was charged for.
type responseBuffers struct{ small, large bytebufferpool.Pool }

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
