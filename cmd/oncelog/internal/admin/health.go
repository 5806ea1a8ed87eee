package admin

import (
	"fmt"
	"net/http"
	"time"

	"github.com/oncelog/oncelog/cluster"
)

// checkMax is how long /health waits for the counters. Reading them takes locks that an append holds
// while it writes, so they never arrive if the disk hangs.
const checkMax = 3 * time.Second

// check is one reading of the counters, which concurrent requests share.
type check struct {
	began time.Time
	done  chan struct{}
	found findingList // set before done is closed
}

// health needs only the counters, so that it stays cheap and waits for no group.
func (a *Admin) health(w http.ResponseWriter, r *http.Request) {
	s := a.serving.Load()
	if s == nil {
		a.live(w, r)
		return
	}
	found := s.healthFindings()
	if len(found) > 0 && found[0].Level == levelDown {
		http.Error(w, found[0].What, http.StatusServiceUnavailable)
	} else {
		fmt.Fprintln(w, "ok")
	}
	for _, f := range found {
		fmt.Fprintf(w, "%s. %s\n", f.What, f.Advice)
	}
}

// healthFindings returns what is wrong, within checkMax.
func (s *serving) healthFindings() (l findingList) {
	if err := s.broker.Health(); err != nil {
		l.add(true, unfit(err))
		l.addCluster(new(s.broker.Node().Status()))
		return l
	}
	c := s.runningCheck()
	timer := time.NewTimer(time.Until(c.began.Add(checkMax)))
	defer timer.Stop()
	select {
	case <-c.done:
		return c.found
	case <-timer.C:
		return findingList{{levelDown, fmt.Sprintf("The store has not responded for %v", time.Since(c.began).Round(time.Second)),
			"Its disk hangs, or is overloaded.", ""}}
	}
}

// runningCheck returns the check that is running, or starts one.
func (s *serving) runningCheck() *check {
	s.checkMu.Lock()
	defer s.checkMu.Unlock()
	if s.check != nil {
		select {
		case <-s.check.done:
		default:
			return s.check
		}
	}
	c := &check{began: time.Now(), done: make(chan struct{})}
	s.check = c
	go func() { // ends when the store responds
		defer close(c.done)
		counted := countersOf(s.broker)
		c.found = counted.findings()
	}()
	return c
}

// ready answers a readiness probe. Unlike health, it succeeds while records are refused for lack of space,
// because clients must still be able to connect, read and delete.
func (a *Admin) ready(w http.ResponseWriter, r *http.Request) {
	s := a.serving.Load()
	if s == nil {
		a.live(w, r)
		return
	}
	if err := s.broker.Health(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	} else if node := s.broker.Node(); node != nil && !node.Status().InSync() {
		http.Error(w, "this node is not in sync", http.StatusServiceUnavailable)
	} else {
		fmt.Fprintln(w, "ok")
	}
}

// stopCheckInterval is how often okToStop reads the status of the cluster.
const stopCheckInterval = 100 * time.Millisecond

// okToStop responds when the majority does not depend on this node, or when the broker stops. The client
// limits the wait, as Kubernetes does for a preStop hook.
func (a *Admin) okToStop(w http.ResponseWriter, r *http.Request) {
	if err := http.NewResponseController(w).SetWriteDeadline(time.Time{}); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	tick := time.NewTicker(stopCheckInterval)
	defer tick.Stop()
	for {
		if s := a.serving.Load(); s == nil || s.broker.Node() == nil || !holdsMajority(s.broker.Node().Status()) {
			fmt.Fprintln(w, "ok")
			return
		}
		select {
		case <-tick.C:
		case <-r.Context().Done():
			http.Error(w, "the majority depends on this node", http.StatusServiceUnavailable)
			return
		}
	}
}

// holdsMajority reports whether a majority runs, and the other nodes that are in sync do not form one.
// It reports false for a cluster of fewer than three nodes, which can never spare a node.
func holdsMajority(s cluster.Status) bool {
	var voters, running, othersInSync int
	for _, m := range s.Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.Alive {
			running++
		}
		if m.Alive && m.InSync && m.Node != s.Node {
			othersInSync++
		}
	}
	majority := voters/2 + 1
	return len(s.Members) >= 3 && running >= majority && othersInSync < majority
}
