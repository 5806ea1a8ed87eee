package broker

import (
	"net"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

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
