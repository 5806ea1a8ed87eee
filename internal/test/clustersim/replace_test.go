package clustersim

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
)

// A node loses its state, and is replaced. The next leader has last heard the old replica at that address, because its
// greeting still waits for an answer. It must not take that for a second loss: the node would give up a sound Raft log,
// and could not be detached with whole transactions until it has copied the store again.
func TestReplace_NewLeaderHasOnlyHeardTheOldReplica(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		w.awaitSync()
		first, next, replaced := w.leader(), w.followers()[0], w.followers()[1].machine
		old, _ := first.node.Status().Member(replaced.number)

		lastHeard := w.now
		unanswered := link{next.address, replaced.address}
		w.cut[unanswered] = true
		replaced.process.losesPower = true
		replaced.wipe()
		w.boot(replaced)
		w.sleep(300 * time.Millisecond) // A greeting is lost, and the next one follows its timeout.
		delete(w.cut, unanswered)

		var admitted node.MemberStatus
		w.await(time.Minute, "the new replica votes", func() bool {
			admitted, _ = next.node.Status().Member(replaced.number)
			return admitted.Voter && admitted.Replica != old.Replica
		})
		first.call(nil, func(n *node.Node) error { return n.Transfer(ctx, next.number) })
		w.awaitLeader(time.Minute, first)
		if took := w.now.Sub(lastHeard); took > 1700*time.Millisecond {
			w.fail("the lead has moved after %v, when the answer of the old replica hardly counts any more", took)
		}

		p.writeSome(5)
		w.sleep(5 * time.Second)
		if now, _ := next.node.Status().Member(replaced.number); now.Replica != admitted.Replica {
			w.fail("node %d was replaced again, although it has lost nothing", replaced.number)
		}
		m.check()
	})
}
