package replica

import (
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// leadAged creates a compacted topic and one with deleted records, which an empty node can only copy as files.
func (c *cluster) leadAged(partitions int32) *oncelog.Store {
	s := c.leadDirty(partitions)
	c.nodes[0].look()
	check(s.CreateTopic(ctx, "u", oncelog.TopicConfig{Partitions: int(partitions)}))
	for i := range partitions {
		c.fill(s, partition("u", i), 2)
		must(must(s.Find(partition("u", i))).DeleteRecords(ctx, 1))
	}
	return s
}

func TestCopy_AgedPartitionsShareRewrites(t *testing.T) {
	sample.Slow(t)
	for _, partitions := range []int32{30, 120} {
		run(t, 2, func(c *cluster) {
			s, n := c.leadAged(partitions), c.nodes[1]
			points, cleaned := n.rewrites(func() { check(n.copyFrom(c.nodes[0])) })
			t.Logf("%d partitions: %d rewrites of the points, %d of the cleaner's file", 2*partitions, points, cleaned)
			if points > 24 || cleaned > 16 {
				t.Error("want at most 24 and 16")
			}
			wantEqual(n.powerLoss(nil).store(), s)
			n.wantClean(partitions)
		})
	}
}

func TestCopy_AgedKeepsProgressAfterError(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, n := c.leadAged(8), c.nodes[1]
		want(!n.copyUntil(c.nodes[0], 14), "the copy is complete")
		before := state(n.store())
		n.powerLoss(nil).wantClean(5)
		diff := difference(state(n.store()), before)
		want(diff == "", "after a power loss, %s", diff)
		check(n.copyFrom(c.nodes[0]))
		wantEqual(n.store(), s)
	})
}

// The power fails within the first group of four partitions.
func TestCopy_SlowGroupKeepsProgress(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, n := c.leadAged(4), c.nodes[1]
		isSwap := func(op faultfs.Op) bool { return op.To != "" && filepath.Base(op.Name) == datadir.IncomingDir }
		n.powerLossAfter(2, isSwap, func() { check(n.copyFrom(c.nodes[0])) }).wantClean(2)
		check(n.copyFrom(c.nodes[0]))
		wantEqual(n.store(), s)
	})
}

// After each crash, a node finishes its copy. If it has a rollback point, it can also return there.
func TestCopy_AgedCrashes(t *testing.T) {
	sample.Slow(t)
	for _, hasTopic := range []bool{false, true} {
		run(t, 2, func(c *cluster) {
			s, n := c.leadAged(3), c.nodes[1]
			for hasTopic && len(n.store().Topics()) == 0 {
				n.applyTo(n.Applied() + 1)
			}
			before := state(n.store())
			n.stop()
			files := n.mem
			for op := 0; ; op += 7 {
				n.use(files.KillClone())
				left := n.open().crashAt(op, rand.New(rand.NewPCG(9, uint64(op))), func() {})
				check(n.copyFrom(c.nodes[0]))
				mem := left()
				if mem == nil {
					return
				}
				n.use(mem.KillClone())
				want(len(n.open().Damaged()) <= 4, "operation %d: %v are more than one group", op, n.Damaged())
				check(n.copyFrom(c.nodes[0]))
				check(n.powerLoss(nil).Verify(ctx))
				want(len(n.Damaged()) == 0 && !n.NeedsCopy(), "operation %d: damage is left: %v", op, n.Damaged())
				wantEqual(n.store(), s)
				n.wantClean(3)
				n.use(mem)
				if hasTopic {
					want(len(n.detachAlone()) == 0, "operation %d: the store is torn", op)
					got := n.plainState()
					old, copied := difference(got, before), difference(got, state(s))
					want(old == "" || copied == "", "operation %d: the store has neither state: %s; %s", op, old, copied)
				}
			}
		})
	}
}
