package admin

import (
	"net/http"
	"net/http/pprof"
	"net/netip"
	"runtime"
	"sync"
	"time"
)

// profileRoutes adds the routes of net/http/pprof. If local is set, they serve only this machine.
func profileRoutes(mux *http.ServeMux, local bool) {
	for path, serve := range map[string]http.HandlerFunc{
		"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		"mutex": mutexWaits.serve, "block": blockWaits.serve,
	} {
		mux.Handle("/debug/pprof/"+path, onlyLocal(local, serve))
	}
}

// onlyLocal returns a handler that refuses clients on other machines if local is set.
func onlyLocal(local bool, serve http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, err := netip.ParseAddrPort(r.RemoteAddr); local && (err != nil || !from.Addr().IsLoopback()) {
			http.Error(w, "/debug/ is served on this machine only; oncelog.admin.profiles=true serves it to the network",
				http.StatusForbidden)
			return
		}
		serve.ServeHTTP(w, r)
	})
}

// waitProfile is a profile that costs time while the runtime records it. So it is recorded only
// during requests with the parameter seconds.
type waitProfile struct {
	rate    int
	setRate func(int)

	mu       sync.Mutex // leaf
	requests int
}

// The rates belong to the process, and are those of oncelog bench --profile.
var (
	mutexWaits = &waitProfile{rate: 100, setRate: func(rate int) { runtime.SetMutexProfileFraction(rate) }}
	blockWaits = &waitProfile{rate: int(10 * time.Microsecond), setRate: runtime.SetBlockProfileRate}
)

func (p *waitProfile) serve(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("seconds") != "" {
		p.add(1)
		defer p.add(-1)
	}
	pprof.Index(w, r)
}

func (p *waitProfile) add(requests int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests += requests
	p.setRate(min(p.requests, 1) * p.rate)
}
