package broker

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/weight"
	"github.com/oncelog/oncelog/internal/bufpool"
)

// reply is what a handler returns.
type reply struct {
	response kmsg.Response // nil: none, or that of wait
	wait     func(context.Context) kmsg.Response
	awaits   []oncelog.Position // wait returns at once if these are visible; nil: not known
	closes   bool               // the connection is closed, after the response if there is one
	reason   string             // for the log, if it is closed without a response
	quiet    bool               // it is closed without a line in the log
}

// noResponse is the reply to a request that gets none.
var noResponse = reply{}

// hangUp closes the connection, where the protocol has no other way to refuse a request.
var hangUp = reply{closes: true}

// hangUpQuietly is hangUp for a client that has done nothing wrong, and is to ask another node.
var hangUpQuietly = reply{closes: true, quiet: true}

// hangUpFor is hangUp with a reason for the log.
func hangUpFor(reason string) reply { return reply{closes: true, reason: reason} }

// ready is a reply with a complete response.
func ready(r kmsg.Response) reply { return reply{response: r} }

// later is a reply whose response has to wait. wait runs when all earlier responses are
// written, and ends with its context.
func later(wait func(context.Context) kmsg.Response) reply { return reply{wait: wait} }

// laterFor is later for a response that waits only until positions are visible.
func laterFor(positions []oncelog.Position, wait func(context.Context) kmsg.Response) reply {
	return reply{wait: wait, awaits: positions}
}

// call is one request, with what handlers need to know of its connection.
type call struct {
	*role
	// ctx ends when the client is gone or the broker must stop.
	ctx      context.Context
	version  int16 // of the request
	clientID string
	host     string // of the client, as Kafka writes it: "/" and the IP address
	user     string // as in "User:alice"
	conn     *conn
	absent   *refusal.Error // why this node of a cluster cannot answer; every check of access returns it
	denied   *auth.Action   // the last one that was logged as denied

	// Of the connection.
	header header
	frame  *bufpool.Buffer // nil after the handler
	api    *apiState       // nil before the handler
	began  time.Time
	reply  reply

	admitted bool // see admit

	// Memory, in bytes; see memory.go.
	claim   memory.Claim
	fields  int   // charged for the elements of the request, and their usual answers
	built   int   // of the parts of the response that were passed to affords
	paid    int   // charged for the response beside fields
	refused error // why affords has failed
}

// callBytes is what a call takes with its request and response, without their elements.
const callBytes = 1 << 10

// prepaid reports whether the response is charged with the request, or by its handler. A response
// in the queue must not wait for memory, because the requests behind it hold some.
func (c *call) prepaid() bool { return appends(c.header.key) || c.header.key == kmsg.Fetch.Int16() }

// end releases the memory of a request, and counts it.
func (c *call) end() {
	c.claim.Close()
	if c.admitted {
		c.conn.admitted.Add(-1)
	}
	if c.api != nil {
		c.api.stats.done(c.began)
	}
}

// ip returns the address of the client.
func (c *call) ip() string { return strings.TrimPrefix(c.host, "/") }

// api is an entry of the table of APIs.
type api struct {
	key       int16
	min, max  int16 // versions that ApiVersions lists
	handle    func(*call, kmsg.Request) reply
	*apiState // set by tableOf
}

// apiState is what a broker knows of an API.
type apiState struct {
	stats    requestStats
	expected expectation
	buffers  responseBuffers
	layouts  []func() *weight.Layout // by version
}

// answer is an entry whose handler returns the response itself.
func answer[Q kmsg.Request, R kmsg.Response](min, max int16, handle func(*call, Q) R) api {
	var q Q
	return api{key: q.Key(), min: min, max: max, handle: func(c *call, req kmsg.Request) reply { return ready(handle(c, req.(Q))) }}
}

// defers is an entry whose handler returns a reply, which may wait.
func defers[Q kmsg.Request](min, max int16, handle func(*call, Q) reply) api {
	var q Q
	return api{key: q.Key(), min: min, max: max, handle: func(c *call, req kmsg.Request) reply { return handle(c, req.(Q)) }}
}

// tableOf returns the entries by key.
func tableOf(lists ...[]api) map[int16]api {
	table := map[int16]api{}
	for _, list := range lists {
		for _, a := range list {
			a.apiState = new(apiState)
			for version := range a.max + 1 {
				a.layouts = append(a.layouts, sync.OnceValue(func() *weight.Layout { return weight.LayoutOf(a.key, version) }))
			}
			table[a.key] = a
		}
	}
	return table
}
