package clustersim

import (
	"testing"
	"time"
)

// When a majority is lost, the status must show which of the rest to detach.
func TestStatus_LagWithoutLeader(t *testing.T) {
	play(t, func(w *world) {
		w.found(5)
		m := newModel(w)
		p := m.newProducer("producer")
		leader, followers := w.leader(), w.followers()
		behind, current := followers[0], followers[1]
		p.writeSome(1)
		w.isolate(behind.machine)
		p.writeSome(3)
		w.sleep(time.Second)
		for _, lost := range []*process{leader, followers[2], followers[3]} {
			lost.kill()
		}
		w.sleep(5 * time.Second)
		w.mendLinks()
		w.sleep(5 * time.Second)
		for _, s := range behind.node.Status().Members {
			if s.Node == behind.number && s.Lag < 3 || s.Node == current.number && s.Lag != 0 {
				w.fail("node %d has the lag %d, and node %d lacks 3 records", s.Node, s.Lag, behind.number)
			}
		}
	})
}
