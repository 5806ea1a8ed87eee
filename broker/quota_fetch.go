package broker

import (
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/internal/share"
)

// errThrottled is the error of a partition whose records the quota does not allow yet. The client does not see it.
var errThrottled = errors.New("broker: the records exceed the client's consumer_byte_rate")

// fetchMetering is the state of a Fetch or a ShareFetch under consumer_byte_rate. Such a request calls reserve
// before it reads, and take before it answers with records. A connection has one of them at a time.
type fetchMetering struct {
	stored *storedQuotas
	of     *quotaSet // from which the budget is
	budget quota.Budget
	ticket **quota.Ticket // of the connection

	limited bool // the budget applies
	taken   int  // bytes that are charged
}

// limitsBytes reports whether the request has a consumer_byte_rate. The quotas may have changed during a wait.
func (m *metering) limitsBytes() bool {
	if m == nil {
		return false
	}
	f := &m.fetch
	if present := f.stored.present.Load(); present != f.of {
		if f.of, f.limited = present, false; present != nil {
			f.budget, f.limited = present.Of(quota.Fetch, m.client)
		}
		if f.limited {
			f.budget.ThrottleMax = m.throttleMax()
		}
	}
	if f.limited && *f.ticket == nil {
		*f.ticket = new(quota.Ticket)
	}
	return f.limited
}

// reserve reports whether the request may read. If so, it limits the size that the request asks for, so that one
// response does not cause a long pause. The first batch is returned whatever its size.
func (m *metering) reserve(minBytes, maxBytes *int32) bool {
	if !m.limitsBytes() {
		return true
	}
	portion, throttle := m.meter.Reserve(*m.fetch.ticket, m.fetch.budget, time.Now())
	if m.throttle = throttle; throttle > 0 {
		return false
	}
	*maxBytes = int32(min(float64(*maxBytes), max(portion, 1)))
	*minBytes = min(*minBytes, *maxBytes)
	return true
}

// take reports whether the request may send the records that it has read. It counts them only under a quota.
func (m *metering) take(bytes func() int) bool {
	if !m.limitsBytes() {
		return true
	}
	m.fetch.taken = bytes()
	m.throttle = m.meter.Take(*m.fetch.ticket, m.fetch.budget, float64(m.fetch.taken), time.Now())
	return m.throttle == 0
}

// postpone is called by a request that has reserved, and goes on to wait for records.
func (m *metering) postpone() {
	if m != nil && m.fetch.limited {
		m.meter.Postpone(*m.fetch.ticket, time.Now())
	}
}

// fetched charges what the frame of a response has besides the records. A throttled response is free, because the
// requests that wait for their turn could otherwise use up the quota.
func (m *metering) fetched(frame net.Buffers) {
	if m == nil || !m.fetch.limited || m.throttle > 0 {
		return
	}
	bytes := 0
	for _, piece := range frame {
		bytes += len(piece)
	}
	m.meter.Record(m.fetch.budget, float64(bytes-m.fetch.taken), time.Now())
}

// leaveLine gives up the turn of a connection that has no requests any more.
func (c *conn) leaveLine() {
	if t := c.muting.ticket; t != nil {
		c.broker.throttling.meter.Leave(t, time.Now())
	}
}

// protectLocks keeps the throttle time of a ShareFetch or a ShareAcknowledge far below the lock duration of its
// group. Neither the client nor the broker uses a throttled connection, and acknowledgements and renewals come over
// this one. The quota still holds, because the member gets no records before its turn.
func (m *metering) protectLocks(shares *share.Coordinator, group string) {
	if m != nil {
		m.shares, m.group = shares, group
	}
}

// throttleMax returns the longest throttle time for the request, or 0 for no limit.
func (m *metering) throttleMax() time.Duration {
	if m.shares == nil {
		return 0
	}
	return min(max(m.shares.Config(m.group).LockDuration/50, time.Millisecond), time.Second)
}

// throttledFetch returns the empty response to a throttled Fetch. As in Kafka, an incremental request continues
// its session, and a full request opens none: its response would have to list all partitions.
func (c *call) throttledFetch(req *kmsg.FetchRequest) kmsg.Response {
	if req.SessionEpoch == 0 {
		req.SessionEpoch = -1
	}
	session, err := c.sessions.Begin(&c.memory, req)
	if err != nil {
		return errorResponse(req, err)
	}
	resp := kmsg.NewPtrFetchResponse()
	resp.SessionID = session.SessionID()
	return resp
}
