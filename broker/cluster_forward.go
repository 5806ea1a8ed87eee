package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A follower forwards a request in a call between nodes. The answer is the body of the response.
//
//	origin as JSON | "\n" | the request as a client sends it, without its size

// origin is what the leader has to know of the client and the node that have forwarded a request.
// It checks the rights of that client.
type origin struct {
	User     []byte `json:"user"` // JSON would change a text that is not UTF-8
	Host     string `json:"host"`
	Listener string `json:"listener"`       // its key
	Name     string `json:"name,omitempty"` // of the listener; older versions send none
	Protocol string `json:"protocol"`
	Dir      string `json:"dir"`
	node     int32
}

const (
	forwardMax = 30 * time.Second // for the leader to answer
	callsMax   = 16               // at a time: all clients ask for Metadata at once after a fail-over
)

// origin returns the client and the node that it has asked.
func (c *call) origin() *origin {
	if c.conn.origin != nil {
		return c.conn.origin
	}
	return &origin{[]byte(c.user), c.host, c.conn.listener.key, c.conn.listener.Name, c.conn.listener.protocol(), c.store.Dir(), c.node()}
}

// forward returns the response of the leader. It gives up when another node leads.
func (c *call) forward(leader int32, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(c.ctx, forwardMax)
	defer cancel()
	k, stopping := c.cluster, c.stopping // the goroutine ends with ctx, when the call may have another role
	go func() {
		defer cancel()
		for n := k.news.Load(); k.node.StatusNow().Leader == leader; n = k.news.Load() {
			select {
			case <-n.next:
			case <-ctx.Done():
				return
			case <-stopping.Done():
				return
			}
		}
	}()
	select {
	case c.cluster.calls <- struct{}{}:
		defer func() { <-c.cluster.calls }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	request, err := json.Marshal(c.origin())
	if err != nil {
		return nil, err
	}
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID)).AppendRequest(nil, req, 0)
	body, err := c.cluster.node.Call(ctx, leader, append(append(request, '\n'), frame[4:]...))
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(body)
}

// answer answers a request that another node has forwarded.
func (k *clustered) answer(ctx context.Context, from int32, request []byte) ([]byte, error) {
	select {
	case <-k.opened:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	b, o := k.broker, &origin{node: from}
	text, frame, _ := bytes.Cut(request, []byte{'\n'})
	if err := json.Unmarshal(text, o); err != nil {
		return nil, fmt.Errorf("%w: it does not say where it comes from", errMalformed)
	}
	h, body, err := readHeader(frame)
	if err != nil {
		return nil, err
	}
	a, known := b.apis[h.key]
	if key := kmsg.Key(h.key); !known || h.version < a.min || h.version > a.max || routes[key].place != atLeader && key != kmsg.InitProducerID {
		return nil, fmt.Errorf("%w: version %d of the API %d is not taken from other nodes", errMalformed, h.version, h.key)
	}
	client := &conn{broker: b, listener: &listener{entrance: &entrance{Listener: Listener{Name: o.Name}, key: o.Listener}}, net: forwardedConn{host: o.Host}, ctx: ctx, origin: o}
	c := &call{role: b.role(), ctx: ctx, host: o.Host, user: string(o.User), conn: client, claim: b.account.Claim(freeBytes),
		header: h, version: h.version, clientID: h.clientID}
	defer c.end()
	if err := c.handle(a, body); err != nil {
		return nil, err
	}
	c.reply.response.SetVersion(h.version)
	return c.reply.response.AppendTo(nil), nil
}

// forwardedConn stands for the connection of a client to another node. Handlers use only its address.
type forwardedConn struct {
	net.Conn
	host string
}

func (f forwardedConn) RemoteAddr() net.Addr { return f }
func (f forwardedConn) Network() string      { return "tcp" }
func (f forwardedConn) String() string       { return f.host }
