package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// Nodes of different releases exchange these headers, so their names and meanings must not change.
const (
	forwardedHeader = "Oncelog-Forwarded" // of a request that a node has forwarded; the value is the clusterID
	refusedHeader   = "Oncelog-Refused"   // of the response to such a request, if no handler has seen it
)

const (
	// idleTimeout is shorter than that of usual servers. A request fails if the server closes its
	// connection at the moment of reuse.
	idleTimeout        = 4 * time.Second
	idleConnectionsMax = 64
	reasonBytesMax     = 1 << 10 // of the body of a refusal
)

func clusterID(s *node.Status) string { return hex.EncodeToString(s.Founding[:]) }

// leaderProxy sends requests to another node that leads.
type leaderProxy struct {
	node      *Node
	options   ForwarderOptions
	transport *http.Transport
}

func newLeaderProxy(n *Node, o ForwarderOptions) *leaderProxy {
	// The transport uses only HTTP/1, because the client of HTTP/2 has further rules for repeating requests.
	t := &http.Transport{DialContext: (&net.Dialer{Timeout: o.Timeout}).DialContext, TLSHandshakeTimeout: o.Timeout,
		DisableCompression: true, IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: idleConnectionsMax}
	if o.TLS != nil {
		t.TLSClientConfig = o.TLS.Clone()
		t.TLSClientConfig.NextProtos = nil
	}
	go func() { // ends with the node
		<-n.Done()
		t.CloseIdleConnections()
	}()
	return &leaderProxy{n, o, t}
}

// parseTarget parses the URL of a node. The text of an error continues a sentence about that node.
func parseTarget(published string, needsTLS bool) (*url.URL, error) {
	target, err := url.Parse(published)
	switch {
	case published == "":
		return nil, errors.New("publishes no URL: set its Options.URL")
	case err != nil:
		return nil, fmt.Errorf("publishes an invalid URL: %w", err)
	case needsTLS && target.Scheme != "https":
		return nil, fmt.Errorf("publishes %s, but ForwarderOptions.TLS is set: use https", published)
	}
	return target, nil
}

// send sends a request to the leader of a status, and writes the response. It returns an error only if
// the request is certainly not handled, and has then written nothing.
func (p *leaderProxy) send(w http.ResponseWriter, r *http.Request, body []byte, s *node.Status) error {
	leader, _ := s.Member(s.Leader) // an unknown node has no URL
	target, err := parseTarget(leader.URL, p.options.TLS != nil)
	if err != nil {
		return fmt.Errorf("the leader, node %d, %w", s.Leader, err)
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	go p.watchLeader(ctx, cancel, s.Leader) // ends with ctx
	late := time.AfterFunc(p.options.Timeout, func() { cancel(fmt.Errorf("no response within %v", p.options.Timeout)) })
	defer late.Stop()

	var arrived atomic.Bool // the request may have reached a handler
	var failure error
	proxy := httputil.ReverseProxy{
		Transport: p.transport,
		ErrorLog:  slog.NewLogLogger(p.node.member().Logger().Handler(), slog.LevelWarn),
		Rewrite: func(pr *httputil.ProxyRequest) {
			rewrite(pr, target, body)
			pr.Out.Header.Set(forwardedHeader, clusterID(s))
		},
		ModifyResponse: func(resp *http.Response) error {
			if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get(refusedHeader) == "" {
				late.Stop()
				return nil
			}
			arrived.Store(false)
			reason, err := io.ReadAll(io.LimitReader(resp.Body, reasonBytesMax))
			return cmp.Or(err, fmt.Errorf("it answers %q", bytes.TrimSpace(reason)))
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			failure = fmt.Errorf("node %d at %s: %w", s.Leader, leader.URL, cmp.Or(context.Cause(ctx), err))
		},
	}
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { arrived.Store(true) }}
	proxy.ServeHTTP(w, r.WithContext(httptrace.WithClientTrace(ctx, trace)))
	if failure != nil && arrived.Load() {
		http.Error(w, "The request may have been handled: "+failure.Error(), http.StatusBadGateway)
		return nil
	}
	return failure
}

// rewrite addresses a request to the target. Otherwise, the leader's handler should see the same request
// as if the client had sent it there.
func rewrite(pr *httputil.ProxyRequest, target *url.URL, body []byte) {
	pr.SetURL(target)
	pr.Out.Host, pr.Out.URL.RawQuery = pr.In.Host, pr.In.URL.RawQuery
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if values, found := pr.In.Header[name]; found {
			pr.Out.Header[name] = values
		}
	}
	if client, _, err := net.SplitHostPort(pr.In.RemoteAddr); err == nil {
		chain := slices.Concat(pr.In.Header["X-Forwarded-For"], []string{client})
		pr.Out.Header.Set("X-Forwarded-For", strings.Join(chain, ", "))
	}
	// If a reused connection breaks, http.Transport repeats a request that it considers idempotent, unless
	// the request has a body that it cannot rewind. So every request gets such a body, even an empty one.
	pr.Out.Body, pr.Out.GetBody = io.NopCloser(bytes.NewReader(body)), nil
}

// watchLeader cancels a request some time after its target has ceased to be the leader. A frozen process
// keeps its connections open, so the request would not fail by itself.
func (p *leaderProxy) watchLeader(ctx context.Context, cancel context.CancelCauseFunc, leader int32) {
	for {
		changed := p.node.node().Changed()
		if p.node.node().Status().Leader != leader || p.node.Err() != nil {
			break
		}
		select {
		case <-changed:
		case <-p.node.Done():
		case <-ctx.Done():
			return
		}
	}
	if wait.Sleep(ctx, responseGrace) == nil {
		cancel(errors.New("it is no longer known to be the leader"))
	}
}
