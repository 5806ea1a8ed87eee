package replica

import (
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// countRewrites counts how often a node replaces a file that lists all partitions.
func (n *node) countRewrites() *int {
	count := new(int)
	n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Rename && filepath.Dir(op.To) == dirName {
			*count++
		}
		return nil
	}})
	return count
}

// A deletion from many partitions is recorded once on each node, and applying its entries touches no file.
func TestApply_ManyStarts(t *testing.T) {
	const partitions = 30
	run(t, 2, func(c *cluster) {
		s, _ := c.nodes[0].lead()
		check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: partitions}))
		var deletions []oncelog.Deletion
		for i := range int32(partitions) {
			c.fill(s, partition("t", i), 2)
			deletions = append(deletions, oncelog.Deletion{Partition: partition("t", i), Below: int64(1 + i%2)})
		}
		n := c.nodes[1].catchUp()
		must(n.Checkpoint(ctx))
		rewrites := c.nodes[0].countRewrites()
		for _, d := range s.DeleteRecords(ctx, deletions) {
			check(d.Err)
		}
		want(*rewrites == 1, "the leader has recorded its starts %d times", *rewrites)

		rewrites = n.countRewrites()
		want(n.catchUp().faults.Count() == 0, "applying the starts took %d file operations", n.faults.Count())
		wantEqual(n.store(), s)
		crashed := c.add(oncelog.Options{})
		crashed.use(n.mem.KillClone())
		wantEqual(crashed.open().catchUp().store(), s)

		n.Work(ctx)
		want(*rewrites <= 2, "the follower has recorded its starts %d times", *rewrites)
		_, err := n.mem.Stat(dirName + "/t-1/00000000000000000000.log")
		want(err != nil, "the follower still has a deleted segment")
		wantEqual(n.powerLoss(nil).catchUp().store(), s)
	})
}
