package broker

import (
	"errors"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/share"
)

// metering charges one request to the quotas of its client, and has its throttle time (KIP-219). It is nil if the
// broker has no quotas, and its methods then do nothing.
//
// Produce and most other requests are applied first, and throttled for the debt that they leave. A Fetch is
// throttled for the debt that it finds, and gets no records then.
type metering struct {
	quotas *quotaSet
	meter  *quota.Meter
	client quota.Client
	due    bool // see fetchDue
	fetch  fetchMetering

	timed     bool // the client has a request_percentage
	time      quota.Budget
	stopwatch stopwatch

	throttle time.Duration
	shares   *share.Coordinator // nil, unless protectLocks was called
	group    string
}

// newMetering returns the metering of a request that is about to be decoded. The same goroutine must end it with
// charge or chargeRefused. As in Kafka, the steps of an authentication are free.
func (q *request) newMetering(a *api) *metering {
	set := q.call.quotas.present.Load()
	if set == nil || q.conn.login.needed || a.authentication == beforeLogin && a.key != apiVersionsKey {
		return nil
	}
	m := &metering{
		quotas: set, meter: q.conn.broker.throttling.meter, client: quotaClient(q.call.client.user, q.call.client.id),
		due: q.conn.muting.fetch == fetchDue, fetch: fetchMetering{stored: &q.call.quotas, ticket: &q.conn.muting.ticket},
	}
	if m.time, m.timed = set.Of(quota.RequestTime, m.client); m.timed {
		m.stopwatch.start(&a.typical)
	}
	return m
}

func quotaClient(user, id string) quota.Client {
	return quota.Client{User: strings.TrimPrefix(user, "User:"), ID: id}
}

// charge charges a request of so many bytes after its handler has returned, and mutes its connection if it is
// throttled.
func (q *request) charge(req kmsg.Request, bytes int) {
	m := q.call.metering
	if m == nil {
		return
	}
	spent, now := m.spent(), time.Now()
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		if m.charge(quota.Produce, float64(bytes), now); req.Acks != 0 { // Kafka counts no time without a response
			m.chargeTime(spent, now)
		}
	case *kmsg.FetchRequest, *kmsg.ShareFetchRequest:
		if q.conn.muting.fetch = fetchChecked; m.throttle > 0 {
			q.conn.muting.fetch = fetchWaits
		}
		// A throttled Fetch is free. Otherwise the next one would find its debt, and none would get records.
		if m.timed && m.throttle == 0 {
			m.meter.Record(m.time, spent, now)
		}
	default:
		m.chargeTime(spent, now)
		if forwarded, ok := q.reply.response.(kmsg.ThrottleResponse); ok { // it has the leader's throttle time
			millis, _ := forwarded.Throttle()
			m.throttle = max(m.throttle, time.Duration(millis)*time.Millisecond)
		}
	}
	q.mute(now)
}

// chargeRefused charges the time of a request that reaches no handler, since its connection may stay open.
func (q *request) chargeRefused() {
	if m := q.call.metering; m != nil {
		spent, now := m.spent(), time.Now()
		m.chargeTime(spent, now)
		q.mute(now)
	}
}

// spent ends the request time, and returns it in the unit of request_percentage.
func (m *metering) spent() float64 {
	if !m.timed {
		return 0
	}
	return 100 * m.stopwatch.stop().Seconds()
}

func (m *metering) chargeTime(spent float64, now time.Time) {
	if m.timed {
		m.time.ThrottleMax = m.throttleMax()
		m.throttle = max(m.throttle, m.meter.Charge(m.time, spent, now))
	}
}

func (q *request) mute(now time.Time) {
	if m := q.call.metering; m.throttle > 0 {
		q.conn.muting.begin(now.Add(m.throttle), m.quotas, q.call.role)
	}
}

func (m *metering) charge(kind quota.Kind, amount float64, now time.Time) {
	if b, limited := m.quotas.Of(kind, m.client); limited {
		m.throttle = max(m.throttle, m.meter.Charge(b, amount, now))
	}
}

// report puts the throttle time into a response.
func (m *metering) report(resp kmsg.Response) {
	if m == nil || m.throttle == 0 {
		return
	}
	if r, ok := resp.(kmsg.SetThrottleResponse); ok {
		r.SetThrottle(int32(m.throttle.Milliseconds()))
	}
}

// throttlesRead reports whether a Fetch or a ShareFetch must get no records, because of a debt of request time.
func (m *metering) throttlesRead() bool {
	if m == nil || !m.timed || m.due {
		return false
	}
	m.time.ThrottleMax = m.throttleMax()
	m.throttle = m.meter.Admit(m.time, 0, time.Now())
	return m.throttle > 0
}

// The first versions whose clients know the code ThrottlingQuotaExceeded (KIP-599).
const (
	createTopicsStrict     = 6
	createPartitionsStrict = 3
	deleteTopicsStrict     = 5
)

const mutationsExceeded = "the client has created or deleted more partitions than its controller_mutation_rate allows"

var (
	errMutations = refusal.New(errorcode.ThrottlingQuotaExceeded,
		mutationsExceeded+": try again after the throttle time")
	// errCreatedLater has the code after which producers keep their records and ask again.
	errCreatedLater = refusal.New(errorcode.LeaderNotAvailable, mutationsExceeded)
)

// mutate runs a change that creates or deletes partitions, and charges them unless the store refuses it. If strict
// is set, it returns an error instead while there is a debt. Otherwise it throttles the request for the debt that
// the change leaves.
func (m *metering) mutate(partitions int, strict bool, change func() error) error {
	if m == nil {
		return change()
	}
	if !strict {
		err := change()
		if mayHaveChanged(err) {
			m.charge(quota.Mutations, float64(partitions), time.Now())
		}
		return err
	}
	wait, err := m.admitMutation(partitions, change)
	if m.throttle = max(m.throttle, wait); wait > 0 {
		return errMutations
	}
	return err
}

// autoCreate is a strict mutate for a topic that Metadata creates. It does not throttle the request, which the
// client also needs for its other topics.
func (m *metering) autoCreate(partitions int, create func() error) error {
	if m == nil {
		return create()
	}
	wait, err := m.admitMutation(partitions, create)
	if wait > 0 {
		return errCreatedLater
	}
	return err
}

// admitMutation runs a change unless there is a debt. It charges in advance, so that concurrent requests find the
// debt of this one.
func (m *metering) admitMutation(partitions int, change func() error) (wait time.Duration, err error) {
	b, limited := m.quotas.Of(quota.Mutations, m.client)
	if !limited {
		return 0, change()
	}
	if wait = m.meter.Admit(b, float64(partitions), time.Now()); wait > 0 {
		return wait, nil
	}
	if err = change(); !mayHaveChanged(err) {
		m.meter.Refund(b, float64(partitions), time.Now())
	}
	return 0, err
}

func mayHaveChanged(err error) bool { return err == nil || errors.Is(err, oncelog.ErrOutcomeUnknown) }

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
	f, err := c.beginFetch(req)
	if err != nil {
		return errorResponse(req, err)
	}
	f.list.End()
	resp := kmsg.NewPtrFetchResponse()
	resp.SessionID = f.session.SessionID()
	return resp
}
