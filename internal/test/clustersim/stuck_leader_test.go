package clustersim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

const givesUp = "gives up the lead"

func isLarge(message []byte) bool { return len(message) > 4000 }

func (w *world) isAppend(message []byte) bool {
	_, m, err := protocol.DecodeMessage(message)
	w.must(err)
	return m.GetType().String() == "MsgApp"
}

func (w *world) term() (term int32) {
	for _, p := range w.processes() {
		term = max(term, p.node.Status().Term)
	}
	return term
}

// leaders returns how many terms have had a leader. A split vote uses up a term without one.
func (w *world) leaders() int {
	terms := map[string]bool{}
	for _, line := range w.trace {
		if _, term, found := strings.Cut(line, "is the leader in term "); found {
			terms[term] = true
		}
	}
	return len(terms)
}

// The heartbeats of the leader arrive, and its entries do not. The fault then moves to each new leader.
func TestStuckLeader_IsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int32
		lost  func(w *world, message []byte) bool
	}{
		"large packets":         {3, func(_ *world, message []byte) bool { return isLarge(message) }},
		"large packets of five": {5, func(_ *world, message []byte) bool { return isLarge(message) }},
		"all entries":           {3, (*world).isAppend},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				w.found(c.nodes)
				m := newModel(w)
				p := m.newProducer("writer")
				for range 2 {
					stuck, began := w.leader(), w.now
					w.drops = func(from *process, to string, message []byte) bool {
						return (from == stuck || to == stuck.address) && c.lost(w, message)
					}
					p.write(events[0], "", 20_000)
					if took := w.now.Sub(began); took > 15*time.Second || !stuck.saw(node.EventWaiting, givesUp) {
						w.fail("the write has taken %v, or the leader has not said why", took)
					}
					term := w.term()
					w.sleep(90 * time.Second)
					p.write(events[0], "", 20_000)
					if w.term() != term {
						w.fail("the node with the fault has disturbed its successor")
					}
					w.drops = nil
					w.awaitSync()
				}
				m.check()
			})
		})
	}
}

// A new leader has no store that leads before its first entry is committed.
func TestStuckLeader_FromItsElection(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		stuck := w.followers()[0]
		w.drops = func(from *process, _ string, message []byte) bool { return from == stuck && w.isAppend(message) }
		leader := w.leader()
		_ = leader.run(5*time.Second, func() error { return leader.node.Transfer(ctx, stuck.number) }) // It may wait for that store.
		w.await(15*time.Second, "the new leader gives up", func() bool { return stuck.saw(node.EventWaiting, givesUp) })
		p.writeSome(2)
		w.drops = nil
		m.check()
	})
}

// No other node could commit either, so an election would only add to the outage.
func TestStuckLeader_StaysWithoutAnotherMajority(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		w.followers()[0].stop()
		term := w.term()
		w.drops = func(_ *process, _ string, message []byte) bool { return isLarge(message) }
		w.after(time.Minute, func() { w.drops = nil })
		p.write(events[0], "", 20_000)
		if w.term() != term {
			w.fail("the term has changed from %d to %d", term, w.term())
		}
		w.startAll()
		m.check()
	})
}

// Every node needs the same long time to pass a large entry on.
func TestSlowCluster_KeepsItsLeader(t *testing.T) {
	for delay, changesMax := range map[time.Duration]int{8 * time.Second: 0, 15 * time.Second: 1, 35 * time.Second: 2} {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				first := w.leaders()
				type attempt struct {
					term  int32
					write int
				}
				began, now := map[attempt]time.Time{}, attempt{}
				w.drops = func(from *process, _ string, message []byte) bool {
					if !isLarge(message) {
						return false
					}
					now.term = from.node.Status().Term
					if began[now].IsZero() {
						began[now] = w.now
					}
					return w.now.Sub(began[now]) < delay
				}
				for now.write = range 4 {
					p.write(events[0], "", 20_000)
					w.sleep(time.Duration(now.write) * time.Minute)
				}
				if changes := w.leaders() - first; changes > changesMax {
					w.fail("the leader has changed %d times, want at most %d", changes, changesMax)
				}
				w.drops = nil
				m.check()
			})
		})
	}
}

// Syncs that are slow, but leave enough time for an election, neither end a term nor delay a failover.
func TestSlowDisks_KeepTheUsualTimeoutWhileItIsEnough(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for _, node := range w.processes() {
			node.syncTime = 390 * time.Millisecond
		}
		term := w.term()
		for range 4 {
			p.write(events[0], "", 100)
			w.sleep(15 * time.Second)
		}
		if w.term() != term {
			w.fail("the term has changed from %d to %d", term, w.term())
		}
		old := w.leader()
		old.paused = true
		w.await(4*time.Second, "an election", func() bool { return w.term() > term })
		w.awaitLeader(time.Minute, old)
		old.resume()
		for _, node := range w.processes() {
			node.syncTime = 0
		}
		m.check()
	})
}

// Each sync takes longer than the election timeout of a fast disk.
func TestSlowDisks_ReplaceTheLeaderOnlyIfAnotherIsFaster(t *testing.T) {
	for _, syncTime := range []time.Duration{time.Second, 3 * time.Second} {
		t.Run(fmt.Sprint(syncTime), func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				for _, node := range w.processes() {
					node.syncTime = syncTime
				}
				w.sleep(2 * time.Minute) // The first slow sync looks like a disk that hangs.
				term := w.term()
				for range 4 {
					p.write(events[0], "", 100)
					w.sleep(time.Minute)
				}
				if w.term() != term {
					w.fail("the term has changed from %d to %d", term, w.term())
				}
				slow := w.leader()
				for _, node := range w.followers() {
					node.syncTime = 0
				}
				w.awaitLeader(time.Minute, slow)
				slow.syncTime = 0
				m.check()
			})
		})
	}
}

// A sync of 0.3 s causes no election, so the leader must say that it holds up the writes.
func TestSlowDisk_ShowsAndOnlyTheLeaderWarns(t *testing.T) {
	const slow = 300 * time.Millisecond
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { // A change of the log's file takes several syncs in a row.
			putOffErasure(o)
			o.LogFileBytes = 1 << 20
		}
		m, p := running3(w)
		leader, follower, term := w.leader(), w.followers()[0], w.term()
		write := func(n int) {
			for range n {
				p.write(events[0], "", 100)
				w.sleep(slow)
			}
		}
		follower.syncTime = slow
		write(30)
		ofLeader, ofFollower := leader.node.Role().Store.Metrics().SyncTime, follower.node.Role().Store.Metrics().SyncTime
		if ofLeader > slow/10 || ofFollower < slow/2 {
			w.fail("a sync takes %v on the fast leader, and %v on the slow follower", ofLeader, ofFollower)
		}
		follower.syncTime = 0
		leader.syncTime = slow
		write(2)
		if leader.saw(node.EventDiskSlow, "") || follower.saw(node.EventDiskSlow, "") {
			w.fail("a node warns of a follower's disk, or of a few slow syncs")
		}
		write(20)
		if !leader.saw(node.EventDiskSlow, "300ms") || w.term() != term {
			w.fail("the leader has not warned, or the term has changed from %d to %d", term, w.term())
		}
		leader.syncTime = 0
		m.check()
	})
}
