package replica

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// The checkpoint of a node covers all logs, so the store's own clock must add no rewrites.
func TestCheckpoint_IsTheOnlyClock(t *testing.T) {
	const partitions, interval = 10, 30
	run(t, 2, func(c *cluster) {
		s, _ := c.nodes[0].lead()
		check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: partitions}))
		n := c.nodes[1].catchUp()
		before := n.store().Metrics().CheckpointWrites
		for second := range int32(10 * interval) {
			if second < 3*interval {
				c.fill(s, partition("t", second%partitions), 1)
			}
			c.now = c.now.Add(time.Second)
			n.catchUp().Work(ctx)
			if second%interval == interval/2 {
				must(n.Checkpoint(ctx))
			}
		}
		writes := n.store().Metrics().CheckpointWrites - before
		want(writes == 4, "the points were written %d times, want once for each checkpoint with new entries", writes)
	})
}
