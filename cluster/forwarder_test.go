package cluster_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// TestForwarder_Cases runs all cases at once, regardless of -parallel, because they mostly wait for timers.
func TestForwarder_Cases(t *testing.T) {
	t.Parallel()
	var cases sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"ReachesLeader":         testReachesLeader,
		"WaitsThroughElection":  testWaitsThroughElection,
		"AtMostOnce":            testAtMostOnce,
		"NoLoop":                testNoLoop,
		"SilentLeader":          testSilentLeader,
		"WaitEnds":              testWaitEnds,
		"ServeEndsRequests":     testServeEndsRequests,
		"LeaderWithoutMajority": testLeaderWithoutMajority,
	} {
		cases.Go(func() { t.Run(name, test) })
	}
	cases.Wait()
}

// service is three nodes with HTTPS servers. Node 0 leads at first.
type service struct {
	*testing.T
	nodes   []*cluster.Node
	fronts  []*cluster.Forwarder
	tls     *tls.Config
	handled atomic.Int32 // requests that have reached a handler
	// fault replaces the Forwarder behind the server of node 0.
	fault atomic.Pointer[http.HandlerFunc]
}

func newService(t *testing.T) *service {
	s := &service{T: t, fronts: make([]*cluster.Forwarder, 3)}
	peers, listeners := freeAddresses(3)
	for i := range int32(3) {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if fault := s.fault.Load(); fault != nil && i == 0 {
				(*fault)(w, r)
			} else {
				http.StripPrefix("/base", s.fronts[i]).ServeHTTP(w, r)
			}
		}))
		server.StartTLS()
		t.Cleanup(server.Close)
		s.tls = server.Client().Transport.(*http.Transport).TLSClientConfig
		o := cluster.Options{Node: i, Peers: peers, Listener: listeners[i], URL: server.URL + "/base/"}
		s.nodes = append(s.nodes, open(t, o))
		s.fronts[i] = s.forwarder(i, 2*time.Minute, s.tls)
	}
	s.elect(0)
	return s
}

func (s *service) forwarder(node int32, timeout time.Duration, config *tls.Config) *cluster.Forwarder {
	o := cluster.ForwarderOptions{Timeout: timeout, BodyBytesMax: 10, TLS: config}
	return must(cluster.NewForwarder(s.nodes[node], o))
}

// elect waits until all nodes are in sync and know the leader.
func (s *service) elect(leader int32) {
	for _, node := range s.nodes {
		until(s.T, "the node leads", func() bool {
			status := node.Status()
			return node.Transfer(s.Context(), leader) == nil && status.Leader == leader && status.AllInSync()
		})
	}
}

// serve runs a handler on a node whenever the node leads. The handler describes the request.
func (s *service) serve(node int) {
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.handled.Add(1)
		fmt.Fprintf(w, "node %d: %s %s%s %q from %s%s", node, r.Method, r.Host, r.URL.RequestURI(),
			must(io.ReadAll(r.Body)), r.Header.Get("X-Forwarded-For"), r.Header.Get("Oncelog-Forwarded"))
	})
	ended := make(chan error, 1)
	go func() {
		ended <- s.nodes[node].Lead(s.Context(), func(ctx context.Context, _ *oncelog.Store) error {
			return s.fronts[node].Serve(ctx, echo)
		})
	}()
	s.Cleanup(func() {
		if err := <-ended; !errors.Is(err, context.Canceled) && !errors.Is(err, cluster.ErrClosed) {
			s.Errorf("Lead of node %d returns %v", node, err)
		}
	})
}

func (s *service) inject(fault http.HandlerFunc) { s.fault.Store(&fault) }

// ask returns the status and body of a handler's response. The arguments after the body are a header and its value.
func ask(h http.Handler, method, body string, header ...string) string {
	r, w := httptest.NewRequest(method, "/a%2Fb?c=d;e", strings.NewReader(body)), httptest.NewRecorder()
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	h.ServeHTTP(w, r)
	return fmt.Sprint(w.Code, " ", w.Body)
}

