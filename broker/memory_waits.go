package broker

import (
	"errors"
	"time"
)

// A request is charged for its whole response in advance, but most fetches of idle consumers only wait. So such a
// request pauses: it drops what it can build again, and gives its charge back. The rest is charged to an account of
// its own, together with the sessions, so that idle consumers never delay other requests.
//
// If that account is full, the request is answered at once. Its client would then ask all the time, so the connection
// rests after the response. The next request stays in the kernel meanwhile.

// restMax is the longest rest of a connection. It is the default wait of Kafka's consumers.
const restMax = 500 * time.Millisecond

var errWaitsMemory = errors.New("waiting fetches use all the memory that they may, so this one is answered early; " +
	"raise the memory limit or queued.max.request.bytes")

// pause reports whether a request that keeps so many bytes may wait. If so, it gives the request's charge back, and
// the caller must call resume after the wait. waitMillis is how long the client has asked to wait.
func (c *call) pause(bytes int, waitMillis int32) bool {
	b := &c.memory
	if !b.claim.Charged() {
		return true
	}
	b.waiting = c.waitMemory.Claim(0)
	if !b.waiting.TryTake(bytes) {
		c.refusedLog.Warn(c.client.socket.RemoteAddr(), errWaitsMemory)
		c.rest = min(milliseconds(waitMillis), restMax)
		return false
	}
	b.paused = b.claim.Held()
	b.claim.Close()
	return true
}

// resume charges a request again after pause, and waits for the memory if necessary.
func (c *call) resume() {
	b := &c.memory
	if b.paused == 0 {
		return
	}
	b.claim.Renew()
	_ = b.reserve(b.paused) // if it fails, the connection has ended
	b.paused = 0
	b.waiting.Close()
}

// rest sends what is left of the responses, and then delays the next request.
func (c *conn) rest(r *role, d time.Duration) {
	c.closeAfter(c.finishWriting())
	ctx, cancel := r.untilStop(c.ctx)
	defer cancel()
	sleep(ctx, d)
}
