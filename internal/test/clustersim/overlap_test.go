package clustersim

import (
	"path"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// isLogFlush reports whether an operation writes or syncs a file of the Raft log.
func isLogFlush(op faultfs.Op) bool {
	return path.Ext(op.Name) == ".raft" && (op.Kind == faultfs.Write || op.Kind == faultfs.Sync)
}

// slowDownDisks delays each write and sync of the Raft logs at random, so that overlapping flushes end in any
// order. A power loss then keeps any subset of them.
func (w *world) slowDownDisks(limit time.Duration) {
	w.beforeLogFlush = func(*process, faultfs.Op) { w.sleep(w.duration(limit)) }
}

// checkVotesKept fails if a node has reported damage in a Raft log whose files were not changed by a fault.
func (w *world) checkVotesKept() {
	for _, m := range w.machines {
		if !m.tampered && m.saw(node.EventReplicaDropped, "the Raft log is damaged") {
			w.fail("node %d has given up its vote without damage", m.number)
		}
		if !m.tampered && !m.rotten && m.saw(node.EventDamage, "the Raft log is damaged") {
			w.fail("node %d has lost an entry without damage", m.number)
		}
	}
}

// The second of two writes of a follower is durable, and the first one is not. The follower must acknowledge
// neither, and must keep its vote after a power loss.
func TestOverlap_LaterWriteEndsFirst(t *testing.T) {
	play(t, func(w *world) {
		w.overlaps = true
		w.configure = func(o *node.Options) { o.LogFileBytes = 1 << 20 } // no write needs a new file
		m, p := running3(w)
		leader, slow, other := w.leader(), w.followers()[0], w.followers()[1]
		w.sleep(5 * time.Millisecond)
		operations := 0
		w.beforeLogFlush = func(at *process, _ faultfs.Op) {
			if at != slow {
				return
			}
			if operations++; operations == 1 {
				w.wait(func() bool { return slow.dead }, time.Time{})
			}
		}
		p.writeSome(1)
		w.sleep(5 * time.Millisecond)
		w.isolate(other.machine)
		answered, r := false, p.next(events[0], "", 10)
		w.start(nil, func() { _, _ = once(leader, r.send); answered = true }) // deliver checks the outcome
		if w.sleep(20 * time.Millisecond); operations < 3 {
			w.fail("the second write has not overlapped the first")
		}
		if answered {
			w.fail("a write is acknowledged although only the leader has the entry before it")
		}
		slow.cutPower()
		w.boot(slow.machine)
		w.mendLinks()
		w.await(time.Minute, "the write is answered", func() bool { return answered })
		p.deliver(r)
		m.check()
		w.checkVotesKept()
	})
}

// A flush that hangs on another task must block the loop, so that the other nodes elect a leader.
func TestOverlap_HangingFlushEndsTheLead(t *testing.T) {
	play(t, func(w *world) {
		w.overlaps = true
		m, p := running3(w)
		old, hangs := w.leader(), true
		w.beforeLogFlush = func(at *process, _ faultfs.Op) {
			if at == old {
				w.wait(func() bool { return !hangs || old.dead }, time.Time{})
			}
		}
		answered, r := false, p.next(events[0], "", 10)
		w.start(nil, func() { _, _ = once(old, r.send); answered = true }) // deliver checks the outcome
		if w.awaitLeader(5*time.Second, old); answered {
			w.fail("the leader has answered a write that is not in its own log")
		}
		hangs = false
		w.await(time.Minute, "the write is answered", func() bool { return answered })
		p.deliver(r)
		m.check()
	})
}