func match(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("got %q, want %q", got, pattern)
	}
}

func testReachesLeader(t *testing.T) {
	s := newService(t)
	for node := range s.nodes {
		s.serve(node)
	}
	const request = `^200 node \d: PUT example.com/a%2Fb\?c=d;e "0123456789" from 198.51.100.1`
	for _, front := range s.fronts {
		match(t, ask(front, "PUT", "0123456789", "X-Forwarded-For", "198.51.100.1"), request+`(, 192.0.2.1)?$`)
		match(t, ask(front, "PUT", "0123456789a"), "^413 .*more than 10 bytes")
	}
	if n := s.handled.Load(); n != 3 {
		t.Errorf("the handlers got %d requests, want 3", n)
	}
}

// testWaitsThroughElection: the leader refuses a request, because its program does not serve yet,
// and then stops. The next leader handles the request.
func testWaitsThroughElection(t *testing.T) {
	s := newService(t)
	var refusals atomic.Int32
	s.inject(func(w http.ResponseWriter, r *http.Request) {
		s.fronts[0].ServeHTTP(w, r)
		refusals.Add(1)
	})
	response := make(chan string, 1)
	go func() { response <- ask(s.fronts[1], "POST", "apples") }()
	until(t, "the leader has refused twice", func() bool { return refusals.Load() >= 2 })
	check(s.nodes[0].Close(t.Context()))
	s.serve(1)
	s.serve(2)
	match(t, <-response, `^200 node [12]: POST .* "apples"`)
	match(t, ask(s.fronts[0], "POST", ""), "^503 .*closed")
	if n := s.handled.Load(); n != 1 {
		t.Errorf("the handlers got %d requests, want 1", n)
	}
}

// testAtMostOnce: a reused connection breaks after the leader has read the request. By default,
// net/http would repeat the first two kinds of request.
func testAtMostOnce(t *testing.T) {
	s := newService(t)
	for _, c := range [][]string{{"GET", ""}, {"POST", "", "Idempotency-Key", "1"}, {"POST", "apples"}} {
		var arrivals atomic.Int32
		s.inject(func(_ http.ResponseWriter, r *http.Request) {
			if must(io.ReadAll(r.Body)); arrivals.Add(1) == 2 {
				panic(http.ErrAbortHandler)
			}
		})
		match(t, ask(s.fronts[1], "GET", ""), "^200 $")
		match(t, ask(s.fronts[1], c[0], c[1], c[2:]...), "^502 The request may have been handled: node 0")
		if n := arrivals.Load() - 1; n != 1 {
			t.Errorf("%q has arrived %d times", c, n)
		}
	}
	// A 503 of the leader's handler is no refusal.
	s.inject(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "busy", http.StatusServiceUnavailable) })
	match(t, ask(s.fronts[1], "POST", ""), "^503 busy\n$")
}

// testNoLoop: the leader's URL leads to a follower, which must not forward the request again.
func testNoLoop(t *testing.T) {
	s := newService(t)
	s.serve(0)
	var arrivals atomic.Int32
	s.inject(func(w http.ResponseWriter, r *http.Request) {
		if arrivals.Add(1) == 1 {
			mark := r.Header.Get("Oncelog-Forwarded")
			fmt.Fprint(w, ask(s.fronts[2], "GET", "", "Oncelog-Forwarded", mark))
		}
	})
	match(t, ask(s.fronts[1], "GET", ""), "^200 503 .*node 2 is not the leader")
	match(t, ask(s.fronts[0], "GET", "", "Oncelog-Forwarded", "0123"), "^503 .*another cluster")
}

