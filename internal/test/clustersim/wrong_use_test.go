package clustersim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestWrongUse_ListsDiffer(t *testing.T) {
	play(t, func(w *world) {
		w.build(3)
		first, third := w.boot(w.machines[0]), w.machines[2]
		w.boot(w.machines[1])
		w.sleep(time.Second)
		third.peers[4] = addressOf(4)
		w.boot(third).stopsWith(node.ErrMisconfigured, "start all nodes with the same list")
		if !first.saw(node.EventStranger, "the same list") || len(contents(w, third.files, dir)) > 0 {
			w.fail("the refusal was not logged, or has left files")
		}
		delete(third.peers, 4)
		w.startAll()
		w.awaitSync()
	})
}

func TestWrongUse_TwoFoundersWithData(t *testing.T) {
	play(t, func(w *world) {
		w.build(3)
		m, second := fill(w, w.machines[0]), w.machines[2]
		fill(w, second)
		before := contents(w, second.files, dir)
		w.boot(w.machines[0])
		w.boot(w.machines[1])
		w.sleep(time.Second)
		w.boot(second).stopsWith(node.ErrMisconfigured, "both have topics")
		data := second.files
		second.files = vfs.NewMem()
		w.startAll()
		m.check()
		second.process.kill()
		second.files = data
		w.boot(second).stopsWith(node.ErrMisconfigured, "already belongs to a cluster")
		if !maps.Equal(before, contents(w, second.files, dir)) {
			w.fail("the refused directory has changed")
		}
	})
}

func TestWrongUse_TwoNodesWithOneNumber(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		members := w.leader().node.Status().Members
		original := w.followers()[0]
		for _, files := range []*vfs.Mem{vfs.NewMem(), original.files.KillClone()} {
			twin := w.newMachine(original.number, "elsewhere:9191")
			twin.files, w.machines = files, w.machines[:3]
			w.boot(twin).stopsWith(node.ErrMisconfigured, fmt.Sprintf("the number %d belongs to the node at %s", original.number, original.address))
		}
		p.writeSome(2)
		m.check()
		if now := w.leader().node.Status().Members; !slices.EqualFunc(now, members, func(a, b node.MemberStatus) bool { return a.Replica == b.Replica }) {
			w.fail("the members have changed")
		}
	})
}

func TestWrongUse_DirectoryOfAnotherNode(t *testing.T) {
	play(t, func(w *world) {
		running3(w)
		a, b := w.followers()[0], w.followers()[1]
		a.stop()
		b.stop()
		b.files = a.files
		before := contents(w, b.files, dir)
		if _, err := w.tryBoot(b.machine); !errors.Is(err, node.ErrMisconfigured) {
			w.fail("Open returns %v, want ErrMisconfigured", err)
		}
		if _, err := oncelog.Open(dir, w.storeOptions(b.files)); !errors.Is(err, oncelog.ErrMember) {
			w.fail("a plain Open returns %v, want ErrMember", err)
		}
		if !maps.Equal(before, contents(w, b.files, dir)) {
			w.fail("the refused directory has changed")
		}
	})
}

func TestWrongUse_NodeOfAnotherCluster(t *testing.T) {
	play(t, func(w *world) {
		w.found(3)
		w.machines[2].process.stop()
		foreign := w.machines[2].files
		for _, p := range w.processes() {
			p.kill()
		}
		w.sleep(time.Second) // their last greetings would invite the new nodes
		w.machines, w.ledger = nil, newLedger()
		m, p := running3(w)
		third := w.machines[2]
		third.process.stop()
		own := third.files
		third.files = foreign
		w.boot(third).waitsFor("it belongs to another cluster")
		leader := w.awaitLeader(time.Second)
		term := leader.node.Role().Term
		w.sleep(3 * time.Second)
		if p.writeSome(2); !leader.saw(node.EventStranger, "another cluster") || !leader.leads() || leader.node.Role().Term != term {
			w.fail("the stranger was not logged, or has disturbed the leader")
		}
		third.process.kill()
		third.files = own
		w.startAll()
		m.check()
	})
}
