package clustersim

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// hang says which operations of a process wait for its disk.
type hang uint8

const (
	hangsNot   hang = iota
	hangsStore      // those of the store. They wait before they enter it, because they hold locks inside
	hangsAll        // also those on the Raft log and the node file
)

// awaitDisk suspends the calling task while the disk hangs at least as badly.
func (p *process) awaitDisk(h hang) {
	if p.hangs >= h && !p.dead {
		p.w.wait(func() bool { return p.hangs < h || p.dead }, time.Time{})
	}
}

// isOfNode reports whether a file is part of the Raft log, or is the node file.
func isOfNode(name string) bool {
	return strings.Contains(name, replica.LogDir) || strings.Contains(name, replica.NodeFile)
}

// beforeOperation is called before each operation on the disk.
func (p *process) beforeOperation(op faultfs.Op) error {
	p.checkNotOnLoop(op)
	p.countToSurvival()
	in := stepsAt(op)
	p.w.counts.countStep(op, in)
	p.checkTrap(in)
	if in&linking != 0 && op.Kind == faultfs.Link {
		return p.linkRefusal
	}
	if isOfNode(op.Name) && in&(filling|linking) == 0 { // These hold locks of the store, so their task cannot be suspended.
		if before := p.w.beforeLogFlush; before != nil && p.node != nil && isLogFlush(op) {
			before(p, op)
		}
		if p.node != nil && p.syncTime > 0 && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) {
			p.w.sleep(p.syncTime)
		}
		if p.awaitDisk(hangsAll); p.dead {
			return rig.ErrCrashed
		}
	}
	return nil
}

// hangDisk is the fault of a history.
func (h *history) hangDisk(p *process) {
	h.counts.HangingDisks++
	p.hangs = pick(h.world, []hang{hangsStore, hangsAll})
	h.note("the disk of node %d hangs (%d)", p.number, p.hangs)
	h.sleep(h.duration(15 * time.Second))
	h.note("the disk of node %d responds", p.number)
	p.hangs = hangsNot
}

func TestHang_NodeStopsConfirmingAndTheOthersGoOn(t *testing.T) {
	for name, c := range map[string]struct {
		leader bool
		hang   hang
	}{"leader": {true, hangsAll}, "follower": {false, hangsAll}, "store of a follower": {false, hangsStore}} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				victim := w.followers()[0]
				if c.leader {
					victim = w.leader()
				}
				attached := m.attach(victim)
				w.sleep(time.Second)
				victim.hangs = c.hang
				began := w.now
				if p.writeSome(2); w.now.Sub(began) > 15*time.Second {
					w.fail("writes have taken %v", w.now.Sub(began))
				}
				w.await(10*time.Second, "the consumer reads on at another node", attached.isAtEnd)
				if m.readAt(victim) {
					w.fail("the node with the hanging disk confirms reads")
				}
				w.await(10*time.Second, "the leader shows the node as out of sync", func() bool {
					leader := w.leader()
					return leader != nil && leader != victim && leader.node.Status().Tolerates == 0
				})
				victim.hangs = hangsNot
				attached.stop()
				m.check()
			})
		})
	}
}
