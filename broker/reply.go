package broker

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/memory"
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

// hangUpQuietly closes the connection of a client that has done nothing wrong, so that it asks another node.
var hangUpQuietly = reply{closes: true, quiet: true}

// hangUpFor closes the connection, where the protocol has no other way to refuse a request. It logs the reason.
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

// call is what a handler gets of a request.
type call struct {
	*role
	// ctx ends when the client is gone or the broker must stop.
	ctx          context.Context
	key, version int16 // of the request
	clientID     string
	host         string // of the client, as Kafka writes it: "/" and the IP address
	user         string // as in "User:alice"
	conn         *conn
	denied       *auth.Action // the last one that was logged as denied

	// Memory, in bytes; see memory.go.
	claim   memory.Claim
	fields  int   // charged for the elements of the request, and their usual answers
	built   int   // of the parts of the response that were passed to affords
	paid    int   // charged for the response beside fields
	refused error // why affords has failed
}

// ip returns the address of the client.
func (c *call) ip() string { return strings.TrimPrefix(c.host, "/") }
