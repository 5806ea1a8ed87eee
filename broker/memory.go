package broker

import (
	"sync"
	"sync/atomic"
	"time"
)

// buffers limits what the large requests and responses of all connections take together. When
// it is used up, large requests wait, responses to Fetch get smaller, and a client that keeps
// memory without sending or receiving loses its connection.
type buffers struct {
	max     int
	patient time.Duration // a connection that makes no progress for longer may be closed

	awaiting atomic.Int32 // calls of await

	mu sync.Mutex // leaf
	// Guarded by mu.
	used    int // without what is being read
	reading int
	held    map[*conn]int
	freed   chan struct{} // closed when memory was released, and then replaced
}

const (
	patientMax  = 5 * time.Second
	memoryCheck = 200 * time.Millisecond // how often a waiting request looks for stalled connections
)

func newMemory(max int) *buffers {
	return &buffers{max: max, patient: patientMax, held: map[*conn]int{}, freed: make(chan struct{})}
}

// reserve returns how many bytes can be read for a response: as many as it wants, or what is
// left, but never less than least. keep must follow.
func (m *buffers) reserve(want, least int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.used+least > m.max {
		m.closeStalledLocked()
	}
	granted := min(want, max(m.max-m.used-m.reading, least))
	m.reading += granted
	return granted
}

// keep replaces a reservation by what a connection really has read.
func (m *buffers) keep(c *conn, reserved, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reading -= reserved
	m.claimLocked(c, bytes)
}

// isScarce reports whether connections should release memory that they could use again: more than
// a quarter is in use, or a request waits for some.
func (m *buffers) isScarce() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used > m.max/4 || m.awaiting.Load() > 0
}

// claim counts bytes that a connection has.
func (m *buffers) claim(c *conn, bytes int) { m.keep(c, 0, bytes) }

func (m *buffers) claimLocked(c *conn, bytes int) {
	if bytes > 0 {
		m.used += bytes
		m.held[c] += bytes
	}
}

// await claims bytes for a connection when they are available.
func (m *buffers) await(c *conn, bytes int) error {
	m.awaiting.Add(1)
	defer m.awaiting.Add(-1)
	for {
		m.mu.Lock()
		if c.ctx.Err() == nil && (m.used+bytes <= m.max || m.used == m.held[c]) {
			m.claimLocked(c, bytes)
			m.mu.Unlock()
			return nil
		}
		freed := m.freed
		if c.ctx.Err() == nil {
			m.closeStalledLocked()
		}
		m.mu.Unlock()
		select {
		case <-freed:
		case <-time.After(memoryCheck):
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
}

// release gives bytes back that a connection has claimed.
func (m *buffers) release(c *conn, bytes int) {
	if bytes == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used -= bytes
	if m.held[c] -= bytes; m.held[c] == 0 {
		delete(m.held, c)
	}
	close(m.freed)
	m.freed = make(chan struct{})
}

// closeStalledLocked closes the connection that has held memory without progress for the longest
// time, if that is too long.
func (m *buffers) closeStalledLocked() {
	var stalled *conn
	oldest := time.Now().Add(-m.patient).UnixNano()
	for c := range m.held {
		if at := c.progress.Load(); at < oldest && c.ctx.Err() == nil {
			stalled, oldest = c, at
		}
	}
	if stalled != nil {
		stalled.broker.logger.Warn("closed a connection that keeps memory and makes no progress", "client", stalled.host)
		stalled.close()
	}
}

// progress is when a client has last sent or received a part of a large message.
type progress struct{ atomic.Int64 }

func (p *progress) mark() { p.Store(time.Now().UnixNano()) }
