package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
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

// answerFactor is the memory that is charged for each byte of an answer of the leader before it is read.
// It covers these bytes, the decoded response, and the frame for the client.
const answerFactor = 8

// forward returns the response of the leader, which is charged to the request before it is read.
//
// A request must not wait for memory during a call, because the leader would hold the answer meanwhile.
// So an answer that does not fit is dropped, and the request is sent again when it has the memory. Only a
// request with an effect, which must not be repeated, waits in the call.
func (r *routing) forward(leader int32, req kmsg.Request, repeatable bool) (kmsg.Response, error) {
	request, err := json.Marshal(r.call.endpoints().origin())
	if err != nil {
		return nil, err
	}
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID(r.call.client.id)).AppendRequest(nil, req, 0)
	if frame == nil {
		return nil, errUnencodable(req.Key())
	}
	request = append(append(request, '\n'), frame[4:]...)
	for {
		body, lacked, err := r.callLeader(leader, request, repeatable)
		if lacked > 0 {
			if err = r.call.memory.payResponse(lacked + lacked/8); err == nil { // the next answer may be larger
				continue
			}
		}
		if err != nil {
			return nil, err
		}
		resp := req.ResponseKind()
		return resp, resp.ReadFrom(body)
	}
}

// callLeader makes one call. If it drops the answer, it returns the memory that the response needs.
func (r *routing) callLeader(leader int32, request []byte, repeatable bool) (body []byte, lacked int, err error) {
	k := r.cluster
	ctx, cancel := k.whileLeads(r.call.ctx, leader)
	defer cancel()
	select {
	case k.calls <- struct{}{}:
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
	endTurn := sync.OnceFunc(func() { <-k.calls })
	defer endTurn()
	body, err = k.node.CallReserving(ctx, leader, request, func(size int) error {
		need := answerFactor * size
		switch {
		case need <= r.call.memory.paid:
		case r.call.memory.tryTake(need - r.call.memory.paid):
			r.call.memory.paid = need
		case repeatable:
			lacked = need
			return errNoMemory
		default:
			endTurn() // the request that has the memory may be waiting for a turn
			return r.call.memory.payResponse(need)
		}
		return nil
	})
	return body, lacked, err
}

// whileLeads returns a context that ends after forwardMax, or when a node does not lead any more.
func (k *clustered) whileLeads(ctx context.Context, leader int32) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, forwardMax)
	go func() { // ends with ctx
		defer cancel()
		for n := k.news.Load(); k.node.StatusNow().Leader == leader; n = k.news.Load() {
			select {
			case <-n.next:
			case <-ctx.Done():
				return
			case <-k.broker.stopping.Done():
				return
			}
		}
	}()
	return ctx, cancel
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
	a := b.apis[h.key]
	if !a.serves(h.version) || !a.isForwarded() {
		return nil, fmt.Errorf("%w: version %d of the API %d is not taken from other nodes", errMalformed, h.version, h.key)
	}
	labelRequest(h.key)
	sender := &conn{
		broker: b, listener: &listener{entrance: &entrance{Name: o.Name, key: o.Listener}},
		net: forwardedConn{host: o.Host}, ctx: ctx, origin: o, host: o.Host, user: string(o.User),
	}
	q := sender.newRequest(freeBytes)
	q.setHeader(h)
	// The memory is in use until the answer is sent. It must not be released while the request is handled.
	defer func() { context.AfterFunc(ctx, q.end) }()
	if err := q.handle(a, body); err != nil {
		return nil, err
	}
	q.reply.response.SetVersion(h.version)
	q.call.metering.report(q.reply.response) // the other node mutes the connection
	if _, err := q.payWhole(q.reply.response); err != nil {
		return nil, err
	}
	if body = appendBody(nil, q.reply.response); body == nil {
		return nil, errUnencodable(h.key)
	}
	return body, nil
}

// forwardedConn stands for the connection of a client to another node. Handlers use only its address.
type forwardedConn struct {
	net.Conn
	host string
}

func (f forwardedConn) RemoteAddr() net.Addr { return f }
func (f forwardedConn) Network() string      { return "tcp" }
func (f forwardedConn) String() string       { return f.host }
