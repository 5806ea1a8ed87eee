package admin

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// limits bound what clients of the admin address can make the process hold.
type limits struct {
	connections int
	surveys     int // requests for the page or the metrics in progress
	// transfer is the time for reading a request, and for writing its response. net/http/pprof adds the
	// duration of a profile to it.
	transfer time.Duration
}

var standardLimits = limits{connections: 128, surveys: 32, transfer: 30 * time.Second}

// requestBytesMax limits the header and the body of a request. Only a look-up of symbols has a body.
const requestBytesMax = 256 << 10

// server returns a server with these limits.
func (l limits) server(routes http.Handler) *http.Server {
	open := &connections{most: l.connections, states: map[net.Conn]connectionState{}}
	return &http.Server{Handler: http.MaxBytesHandler(routes, requestBytesMax), MaxHeaderBytes: requestBytesMax, ConnState: open.change,
		ReadHeaderTimeout: l.transfer / 3, ReadTimeout: l.transfer, WriteTimeout: l.transfer, IdleTimeout: 5 * time.Minute}
}

// surveying returns a wrapper for the handlers that need a survey. While a disk hangs, such a request can
// outlast its connection, so these requests have a limit of their own.
func (l limits) surveying() func(http.Handler) http.Handler {
	running := make(chan struct{}, l.surveys)
	return func(serve http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case running <- struct{}{}:
				defer func() { <-running }()
				serve.ServeHTTP(w, r)
			default:
				http.Error(w, "too many requests for the page or the metrics are in progress; see /health", http.StatusServiceUnavailable)
			}
		})
	}
}

// connections limits the open connections. A new connection displaces an old one, so that clients that
// hold connections cannot keep a health probe out.
type connections struct {
	most int

	mu     sync.Mutex // leaf
	states map[net.Conn]connectionState
}

type connectionState struct {
	active bool // a request is in progress
	since  time.Time
}

// before reports whether s is displaced before other: idle connections first, and then the oldest.
func (s connectionState) before(other connectionState) bool {
	if s.active != other.active {
		return other.active
	}
	return s.since.Before(other.since)
}

// change records the state of a connection, and closes another one if there are too many.
func (c *connections) change(conn net.Conn, state http.ConnState) {
	if displaced := c.record(conn, state); displaced != nil {
		_ = displaced.Close() // the client may have closed it
	}
}

func (c *connections) record(conn net.Conn, state http.ConnState) (displaced net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.states[conn]; state == http.StateClosed || !known && state != http.StateNew {
		delete(c.states, conn)
		return nil
	}
	if state == http.StateNew && len(c.states) >= c.most {
		for other, s := range c.states {
			if displaced == nil || s.before(c.states[displaced]) {
				displaced = other
			}
		}
		delete(c.states, displaced)
	}
	c.states[conn] = connectionState{state == http.StateActive, time.Now()}
	return displaced
}
