package replica

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// fillDisk fails some of the operations on the goal and the rollback point, after a number of them. Each can need
// space on a disk that copies on write. isMet reports whether one has failed.
func (n *node) fillDisk(after, count int) (isMet func() bool) {
	seen := 0
	n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if !strings.Contains(op.Name, datadir.ReplacedDir) {
			return nil
		}
		switch op.Kind {
		case faultfs.Write, faultfs.Sync, faultfs.Allocate, faultfs.Remove, faultfs.Rename, faultfs.Mkdir, faultfs.SyncDir:
			seen++
			if seen > after && seen <= after+count {
				return syscall.ENOSPC
			}
		}
		return nil
	}})
	return func() bool { return seen > after }
}

// restart opens the node again after a kill, with space on its disk.
func (n *node) restart() *node {
	n.use(n.mem.KillClone())
	return n.open()
}

// wantWholeOrTorn detaches what a kill would leave of a node. It fails unless that has the ends of one of some
// states, or says that it is torn.
func (n *node) wantWholeOrTorn(when string, states ...map[string]string) {
	left := &node{cluster: n.cluster, options: n.options}
	left.use(n.mem.KillClone())
	if torn := left.detachAlone(); len(torn) > 0 {
		return
	}
	got := withoutStarts(left.plainState())
	var differences []string
	for _, whole := range states {
		diff := difference(got, withoutStarts(whole))
		if diff == "" {
			return
		}
		differences = append(differences, diff)
	}
	want(false, "%s: the store is of no instant, and the detach does not say so: %q", when, differences)
}

// spreadNodes leaves three nodes at three instants. The second one is stopped at the earliest, and the third one has
// missed only the last step of the leader. It returns the files of the stopped node, and the states from old to new.
func (c *cluster) spreadNodes(last func(*shop)) (files *vfs.Mem, states []map[string]string) {
	h := c.openShop()
	stopped, lagging := c.nodes[1].catchUp(), c.nodes[2]
	before := state(stopped.store())
	stopped.stop()
	h.changeEverything()
	lagged := state(lagging.catchUp().store())
	last(h)
	return stopped.mem, []map[string]string{before, lagged, state(h.store)}
}

// The disk is full for a while when a copy from the leader begins. The leader is lost during that copy. The node is
// restarted, and tries to copy from a follower that lags.
func TestSurvivor_FullDiskWhenCopyBegins(t *testing.T) {
	sample.Slow(t)
	run(t, 3, func(c *cluster) {
		files, states := c.spreadNodes(func(h *shop) { h.sell(2) })
		leader, n, lagging := c.nodes[0], c.nodes[1], c.nodes[2]
		for _, count := range []int{1, 2, 3, 5} {
			for op := 0; ; op++ {
				when := fmt.Sprintf("%d failures after %d operations", count, op)
				n.use(files.KillClone())
				isMet := n.open().fillDisk(op, count)
				n.copyUntil(leader, 7)
				if !isMet() {
					want(op > 10, "a copy begins with only %d operations", op)
					break
				}
				n.faults.SetPlan(faultfs.Plan{})
				if n.Err() == nil {
					must(n.Checkpoint(ctx))
				}
				n.wantWholeOrTorn(when, states...)
				if err := n.restart().copyFrom(lagging); err != nil {
					wantError(err, ErrBehind)
				}
				n.wantWholeOrTorn(when+", and a second copy", states...)
				check(n.copyFrom(leader))
				wantEqual(n.store(), leader.store())
			}
		}
	})
}

// A repair finds no space for its goal. The next one replaces the partition from a node that lags.
func TestSurvivor_FullDiskDuringRepair(t *testing.T) {
	run(t, 3, func(c *cluster) {
		h := c.openShop()
		n, lagging := c.nodes[1].catchUp().reopen(), c.nodes[2]
		before := state(n.store())
		n.member.ReadFailed(bills, syscall.EIO)
		h.sell(1)
		lagging.catchUp()
		h.sell(1)
		n.fillDisk(0, 1000)
		wantError(n.healFrom(c.nodes[0]), syscall.ENOSPC)
		n.faults.SetPlan(faultfs.Plan{})
		check(n.healFrom(lagging))
		n.wantWholeOrTorn("after the repair", before)
	})
}

// A copy without a goal has raised a log start. A node that still has the deleted records must not complete it.
func TestSurvivor_StartAheadOfSource(t *testing.T) {
	run(t, 3, func(c *cluster) {
		h := c.openShop()
		n, lagging := c.nodes[1].catchUp(), c.nodes[2].catchUp()
		must(must(h.store.Find(bills)).DeleteRecords(ctx, 2))
		h.sell(1)
		n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Mkdir && strings.HasSuffix(op.Name, datadir.ReplacedDir) {
				return syscall.ENOSPC
			}
			return nil
		}})
		want(!n.copyUntil(c.nodes[0], 1), "the copy is complete")
		wantError(n.restart().copyFrom(lagging), ErrBehind)
		check(n.copyFrom(lagging.catchUp()))
		wantEqual(n.store(), h.store)
	})
}

// Small committed batches fit into the last blocks of a follower's disk, and its checkpoints release the reserve. The
// follower must still be able to record the copy that deletes their topic.
func TestFullFollower_KeepsSpaceForTheDeletion(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.nodes[0].lead()
		large := partition("large", 0)
		check(s.CreateTopic(ctx, large.Topic, oncelog.TopicConfig{SegmentBytes: 1 << 30}))
		c.fill(s, large, 1)
		n := c.nodes[1].catchUp()
		n.mem.SetCapacity(n.mem.Used() + 64<<10)
		c.fill(s, large, 600)
		for range 4 {
			err := attempt(func() {
				for {
					n.applyTo(n.Applied() + 1)
					must(n.Checkpoint(ctx))
				}
			})
			want(vfs.IsFull(err), "the follower stops with %v, want a full disk", err)
			_ = n.Close(ctx) // Whether the stop is clean does not matter.
			n.open()
		}
		check(s.DeleteTopic(ctx, large.Topic))
		check(n.copyFrom(c.nodes[0]))
		wantEqual(n.store(), s)
	})
}
