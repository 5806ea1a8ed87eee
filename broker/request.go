package broker

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// request is one request on its way through a connection: it is read, decoded, checked, handled and answered.
// A handler gets only its call.
type request struct {
	call    call
	conn    *conn
	routing routing // in a cluster

	header header
	frame  *bufpool.Buffer // nil after the handler
	api    *api            // nil before the checks
	began  time.Time
	reply  reply
}

// requestBytes is what a request takes with its decoded form and its response, without their elements.
const requestBytes = 1 << 10

// newRequest returns the next request of a connection. Its first free bytes are not charged to the account.
func (c *conn) newRequest(free int) *request {
	b, q := c.broker, &request{conn: c}
	h := &q.call
	h.ctx, h.conn = c.ctx, c
	h.client = clientInfo{host: c.host, user: c.user, listener: c.listener, origin: c.origin, socket: c.net}
	h.audit = auditor{log: &b.audit, client: &h.client}
	h.access = access{client: &h.client, audit: &h.audit}
	h.memory = budget{
		ctx: c.ctx, account: b.account, claim: b.account.Claim(free), weightMax: b.options.weightMax(),
		charged: &c.charged,
	}
	h.use(b.role())
	return q
}

func (q *request) setHeader(h header) {
	q.header = h
	q.call.audit.api, q.call.version, q.call.client.id = h.key, h.version, h.clientID
}

// handle decodes and dispatches a request that has passed conn.checkAuthentication, and sets its reply.
func (q *request) handle(a *api, body []byte) error {
	q.call.metering = q.newMetering(a)
	req, err := q.decode(a.layouts[q.header.version](), body)
	if err != nil {
		q.chargeRefused()
		return err
	}
	q.conn.parting.note(a, req)
	q.api, q.began = a, time.Now()
	q.reply = q.dispatch(req)
	q.charge(req, headerBytes+2+len(q.header.clientID)+len(body))
	if q.reply.quiet {
		return errElsewhere
	}
	if q.reply.closes && q.reply.response == nil {
		reason := cmp.Or(q.reply.reason, "it is not allowed here")
		return fmt.Errorf("%w: %s: %s", errHangUp, kmsg.NameForKey(a.key), reason)
	}
	return q.call.memory.refused
}

// dispatch runs the checks that need the decoded request, and then the handler, which authorizes it. The handler
// does not run for a request that a check has refused.
func (q *request) dispatch(req kmsg.Request) reply {
	if answer, done := q.checkLeadership(req); done {
		return answer
	}
	// A request that waits for a leader, or for its turn to be forwarded, must not hold this memory yet.
	memory := &q.call.memory
	memory.refused = memory.payResponse(q.api.expected.get())
	if memory.refused != nil {
		return noResponse
	}
	if q.api.leadership.routeOf(req) == toController && q.call.ctx.Err() == nil {
		defer q.outlastClient()()
	}
	if q.conn.broker.cluster == nil {
		return q.api.handle(&q.call, req)
	}
	return q.routing.handle(req)
}

// outlastClient gives the handler of an administrative change a context that does not end with the client, or with
// the node that has forwarded the request. The store completes a change that it has begun, so the handler must wait
// for the outcome, or the role would keep ACLs, users, quotas or configurations that the store has replaced. The
// context ends when the broker is closed by force or the node loses its role: the next role reads the store anew.
func (q *request) outlastClient() (restore func()) {
	c, ofClient := &q.call, q.call.ctx
	ctx, cancel := context.WithCancel(q.conn.broker.running)
	release := func() bool { return false }
	if c.source != nil {
		release = context.AfterFunc(c.source.Context, cancel)
	}
	c.ctx = ctx
	return func() {
		c.ctx = ofClient
		release()
		cancel()
	}
}

// prepaid reports whether the response is charged with the request, or by its handler. A response
// in the queue must not wait for memory, because the requests behind it hold some.
func (q *request) prepaid() bool {
	return isPipelined(q.header.key) || fetchesRecords(q.header.key)
}

// end releases the memory of a request, and counts it.
func (q *request) end() {
	if shared, ok := q.reply.response.(*shareFetchResponse); ok {
		shared.release()
	}
	q.call.memory.claim.Close()
	if q.routing.admitted {
		q.conn.admitted.Add(-1)
	}
	if q.api != nil {
		q.api.stats.done(q.began)
	}
}
