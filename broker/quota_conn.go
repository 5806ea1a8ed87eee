package broker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/broker/internal/quota"
)

// throttling is what a broker keeps for its quotas over all roles. Each node of a cluster has its own, as each
// broker has in Kafka.
type throttling struct {
	meter *quota.Meter // set by serve
	muted atomic.Int64 // connections that are not read
	held  atomic.Int64 // refused connections that are not closed yet
}

// muting stops the reading of a throttled connection. The goroutine that reads waits between two requests, where
// it has no memory and no lock. The responses to earlier requests still leave as soon as they are complete.
type muting struct {
	until moment // the end of the latest throttle time; any goroutine may read it

	// Of the goroutine that reads.
	quotas   *quotaSet // that have throttled the last request; nil: it was not throttled
	role     *role     // of that request
	produces bool      // a Produce has arrived
	fetch    fetchTurn
}

// fetchTurn is the state of a connection after its last Fetch.
type fetchTurn uint8

const (
	fetchChecked fetchTurn = iota // the next Fetch is throttled if it finds a debt
	fetchWaits                    // the last one was throttled
	// fetchDue follows the whole throttle time: the next Fetch gets records, even if other clients of the quota have
	// left a new debt. Otherwise the consumer with the shortest round trip would take all of a shared quota.
	fetchDue
)

// begin makes the connection wait before its next request. The wait is bounded, because a connection that is not
// read does not notice that its client is gone.
func (m *muting) begin(until time.Time, quotas *quotaSet, r *role) {
	if latest := time.Now().Add(quota.DebtMax); until.After(latest) {
		until = latest
	}
	m.until.Store(&until)
	m.quotas, m.role = quotas, r
}

func (m *muting) isMuted() bool { return m.quotas != nil }

// awaitUnmuted returns when the throttle time of the last request is over. It returns earlier if the broker stops,
// or if the quotas or the role of the node change: the next request is then judged anew, and finds the same debt.
func (c *conn) awaitUnmuted() {
	m := &c.muting
	if !m.isMuted() {
		return
	}
	ending := m.role.ending
	if ending.Err() != nil { // a node without a role keeps its last one
		ending = c.broker.stopping
	}
	c.broker.throttling.muted.Add(1)
	defer c.broker.throttling.muted.Add(-1)
	began := time.Now()
	timer := time.NewTimer(time.Until(*m.until.Load()))
	defer timer.Stop()
	select {
	case <-timer.C:
		if m.fetch == fetchWaits {
			m.fetch = fetchDue
		}
	case <-m.quotas.replaced:
	case <-ending.Done():
	case <-c.ctx.Done():
	}
	c.login.muted += time.Since(began)
	if m.fetch == fetchWaits {
		m.fetch = fetchChecked
	}
	m.quotas, m.role = nil, nil
}

// firstProduceWaitMax is well below the request timeouts of clients, which do not know of this wait.
const firstProduceWaitMax = 5 * time.Second

// awaitEarlierDebt delays the first Produce of a connection while its quota has a debt. A client could otherwise
// escape each throttle time by connecting again. r is at the header of the request, of which no more is read yet.
func (c *conn) awaitEarlierDebt(r *bufio.Reader, size int) {
	c.muting.produces = true
	present := c.broker.role()
	quotas := present.quotas.present.Load()
	if quotas == nil || c.login.needed || c.login.bare {
		return
	}
	b, limited := quotas.Of(quota.Produce, quotaClient(c.user, peekClientID(r, size)))
	if !limited {
		return
	}
	now := time.Now()
	if debt := c.broker.throttling.meter.Debt(b, now); debt > 0 {
		c.muting.begin(now.Add(min(debt, firstProduceWaitMax)), quotas, present)
		c.awaitUnmuted()
	}
}

// peekClientID returns the client id of the next frame, as far as the reader can hold it. It ignores errors, which
// the reading of the frame meets again.
func peekClientID(r *bufio.Reader, size int) string {
	const at = headerBytes + 2
	head, _ := r.Peek(min(at, size))
	if len(head) < at {
		return ""
	}
	length := max(int(int16(binary.BigEndian.Uint16(head[headerBytes:]))), 0)
	head, _ = r.Peek(min(at+length, size, r.Size()))
	return string(head[at:])
}

// heldMax limits the refused connections that stay open, each of which takes a file descriptor.
const heldMax = 128

var errConnectionRate = errors.New("its host opens more connections than its connection_creation_rate allows")

// throttleNew reports whether a new connection exceeds the quota of its address (KIP-612). As Kafka does, it then
// leaves the connection unread for the throttle time and closes it, so that the client does not retry at once.
func (b *Broker) throttleNew(c *conn) bool {
	quotas := b.role().quotas.present.Load()
	if quotas == nil {
		return false
	}
	budget, limited := quotas.OfAddress(strings.TrimPrefix(c.host, "/"))
	if !limited {
		return false
	}
	t := &b.throttling
	wait := t.meter.Admit(budget, 1, time.Now())
	if wait == 0 {
		return false
	}
	c.logClosed(errConnectionRate)
	if t.held.Add(1) > heldMax {
		wait = 0
	}
	b.work.Go(func() { // ends after the wait
		defer t.held.Add(-1)
		select {
		case <-time.After(wait):
		case <-b.stopping.Done():
		}
		c.abort()
	})
	return true
}
