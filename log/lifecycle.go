package log

import "sync/atomic"

// lifecycle owns where a log is on its way: loaded, opened, closing, closed. It never goes back.
// A failure can come at any of these stages, and stays. It is read without a lock.
type lifecycle struct {
	stages  atomic.Uint32 // those that the log has entered; in one word, so that an append loads one
	failure atomic.Pointer[error]
}

const (
	stageOpened  uint32 = 1 << iota // Recover has finished: appends are accepted
	stageClosing                    // Close has begun: appends are refused
	stageClosed                     // entered with all three locks of the log held
	stageFailing                    // failure is set, or is about to be
)

// enter enters a stage, and reports whether the log had entered it before.
func (c *lifecycle) enter(stage uint32) (already bool) { return c.stages.Or(stage)&stage != 0 }

// is reports whether the log has entered a stage.
func (c *lifecycle) is(stage uint32) bool { return c.stages.Load()&stage != 0 }

// ended reports whether the log is closed, or refuses appends because it will be.
func (c *lifecycle) ended() bool { return c.is(stageClosing | stageClosed) }

// fail disables appends, and reports whether err is the first failure.
func (c *lifecycle) fail(err error) bool {
	c.enter(stageFailing)
	return c.failure.CompareAndSwap(nil, &err)
}

// latched returns the error that disabled appends, or nil.
func (c *lifecycle) latched() error {
	if p := c.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// stopped returns the error after which a frontier does not move, or nil.
func (c *lifecycle) stopped(f Frontier) error {
	if c.is(stageClosed) {
		return ErrClosed
	}
	if f != FrontierLogStart {
		return c.latched()
	}
	return nil
}