// testSilentLeader: the wait for a response ends with the timeout, or with the leader's term.
func testSilentLeader(t *testing.T) {
	s := newService(t)
	var arrivals atomic.Int32
	s.inject(func(_ http.ResponseWriter, r *http.Request) {
		arrivals.Add(1)
		<-r.Context().Done()
	})
	response := make(chan string, 1)
	go func() { response <- ask(s.fronts[1], "GET", "") }()
	until(t, "the request has arrived", func() bool { return arrivals.Load() == 1 })
	// The status is 503 if even the handshake takes longer than the timeout.
	match(t, ask(s.forwarder(1, 300*time.Millisecond, s.tls), "GET", ""), "^502 .*no response within|^503 .*within")
	match(t, ask(s.forwarder(1, 300*time.Millisecond, nil), "GET", ""), "^503 .*no leader took it within")
	s.elect(2)
	match(t, <-response, "^502 .*no longer known to be the leader")
}

// testWaitEnds: first there is no leader, and then one that publishes no URL, like release 0.3.0.
func testWaitEnds(t *testing.T) {
	peers, listeners := freeAddresses(2)
	node := open(t, cluster.Options{Node: 1, Peers: peers, Listener: listeners[1], URL: "http://127.0.0.1:1"})
	front := must(cluster.NewForwarder(node, cluster.ForwarderOptions{Timeout: time.Millisecond}))
	match(t, ask(front, "GET", ""), "^503 .*no leader took it within 1ms: node 1 waits for")
	if err := front.Serve(t.Context(), nil); !errors.Is(err, oncelog.ErrNotLeader) {
		t.Errorf("Serve without the leadership returns %v", err)
	}
	silent := open(t, cluster.Options{Peers: peers, Listener: listeners[0]})
	until(t, "the URL is missed", func() bool {
		return silent.Transfer(t.Context(), 0) == nil &&
			strings.Contains(ask(front, "GET", ""), "the leader, node 0, publishes no URL")
	})
	until(t, "the URL is published", func() bool { return silent.Status().Members[1].URL == "http://127.0.0.1:1" })

	for want, c := range map[string]struct {
		node    *cluster.Node
		options cluster.ForwarderOptions
	}{
		"set its Options.URL": {silent, cluster.ForwarderOptions{}},
		"use https":           {node, cluster.ForwarderOptions{TLS: &tls.Config{}}},
		"0 or more":           {node, cluster.ForwarderOptions{BodyBytesMax: -1}},
	} {
		_, err := cluster.NewForwarder(c.node, c.options)
		if !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// testServeEndsRequests: Serve cancels a request, interrupts a write to a client that does not
// read, and returns after the handler.
func testServeEndsRequests(t *testing.T) {
	peers, listeners := freeAddresses(1)
	node := open(t, cluster.Options{Peers: peers, Listener: listeners[0], URL: "http://127.0.0.1:1"})
	front := must(cluster.NewForwarder(node, cluster.ForwarderOptions{Timeout: 2 * time.Minute}))
	server := httptest.NewServer(front)
	defer server.Close()
	var returned atomic.Bool
	endless := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for piece, err := make([]byte, 64<<10), error(nil); err == nil; {
			_, err = w.Write(piece)
		}
		returned.Store(r.Context().Err() != nil)
	})
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- node.Lead(ctx, func(ctx context.Context, _ *oncelog.Store) error { return front.Serve(ctx, endless) })
	}()
	defer must(server.Client().Get(server.URL)).Body.Close()
	if err := front.Serve(ctx, endless); !errors.Is(err, cluster.ErrRefused) {
		t.Errorf("a second Serve returns %v", err)
	}
	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) || !returned.Load() {
		t.Errorf("Serve returns %v; the handler was canceled and has returned: %v", err, returned.Load())
	}
}

// testLeaderWithoutMajority: a leader that may have been replaced handles no request.
func testLeaderWithoutMajority(t *testing.T) {
	s := newService(t)
	s.fronts[0] = s.forwarder(0, 300*time.Millisecond, s.tls)
	s.serve(0)
	until(t, "the leader serves", func() bool { return strings.HasPrefix(ask(s.fronts[0], "GET", ""), "200 ") })
	check(errors.Join(s.nodes[1].Close(t.Context()), s.nodes[2].Close(t.Context())))
	match(t, ask(s.fronts[0], "GET", ""), "^503 ")
}
