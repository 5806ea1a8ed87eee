package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/broker"
)

// admin serves what operators need, on an address of its own:
//
//	/metrics       for Prometheus
//	/health        200 while clients are served, 503 before (recovery) and after; in a cluster 200 while in sync
//	/debug/pprof/  profiles of the process
type admin struct {
	server *http.Server
	broker atomic.Pointer[broker.Broker] // nil: not ready, or it stops
}

// Start listens on an address; without one it does nothing.
func Start(address string, logger *slog.Logger) (*admin, error) {
	a := &admin{}
	if address == "" {
		return a, nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("admin address: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", a.metrics)
	mux.HandleFunc("GET /health", a.health)
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	a.server = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go func() { // ends with the server
		if err := a.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("the admin address does not answer any more", "error", err)
		}
	}()
	return a, nil
}

// Serves says which broker serves clients; nil: none.
func (a *admin) Serves(b *broker.Broker) { a.broker.Store(b) }

func (a *admin) Close() {
	if a.server == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if a.server.Shutdown(ctx) != nil { // a profile takes longer
		_ = a.server.Close()
	}
}

func (a *admin) metrics(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	_, _ = w.Write(metricsOf(a.broker.Load())) // it fails if the client has gone
}

func (a *admin) health(w http.ResponseWriter, _ *http.Request) {
	b := a.broker.Load()
	if b == nil {
		http.Error(w, "not ready", http.StatusServiceUnavailable)
		return
	}
	if node := b.Node(); node != nil {
		clusterHealth(w, node.Status())
		return
	}
	fmt.Fprintln(w, "ok")
	if m := b.Store().Metrics(); m.Refused > 0 || m.Latched > 0 {
		fmt.Fprintf(w, "%d partitions cannot be opened, and %d take no records after an error; the log of the broker has the reasons\n", m.Refused, m.Latched)
	}
}
