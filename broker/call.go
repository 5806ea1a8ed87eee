package broker

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
)

// call is what a handler gets of a request. It does not lead to the Broker, to its connections or to the state of
// other requests; TestCall_DoesNotReachBroker checks that.
type call struct {
	*role
	// ctx ends when the client is gone or the broker must stop. For changes, see request.outlastClient.
	ctx     context.Context
	version int16 // of the request

	client clientInfo
	conn   connection
	access access  // authorizes the request
	audit  auditor // logs its changes
	memory budget  // is charged for it

	metering *metering     // charges it to the quotas of the client
	rest     time.Duration // of the connection after the response; see pause
}

// use sets the role with which the request is answered.
func (c *call) use(r *role) { c.role, c.access.acls = r, r.acls }

// endpoints returns the brokers as the client sees them.
func (c *call) endpoints() endpoints { return endpoints{c.role, &c.client} }

// clientInfo describes the sender of a request.
type clientInfo struct {
	id       string // Kafka's client id
	host     string // as Kafka writes it: "/" and the IP address
	user     string // as in "User:alice"
	listener *listener
	origin   *origin // nil, unless another node has forwarded the request
	socket   interface {
		LocalAddr() net.Addr // not for a forwarded request
		RemoteAddr() net.Addr
	}
}

// ip returns the address of the client.
func (c *clientInfo) ip() string { return strings.TrimPrefix(c.host, "/") }

// connection is what a handler may do with the connection of its request.
type connection interface {
	// handshake and authenticate apply the steps of a SASL authentication.
	handshake(*kmsg.SASLHandshakeRequest) reply
	authenticate(*kmsg.SASLAuthenticateRequest) reply
	// sessionEnd returns when the client must authenticate again, or zero. Call it before the handler returns.
	sessionEnd() time.Time
	// effects returns the effects of answered requests that later requests of the connection must see.
	effects() *unseen
	// watchlist returns the partitions that the recent fetches of the connection have named.
	watchlist() *fetchsession.Watchlist
	// beginWait returns the context of a wait for records.
	beginWait(*role) context.Context
	// holdShares makes the end of the connection end the share sessions that it has opened in a cache.
	holdShares(*sharesession.Cache)
	// writesToKernel reports whether responses go to the kernel as they are, without TLS or another wrapper.
	writesToKernel() bool
	// expectOffsets and offsetsArrived report the two steps of a transactional offset commit; see lateOffsets.
	expectOffsets(transactionalID string)
	offsetsArrived(transactionalID string)
}
