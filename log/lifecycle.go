package log

import "sync/atomic"

// lifecycle owns where a log is on its way: loaded, opened, closing, closed. It never goes back.
// A failure can come at any of these stages, and stays. It is read without a lock.
type lifecycle struct {
	opened  atomic.Bool // Recover has finished: appends are accepted
	closing atomic.Bool // Close has begun: appends are refused
	closed  atomic.Bool // set with all three locks of the log held
	failure atomic.Pointer[error]
}

// ended reports whether the log is closed, or refuses appends because it will be.
func (c *lifecycle) ended() bool { return c.closed.Load() || c.closing.Load() }

// latched returns the error that disabled appends, or nil.
func (c *lifecycle) latched() error {
	if p := c.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// stopped returns the error after which a frontier does not move, or nil.
func (c *lifecycle) stopped(f Frontier) error {
	if c.closed.Load() {
		return ErrClosed
	}
	if f != FrontierLogStart {
		return c.latched()
	}
	return nil
}
