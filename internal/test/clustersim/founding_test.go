package clustersim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs"
)

// grow adds nodes whose lists have all nodes. The lists of the earlier nodes stay as they are.
func (w *world) grow(numbers ...int32) {
	for _, number := range numbers {
		w.leader().call(nil, func(n *node.Node) error { return n.Add(ctx, number, addressOf(number)) })
		w.peers[number] = addressOf(number)
		w.boot(w.newMachine(number, addressOf(number)))
		w.awaitSync()
	}
}

// retire removes a node, and returns its machine with an empty disk.
func (w *world) retire(m *machine) *machine {
	m.mayStop = true
	w.machines = slices.DeleteFunc(w.machines, func(other *machine) bool { return other == m })
	through := w.machines[0].process
	if err := through.run(time.Minute, func() error { return through.node.Remove(ctx, m.number) }); err != nil && !errors.Is(err, node.ErrUnknownNode) {
		w.fail("remove node %d: %v", m.number, err)
	}
	m.process.stopsWith(node.ErrRemoved, "no member")
	w.awaitSync()
	m.files, m.events = vfs.NewMem(), nil
	return m
}

func (m *machine) wipe() {
	m.process.kill()
	m.files, m.events = vfs.NewMem(), nil
}

func (w *world) foundsNothing(machines ...*machine) {
	w.sleep(15 * time.Second)
	for _, m := range machines {
		if m.saw(node.EventFounded, "") {
			w.fail("node %d has founded a second cluster", m.number)
		}
	}
}

// All nodes in the list of the wiped ones are empty, and start at the same instant.
func TestFounding_WipedFoundersJoinTheClusterThatGreetsThem(t *testing.T) {
	play(t, func(w *world) {
		w.found(2)
		m := newModel(w)
		m.newProducer("writer").writeSome(3)
		w.grow(3, 4, 5)
		founders := w.machines[:2]
		founders[0].wipe()
		founders[1].wipe()
		w.startAll()
		w.foundsNothing(founders...)
		m.check()
	})
}

// Node 3 has the list of the founding, and the other two nodes in it were removed.
func TestFounding_WipedNodeJoinsAfterItsListWasRemoved(t *testing.T) {
	for name, formerRun := range map[string]bool{"the removed nodes are down": false, "they run on empty disks": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, _ := running3(w)
				w.grow(4, 5)
				former := []*machine{w.retire(w.machines[0]), w.retire(w.machines[0])}
				third := w.machines[0]
				third.wipe()
				w.startAll()
				for _, f := range former {
					if formerRun {
						defer w.boot(f).kill()
					}
				}
				w.foundsNothing(append(former, third)...)
				m.check()
			})
		})
	}
}

// Nodes that were removed are still greeted by those that list them.
func TestFounding_NotWhileAClusterGreetsAListedNode(t *testing.T) {
	play(t, func(w *world) {
		w.found(2)
		w.grow(3, 4, 5)
		former := []*machine{w.retire(w.machines[0]), w.retire(w.machines[0])}
		for _, m := range w.machines { // only node 2 is greeted, and node 1 would be the founder
			w.cut[link{m.address, former[0].address}] = true
		}
		first, second := w.boot(former[0]), w.boot(former[1])
		defer first.kill()
		defer second.kill()
		first.waitsFor("which belongs to a cluster, greets node 2")
		w.foundsNothing(former...)
		for _, p := range w.processes() {
			p.stop()
		}
		w.await(time.Minute, "a founding after the old cluster has stopped", func() bool { return first.saw(node.EventFounded, "") })
	})
}

func TestTrust_EndsWithTheRemoval(t *testing.T) {
	play(t, func(w *world) {
		w.found(3)
		w.grow(4)
		trusts := func(when string, want ...string) {
			for _, p := range w.processes() {
				if !slices.Equal(p.trusted, want) {
					w.fail("%s node %d trusts %v, want %v", when, p.number, p.trusted, want)
				}
			}
		}
		trusts("after an addition", addressOf(1), addressOf(2), addressOf(3), addressOf(4))
		removed := w.retire(w.machines[0]) // it is in every list
		w.sleep(3 * time.Second)
		trusts("after a removal", addressOf(2), addressOf(3), addressOf(4))
		for _, p := range w.processes() {
			p.cutPower()
		}
		w.boot(w.machines[0])
		trusts("after a restart without a leader", addressOf(2), addressOf(3), addressOf(4))
		w.startAll()
		w.awaitSync()
		w.leader().call(nil, func(n *node.Node) error { return n.Add(ctx, 1, removed.address) })
		w.machines = append(w.machines, removed)
		w.startAll()
		w.awaitSync()
		trusts("after it was added again", addressOf(1), addressOf(2), addressOf(3), addressOf(4))
	})
}
