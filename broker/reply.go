package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

// reply is what a handler returns: ready, later, noResponse or a hang-up.
//
// A handler applies its request before it returns, because the next request of the connection may depend on it.
// Handlers of different connections run concurrently. Byte slices in a request are valid until the handler returns;
// strings and everything else stay valid. A response belongs to the connection, and must not share memory that
// changes later.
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
// written, and ends with its context, which ends when the client is gone. A long wait, as for records or for the
// other members of a group, must also end with role.ending, so that the broker can stop.
func later(wait func(context.Context) kmsg.Response) reply { return reply{wait: wait} }

// laterFor is later for a response that waits only until positions are visible.
func laterFor(positions []oncelog.Position, wait func(context.Context) kmsg.Response) reply {
	return reply{wait: wait, awaits: positions}
}
