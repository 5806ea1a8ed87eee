package broker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/internal/basics/wait"

	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// throttling is what a broker keeps for its quotas over all roles. Each node of a cluster has its own, as each
// broker has in Kafka.
type throttling struct {
	meter *quota.Meter // set by serve
	muted atomic.Int64 // connections that are not read
	long  atomic.Int64 // those of them that have waited for longer than shortWaitMax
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

	ticket *quota.Ticket // of the Fetch or ShareFetch that runs; nil: none had a consumer_byte_rate yet
}

// fetchTurn is the state of a connection after its last Fetch, under a request_percentage.
type fetchTurn uint8

const (
	fetchChecked fetchTurn = iota // the next Fetch is throttled if it finds a debt
	fetchWaits                    // the last one was throttled
	// fetchDue follows the whole throttle time: the next Fetch may read, even if other clients of the quota have
	// left a new debt. Otherwise the consumer with the shortest round trip would take all of a shared quota.
	fetchDue
)

// begin makes the connection wait before its next request. The wait is bounded, because a connection that has
// unread requests does not notice that its client is gone.
func (m *muting) begin(until time.Time, quotas *quotaSet, r *role) {
	if latest := time.Now().Add(quota.DebtMax); until.After(latest) {
		until = latest
	}
	m.until.Store(&until)
	m.quotas, m.role = quotas, r
}

func (m *muting) isMuted() bool { return m.quotas != nil }

// shortWaitMax is well below the request timeouts of clients. Those that wait longer may give up and connect again.
const shortWaitMax = 5 * time.Second

// Reasons for which the broker ends a throttled connection.
var (
	errThrottledMany = fmt.Errorf("%w: its client has a long throttle time, and such clients have half of "+
		"max.connections; raise their quotas or slow them down", errHangUp)
	errDebtFull = fmt.Errorf("%w: its client is minutes above its producer_byte_rate, and has connected again "+
		"instead of waiting; raise the quota or slow the client down", errHangUp)
)

// awaitUnmuted returns when the throttle time of the last request is over. It returns earlier if the broker stops,
// or if the quotas or the role of the node change: the next request is then judged anew, and finds the same debt.
//
// A long wait must not cost other clients their connections. It ends with an error if the client is gone, or if
// such waits have half of the broker's connections already.
func (c *conn) awaitUnmuted(r *bufio.Reader) error {
	m, t := &c.muting, &c.broker.throttling
	if !m.isMuted() {
		return nil
	}
	t.muted.Add(1)
	defer t.muted.Add(-1)
	defer func(began time.Time) { c.login.muted += time.Since(began) }(time.Now())
	if c.awaitUnmutedShortly() {
		return nil
	}
	defer t.long.Add(-1)
	if t.long.Add(1) > max(c.broker.role().level(refusal.Connections).fullAt/2, 1) {
		return errThrottledMany
	}
	for {
		if err := c.checkOpen(r); err != nil || c.awaitUnmutedShortly() {
			return err
		}
	}
}

// awaitUnmutedShortly waits for shortWaitMax at most, and reports whether the muting has ended.
func (c *conn) awaitUnmutedShortly() bool {
	m := &c.muting
	ending := m.role.ending
	if ending.Err() != nil { // a node without a role keeps its last one
		ending = c.broker.stopping
	}
	left := time.Until(*m.until.Load())
	timer := time.NewTimer(min(left, shortWaitMax))
	defer timer.Stop()
	select {
	case <-timer.C:
		if left > shortWaitMax {
			return false
		}
		if m.fetch == fetchWaits {
			m.fetch = fetchDue
		}
	case <-m.quotas.replaced:
	case <-ending.Done():
	case <-c.ctx.Done():
	}
	if m.fetch == fetchWaits {
		m.fetch = fetchChecked
	}
	m.quotas, m.role = nil, nil
	return true
}

// checkOpen returns an error if the client has closed the connection and has left no request to apply.
func (c *conn) checkOpen(r *bufio.Reader) error {
	err := c.readWithin(50 * time.Millisecond)
	if err == nil {
		_, err = r.Peek(1)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// fullDebt leaves room for the requests of open connections below quota.DebtMax, beyond which bytes are free.
const fullDebt = quota.DebtMax - time.Minute

// awaitEarlierDebt delays the first Produce of a connection while its quota has a debt. A client could otherwise
// escape each throttle time by connecting again. r is at the header of the request, of which no more is read yet.
//
// The delay is short, because clients do not know of it. If the debt is full after that, the request stays unread
// and the connection ends, so that the client sends it again. A client with acks=0 would not, so its request waits.
func (c *conn) awaitEarlierDebt(r *bufio.Reader, size int) error {
	c.muting.produces = true
	if c.broker.role().quotas.present.Load() == nil || c.login.needed || c.login.bare {
		return nil
	}
	id, silent := peekProduce(r, size)
	client := quotaClient(c.user, id)
	if c.muteForDebt(client, 0, shortWaitMax); !c.muting.isMuted() {
		return nil
	}
	if err := c.awaitUnmuted(r); err != nil {
		return err
	}
	if c.muteForDebt(client, fullDebt, quota.DebtMax-shortWaitMax); c.muting.isMuted() && !silent {
		return errDebtFull
	}
	return c.awaitUnmuted(r)
}

// muteForDebt mutes the connection for the debt of a producer, up to waitMax, if that debt is above a threshold.
func (c *conn) muteForDebt(client quota.Client, above, waitMax time.Duration) {
	present, now := c.broker.role(), time.Now()
	quotas := present.quotas.present.Load()
	if quotas == nil {
		return
	}
	if b, limited := quotas.Of(quota.Produce, client); limited {
		if debt := c.broker.throttling.meter.Debt(b, now); debt > above {
			c.muting.begin(now.Add(min(debt, waitMax)), quotas, present)
		}
	}
}

// peekProduce returns the client id of the next frame, which is a Produce, and whether it has acks=0, as far as the
// reader can hold them. It ignores errors, which the reading of the frame meets again.
func peekProduce(r *bufio.Reader, size int) (clientID string, silent bool) {
	const at = headerBytes + 2
	head, _ := r.Peek(min(at, size))
	if len(head) < at {
		return "", false
	}
	// What follows the client id with acks=0, which transactions cannot have.
	start := "\x00\x00"
	if version := int16(binary.BigEndian.Uint16(head[2:])); version >= 9 {
		start = "\x00\x00" + start // no tagged fields, and no transactional id
	} else if version >= 3 {
		start = "\xff\xff" + start // no transactional id
	}
	end := at + max(int(int16(binary.BigEndian.Uint16(head[headerBytes:]))), 0)
	head, _ = r.Peek(min(end+len(start), size, r.Size()))
	end = min(end, len(head))
	return string(head[at:end]), string(head[end:]) == start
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
	delay := t.meter.Admit(budget, 1, time.Now())
	if delay == 0 {
		return false
	}
	c.logClosed(errConnectionRate)
	if t.held.Add(1) > heldMax {
		delay = 0
	}
	b.work.Go(func() { // ends after the wait
		defer t.held.Add(-1)
		_ = wait.Sleep(b.stopping, delay)
		c.close()
	})
	return true
}
