package replica

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// rewrites returns how often do replaces the file of the points and the file of the cleaner.
func (n *node) rewrites(do func()) (points, cleaned int) {
	n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		switch filepath.Base(op.To) {
		case datadir.AppliedFile:
			points++
		case checkpoint.CleanerFile:
			cleaned++
		}
		return nil
	}})
	defer n.faults.SetPlan(faultfs.Plan{})
	do()
	return points, cleaned
}

// leadDirty creates a compacted topic whose partitions have a deleted key and are all due.
func (c *cluster) leadDirty(partitions int32) *oncelog.Store {
	s, _ := c.nodes[0].lead()
	config := compacted
	config.Partitions = int(partitions)
	config.SegmentBytes = 2 << 10
	check(s.CreateTopic(ctx, "t", config))
	for i := range partitions {
		c.fill(s, partition("t", i), 2)
		must(s.Append(ctx, partition("t", i), c.record("k1", "", 0), oncelog.AppendOptions{}))
		c.fill(s, partition("t", i), 1)
	}
	return s
}

// look runs the background work at a time when the cleaner is due.
func (n *node) look() {
	n.cluster.now = n.cluster.now.Add(time.Minute)
	n.Work(ctx)
}

// wantClean fails unless the partitions of leadDirty count as compacted.
func (n *node) wantClean(partitions int32) {
	for i := range partitions {
		status := must(n.store().Compaction(partition("t", i)))
		want(status.CleanTo == 3, "partition %d has the status %+v", i, status)
	}
}

func TestCompaction_DuePartitionsShareRewrites(t *testing.T) {
	for _, partitions := range []int32{10, 40} {
		run(t, 2, func(c *cluster) {
			c.askSettled(new(int64))
			c.leadDirty(partitions)
			n := c.nodes[1].catchUp()
			points, cleaned := n.rewrites(n.look)
			t.Logf("%d partitions: %d rewrites of the points, %d of the cleaner's file", partitions, points, cleaned)
			if points > 2 || cleaned > 2 {
				t.Error("want at most 2 of each")
			}
			n.powerLoss(nil).wantClean(partitions)
		})
	}
}

// powerLossAfter makes each operation for which isSlow is true take 6 s. It cuts the power at the one after so many.
func (n *node) powerLossAfter(steps int, isSlow func(faultfs.Op) bool, do func()) *node {
	var left *vfs.Mem
	n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if left != nil || !isSlow(op) {
			return nil
		}
		if steps == 0 {
			left = n.mem.CrashClone(vfs.CrashOptions{})
		}
		steps--
		n.cluster.now = n.cluster.now.Add(6 * time.Second)
		return nil
	}})
	do()
	want(left != nil, "the work has ended %d steps before the power loss", steps+1)
	n.use(left)
	return n.open()
}

func TestCompaction_SlowLookKeepsProgress(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.askSettled(new(int64))
		c.leadDirty(4)
		n := c.nodes[1].catchUp()
		seen := map[string]bool{}
		isFirstSwap := func(op faultfs.Op) bool {
			dir := filepath.Dir(op.To)
			if seen[dir] || !strings.HasSuffix(op.To, ".swap") {
				return false
			}
			seen[dir] = true
			return true
		}
		n.powerLossAfter(3, isFirstSwap, n.look).wantClean(3)
	})
}

func TestCompaction_CrashDuringLook(t *testing.T) {
	sample.Slow(t)
	run(t, 2, func(c *cluster) {
		s := c.leadDirty(4)
		n := c.nodes[1]
		n.stop()
		before := n.mem
		for op := 0; ; op++ {
			n.use(before.KillClone())
			left := n.open().catchUp().crashAt(op, rand.New(rand.NewPCG(5, uint64(op))), func() {})
			n.look()
			mem := left()
			if mem == nil {
				return
			}
			n.use(mem)
			check(n.open().catchUp().Verify(ctx))
			want(len(n.Damaged()) == 0, "operation %d: %v are damaged", op, n.Damaged())
			n.look()
			n.wantClean(4)
			wantEqual(n.store(), s)
		}
	})
}
