package broker

import "time"

// writerIdleMax is how long a connection keeps a writer that has nothing to do.
const writerIdleMax = time.Second

// writer is the second goroutine of a connection, which waits for the responses in the queue and writes them.
//
// A busy connection keeps it between two responses, because a new goroutine has to grow its stack first, which takes
// a tenth of the time of a small Produce. An idle connection has neither the goroutine nor its timer.
type writer struct {
	wake  chan struct{} // gets one value whenever conn.writing becomes true; nil: there is no goroutine
	timer *time.Timer   // calls dismissIdleWriter
}

// wakeWriterLocked makes the writer write the queue, and starts it if there is none. c.writing must be false.
func (c *conn) wakeWriterLocked() {
	c.writing = true
	if c.writer.wake == nil {
		wake := make(chan struct{}, 1)
		c.writer = writer{wake: wake, timer: time.AfterFunc(writerIdleMax, c.dismissIdleWriter)}
		c.broker.work.Go(func() { // ends with dismissWriterLocked
			for range wake {
				c.writeQueue()
			}
		})
	}
	c.writer.wake <- struct{}{}
}

// dismissIdleWriter ends the writer if it has been idle for writerIdleMax, and otherwise looks again later.
func (c *conn) dismissIdleWriter() {
	c.mu.Lock()
	defer c.mu.Unlock()
	left := writerIdleMax - c.quietLocked()
	if left <= 0 {
		c.dismissWriterLocked()
	} else if c.writer.wake != nil {
		c.writer.timer.Reset(left)
	}
}

// endWriter waits until no response waits, and then ends the writer. The connection must read no more requests.
func (c *conn) endWriter() {
	c.drain()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dismissWriterLocked()
}

// dismissWriterLocked ends the writer, if there is one. c.writing must be false.
func (c *conn) dismissWriterLocked() {
	if c.writer.wake == nil {
		return
	}
	c.writer.timer.Stop()
	close(c.writer.wake)
	c.writer = writer{}
	c.queue = nil
}
