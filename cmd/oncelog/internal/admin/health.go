package admin

import (
	"errors"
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
		fmt.Fprintln(w, found[0].Advice)
		found = found[1:]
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
		status := s.broker.Node().Status()
		l.add(!status.IsStandby(), unfit(err))
		l.addCluster(&status)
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
	} else if node := s.broker.Node(); node != nil && !node.Status().InSync() && !node.Status().IsStandby() {
		http.Error(w, "this node is not in sync", http.StatusServiceUnavailable)
	} else {
		fmt.Fprintln(w, "ok")
	}
}

const (
	stopCheckInterval = 100 * time.Millisecond
	// lostChecksMax is how many consecutive checks must find no majority before it counts as lost. A short
	// interruption must not permit a stop.
	lostChecksMax = 100
)

// okToStop responds when the majority does not depend on this node, when it is lost anyway, or when the
// broker stops. The client limits the wait, as Kubernetes does for a preStop hook.
func (a *Admin) okToStop(w http.ResponseWriter, r *http.Request) {
	err := http.NewResponseController(w).SetWriteDeadline(time.Time{})
	if err != nil && !errors.Is(err, http.ErrNotSupported) { // a writer without deadlines has none to clear
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	tick := time.NewTicker(stopCheckInterval)
	defer tick.Stop()
	for lostChecks := 0; lostChecks < lostChecksMax; {
		s := a.serving.Load()
		if s == nil || s.broker.Node() == nil {
			break
		}
		state := judgeMajority(s.broker.Node().Status())
		if state == majorityIndependent {
			break
		}
		if lostChecks++; state != majorityLost {
			lostChecks = 0
		}
		select {
		case <-tick.C:
		case <-r.Context().Done():
			http.Error(w, "the majority depends on this node", http.StatusServiceUnavailable)
			return
		}
	}
	fmt.Fprintln(w, "ok")
}

// majorityState is the relation between a node and the majority of its cluster.
type majorityState int

const (
	majorityIndependent majorityState = iota // the other nodes that are in sync form a majority
	majorityDependent                        // a majority runs, but not without this node
	majorityLost                             // no majority runs
)

// judgeMajority returns the state for the node that reports a status. A cluster of fewer than three nodes
// counts as independent, because no wait would enable it to spare a node.
func judgeMajority(s cluster.Status) majorityState {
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
	switch majority := voters/2 + 1; {
	case len(s.Members) < 3 || s.IsStandby() || othersInSync >= majority:
		return majorityIndependent
	case running >= majority:
		return majorityDependent
	}
	return majorityLost
}
