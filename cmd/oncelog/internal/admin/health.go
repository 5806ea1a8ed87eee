package admin

import (
	"fmt"
	"net/http"
	"time"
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
