package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// ForwarderOptions configures a Forwarder. The zero value is valid. Give all nodes the same limits.
type ForwarderOptions struct {
	// Timeout limits the wait for a leader, and then the wait for the header of a forwarded request's
	// response. 0: 15 s.
	Timeout time.Duration
	// BodyBytesMax limits the body of a request, which is kept in memory until a leader takes it. 0: 1 MiB.
	BodyBytesMax int64
	// TLS configures the connections to the leader. If it is set, the Options.URL of all nodes must begin
	// with https. nil: an https URL is verified with the system's authorities.
	TLS *tls.Config
}

// Forwarder is an http.Handler that passes each request to the handler of the leader, which may be this
// node or another one. During an election, requests wait. Every node serves its Forwarder at its
// Options.URL, and calls Serve from the function that it passes to Lead.
//
// Keep routes that each node must answer itself, such as health checks, outside the Forwarder. If you
// mount it with http.StripPrefix, end Options.URL with that prefix.
//
// # Failures
//
// A request reaches a handler at most once, and only after a majority has confirmed the leader. The
// handler's store therefore has every write that was acknowledged before the request arrived. A node
// tries again only if it could not connect, or if the other node refused the request without handling
// it. A forwarded request is never forwarded again.
//
// Besides the responses of the handler, a client can get the following ones. Their bodies have the
// reason as plain text, which can contain the addresses of nodes.
//
//   - 400: The body could not be read. The request was not handled.
//   - 413: The body exceeds BodyBytesMax. The request was not handled.
//   - 502: The connection to the leader broke, the response did not begin within Timeout, or the leader
//     was replaced and did not respond within 2 s. The request may have been handled.
//   - 503: No leader took the request within Timeout, or the node is closed. The request was not handled.
//
// # Security
//
// To protect forwarded requests, serve HTTPS, give each node an https URL, and set ForwarderOptions.TLS
// to a client configuration that trusts the servers' certificates. With that option, a node never
// forwards to an http URL. Options.TLS is separate, and protects the replication.
//
// The RemoteAddr and the TLS state of a forwarded request are those of the node that forwarded it, so the
// client's certificate does not reach the leader. That node appends the client's address to
// X-Forwarded-For. Headers such as Authorization arrive unchanged.
type Forwarder struct {
	node    *Node
	options ForwarderOptions
	proxy   *leaderProxy

	mu   sync.Mutex   // leaf
	term *servingTerm // guarded by mu; nil: Serve is not running
}

// servingTerm is one call of Serve.
type servingTerm struct {
	ctx      context.Context
	role     *node.Role
	handler  http.Handler
	requests sync.WaitGroup
}

const (
	// retryInterval is the pause between two attempts to find a leader that takes a request.
	retryInterval = 50 * time.Millisecond
	// responseGrace is how long a former leader has to complete the responses that it owes.
	responseGrace = 2 * time.Second
)

// NewForwarder returns a Forwarder for a node that has Options.URL. Closing the node releases its connections.
//
// Errors: oncelog.ErrInvalidOptions.
func NewForwarder(n *Node, o ForwarderOptions) (*Forwarder, error) {
	if o.Timeout < 0 || o.BodyBytesMax < 0 {
		return nil, fmt.Errorf("%w: Timeout is %v and BodyBytesMax is %d, want 0 or more",
			oncelog.ErrInvalidOptions, o.Timeout, o.BodyBytesMax)
	}
	if err := units.Check(o); err != nil {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrInvalidOptions, err)
	}
	o.Timeout, o.BodyBytesMax = cmp.Or(o.Timeout, 15*time.Second), cmp.Or(o.BodyBytesMax, 1<<20)
	if _, err := parseTarget(n.member().URL(), o.TLS != nil); err != nil {
		return nil, fmt.Errorf("%w: this node %w", oncelog.ErrInvalidOptions, err)
	}
	return &Forwarder{node: n, options: o, proxy: newLeaderProxy(n, o)}, nil
}

// Serve passes the requests of all nodes to h until ctx or the node's term ends. Call it in the function
// of Lead, once the program is prepared for requests. The context of each request ends with Serve, which
// returns after all calls of h have returned.
//
// Errors: that of ctx; oncelog.ErrNotLeader if the node is not the leader, or is no longer the leader;
// ErrRefused if another call of Serve is running.
func (f *Forwarder) Serve(ctx context.Context, h http.Handler) error {
	role := f.node.node().Role()
	if role == nil || !role.Leads {
		return oncelog.ErrNotLeader
	}
	return within(ctx, role, func(during context.Context, _ *oncelog.Store) error {
		term := &servingTerm{ctx: during, role: role, handler: h}
		if !f.swapTerm(nil, term) {
			return fmt.Errorf("%w: another call of Serve is running", ErrRefused)
		}
		<-during.Done()
		f.swapTerm(term, nil)
		term.requests.Wait()
		return cmp.Or(ctx.Err(), oncelog.ErrNotLeader)
	})
}

