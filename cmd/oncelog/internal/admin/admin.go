package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/broker"
)

// Options configures the admin address.
type Options struct {
	Address       string // "": there is none
	Logger        *slog.Logger
	LocalProfiles bool // only clients on this machine get the routes below /debug/
	// Configuration has the properties of the broker as text, without secrets.
	Configuration string
	// Certificates returns the certificates that are in use now; nil: there are none.
	Certificates func() []Certificate
}

// Admin serves what operators need, on an address of its own:
//
//	/              the status page
//	/topics/NAME   the page of a topic
//	/groups/NAME   the page of a group
//	/search        finds topics and groups by a part of their name
//	/metrics       for Prometheus
//	/health        200 while records are taken, and in a cluster while the node serves and is in sync; else 503 with the reason
//	/live          200 while the broker runs, also if its node waits for others; 503 before (recovery) and after
//	/ready         200 while clients are served, and in a cluster while the node is in sync
//	/ok-to-stop    200 as soon as the node can stop without taking the majority away
//	/debug/pprof/  profiles of the process
//	/debug/        version, configuration, topics and cluster, for 'oncelog debug bundle'
type Admin struct {
	server       *http.Server
	certificates func() []Certificate
	serving      atomic.Pointer[serving] // nil: not ready, or it stops
	stop         context.CancelFunc
	work         sync.WaitGroup
}

// serving is a broker with what was seen of it.
type serving struct {
	broker  *broker.Broker
	address string // for the clients in commands
	guarded bool   // they need --client-config
	history history
	trends  trends

	certificates func() []Certificate // nil: none

	checkMu sync.Mutex // leaf
	check   *check     // guarded by checkMu; the latest one

	surveyMu sync.Mutex // held during a survey, so that there is one at a time however many ask
	last     *survey
	followed followed
}

// Start listens on the address; without one it does nothing.
func Start(o Options) (*Admin, error) {
	a := &Admin{certificates: o.Certificates}
	if o.Address == "" {
		return a, nil
	}
	listener, err := net.Listen("tcp", o.Address)
	if err != nil {
		return nil, fmt.Errorf("admin address: %w", err)
	}
	a.server = standardLimits.server(a.routes(o))
	a.work.Go(func() { // ends with the server
		if err := a.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			o.Logger.Error("the admin server has stopped", "error", err)
		}
	})
	var ctx context.Context
	ctx, a.stop = context.WithCancel(context.Background())
	a.work.Go(func() { a.record(ctx) })
	go a.recordTrends(ctx) // Close does not wait for it, because a survey blocks while the disk hangs
	return a, nil
}

func (a *Admin) routes(o Options) http.Handler {
	mux, surveying := http.NewServeMux(), standardLimits.surveying()
	mux.Handle("GET /{$}", surveying(a.page((*serving).frontPage)))
	mux.Handle("GET /topics/{name...}", surveying(a.page((*serving).topicPage)))
	mux.Handle("GET /groups/{name...}", surveying(a.page((*serving).groupPage)))
	mux.Handle("GET /search", surveying(a.page((*serving).searchPage)))
	mux.Handle("GET /metrics", surveying(a.metrics(o.Logger)))
	mux.HandleFunc("GET /health", a.health)
	mux.HandleFunc("GET /live", a.live)
	mux.HandleFunc("GET /ready", a.ready)
	mux.HandleFunc("GET /ok-to-stop", a.okToStop)
	profileRoutes(mux, o.LocalProfiles)
	a.debugRoutes(mux, o)
	return mux
}

// Serves says which broker serves clients, at which address, and whether they need a password or TLS there.
func (a *Admin) Serves(b *broker.Broker, address string, guarded bool) {
	s := &serving{broker: b, address: address, guarded: guarded, certificates: a.certificates}
	if a.server != nil {
		s.history.add(b, time.Now())
	}
	a.serving.Store(s)
}

// Stops says that clients are not served any more.
func (a *Admin) Stops() { a.serving.Store(nil) }

// Close stops listening.
func (a *Admin) Close() {
	if a.server == nil {
		return
	}
	a.stop()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if a.server.Shutdown(ctx) != nil { // a profile takes longer
		_ = a.server.Close()
	}
	a.work.Wait()
}

// record adds to the history until ctx ends.
func (a *Admin) record(ctx context.Context) {
	tick := time.NewTicker(historyStep)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			if s := a.serving.Load(); s != nil {
				s.history.add(s.broker, now)
			}
		}
	}
}

// survey returns a survey that began after the call.
func (s *serving) survey() *survey {
	asked := time.Now()
	s.surveyMu.Lock()
	defer s.surveyMu.Unlock()
	if s.last == nil || s.last.At.Before(asked) {
		s.last = surveyOf(s.broker, &s.followed)
		if s.certificates != nil {
			s.last.Certificates = byExpiry(s.certificates())
		}
	}
	return s.last
}

func (a *Admin) live(w http.ResponseWriter, _ *http.Request) {
	if a.serving.Load() == nil {
		http.Error(w, "not ready", http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}
