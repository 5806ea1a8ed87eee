package broker

import (
	"errors"
	"time"
)

const (
	// appendBlockedMax is how long an append may take before the store counts as blocked.
	appendBlockedMax = 5 * time.Second
	blockedPause     = time.Second // between two searches for such an append
)

// guard wakes the requests that wait for a leader, and ends those that the node cannot complete. Unlike
// watch it never uses the store, so it also runs while the disk hangs.
func (k *clustered) guard() {
	searched, warned := time.Now(), false
	k.repeat(func() {
		k.announce()
		if time.Since(searched) >= blockedPause {
			searched = time.Now()
			k.reportBlockedAppend()
		}
		age := k.lease.confirmed.age()
		if age >= leaseTime {
			k.endRequests(age >= overdueTime)
		}
		// The log may be on the disk that hangs, so it comes last.
		if overdue := age >= overdueTime && k.lease.confirmed.Load() != nil; overdue && !warned {
			warned = true
			k.broker.logger.Warn("the node sends its clients to other nodes", "reason", k.broker.Health())
		} else if age < leaseTime && warned {
			warned = false
			k.broker.logger.Info("the node serves clients again")
		}
	})
}

var errOverdue = errors.New("broker: the node cannot complete a request, so the client has to ask another node; see /health or 'oncelog cluster status'")

// endRequests ends the waits for records. With closing it also closes the connections whose requests are
// still running. Those may be blocked in the kernel, where nothing interrupts them.
func (k *clustered) endRequests(closing bool) {
	var busy, closed []*conn
	k.broker.eachConn(func(c *conn) {
		if c.admitted.Load() > 0 {
			busy = append(busy, c)
		}
	})
	for _, c := range busy {
		// The context of the connection stays: a change that completes later must also reach the role.
		c.hurry()
		if closing && c.beginParting() {
			c.closeWrite()
			closed = append(closed, c)
		}
	}
	for _, c := range closed {
		c.logClosed(errOverdue)
	}
}

// reportBlockedAppend reports a Produce that is blocked in the store, so that the node can hand the
// lead over. A request that waits for memory is not the fault of the store.
func (k *clustered) reportBlockedAppend() {
	if !k.broker.role().isLeading() || k.broker.account.Scarce() {
		return
	}
	blocked := false
	k.broker.eachConn(func(c *conn) {
		q := c.appending.Load()
		blocked = blocked || q != nil && time.Since(q.began) > appendBlockedMax
	})
	if blocked {
		k.node.ReportStall()
	}
}