// swapTerm replaces the term if it is old, and reports whether it did.
func (f *Forwarder) swapTerm(old, next *servingTerm) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != old {
		return false
	}
	f.term = next
	return true
}

// enterTerm returns the current term, or nil. The caller must call Done on the term's requests.
func (f *Forwarder) enterTerm() *servingTerm {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != nil {
		f.term.requests.Add(1)
	}
	return f.term
}

// ServeHTTP passes a request to the leader's handler. The ReadTimeout of the http.Server limits the time
// for reading the body.
func (f *Forwarder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, cmp.Or[io.ReadCloser](r.Body, http.NoBody), f.options.BodyBytesMax))
	if large, is := errors.AsType[*http.MaxBytesError](err); is {
		refuse(w, http.StatusRequestEntityTooLarge, fmt.Errorf("its body has more than %d bytes", large.Limit))
		return
	} else if err != nil {
		refuse(w, http.StatusBadRequest, fmt.Errorf("its body cannot be read: %w", err))
		return
	}
	from := r.Header.Get(forwardedHeader)
	r = r.Clone(r.Context())
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	r.Header.Del(forwardedHeader)
	r.Header.Del("Expect") // the body has arrived
	waiting, cancel := context.WithTimeout(r.Context(), f.options.Timeout)
	defer cancel()
	if from == "" {
		err = f.route(waiting, w, r, body)
	} else if err = f.receive(waiting, w, r, from); err != nil {
		w.Header().Set(refusedHeader, "true")
	}
	if err != nil {
		w.Header().Set("Retry-After", "1")
		refuse(w, http.StatusServiceUnavailable, err)
	}
}

func refuse(w http.ResponseWriter, status int, reason error) {
	http.Error(w, "The request was not handled: "+reason.Error(), status)
}

// receive handles a request that a node has forwarded. It never forwards the request again, so requests
// cannot loop. After an error, the request is not handled and nothing is written.
func (f *Forwarder) receive(waiting context.Context, w http.ResponseWriter, r *http.Request, from string) error {
	if s := f.node.node().Status(); from != clusterID(s) {
		return fmt.Errorf("node %d at this URL belongs to another cluster", s.Node)
	}
	return f.handle(waiting, w, r)
}

// route offers a request to the current leader until one takes it, or until waiting ends. After an error,
// the request is not handled and nothing is written.
func (f *Forwarder) route(waiting context.Context, w http.ResponseWriter, r *http.Request, body []byte) error {
	for {
		var err error
		switch s := f.node.node().StatusNow(); {
		case f.node.Err() != nil:
			return f.node.Err()
		case s.Leader < 0:
			err = errors.New(cmp.Or(s.Waiting, "there is no leader"))
		case s.Leader == s.Node:
			err = f.handle(waiting, w, r)
		default:
			err = f.proxy.send(w, r, body, s)
		}
		if err == nil {
			return nil
		}
		if wait.Sleep(waiting, retryInterval) != nil || waiting.Err() != nil {
			return fmt.Errorf("no leader took it within %v: %w", f.options.Timeout, err)
		}
	}
}

// handle passes a request to the handler of this node. After an error, the handler was not called.
func (f *Forwarder) handle(waiting context.Context, w http.ResponseWriter, r *http.Request) error {
	term := f.enterTerm()
	if term == nil {
		return fmt.Errorf("node %d is not the leader, or its program has not called Serve", f.node.node().Status().Node)
	}
	defer term.requests.Done()
	if err := f.node.Confirm(waiting); err != nil {
		return fmt.Errorf("a majority has not confirmed the leader: %w", err)
	}
	if term.role.Context.Err() != nil || term.ctx.Err() != nil {
		return oncelog.ErrNotLeader
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	interrupted := make(chan struct{})
	stop := context.AfterFunc(term.ctx, func() {
		defer close(interrupted)
		cancel()
		// A client that does not read must not keep Serve from returning. Some writers have no deadline.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseGrace))
	})
	defer func() {
		if !stop() {
			<-interrupted // w is not valid after this request
		}
	}()
	term.handler.ServeHTTP(w, r.WithContext(ctx))
	return nil
}
