package replica

import (
	"fmt"
	"path"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// runBulk runs a test on a leader and a follower whose write buffers take 16 batches of 1 MiB.
func runBulk(t *testing.T, do func(c *cluster, leader *oncelog.Store)) {
	t.Helper()
	run(t, 0, func(c *cluster) {
		for range 2 {
			n := c.add(oncelog.Options{JournalBytes: 64 << 20, SegmentBytes: 32 << 20})
			n.options.MemoryBytes = 16 << 20
			n.join()
		}
		s, _ := c.nodes[0].lead()
		check(s.CreateTopic(ctx, t0.Topic, oncelog.TopicConfig{Partitions: 1}))
		c.fill(s, t0, 1)
		c.nodes[1].catchUp()
		do(c, s)
	})
}

// segmentOperations returns how often each kind of operation has reached a segment during a call.
func (n *node) segmentOperations(do func()) map[faultfs.Kind]int {
	counts := map[faultfs.Kind]int{}
	n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if path.Ext(op.Name) == ".log" {
			counts[op.Kind]++
		}
		return nil
	}})
	defer n.faults.SetPlan(faultfs.Plan{})
	do()
	return counts
}

// publish appends records of a size, and does not wait for their commit.
func (c *cluster) publish(s *oncelog.Store, records, size int) {
	for i := range records {
		must(s.Append(ctx, t0, c.record("", fmt.Sprint("v", i), size), oncelog.AppendOptions{NoWait: true}))
	}
}

// One goroutine applies all entries, so it must leave the writes to the page cache to the write-back.
func TestApply_BulkEntriesUseWriteBuffer(t *testing.T) {
	for _, size := range []int{20, 64 << 10, 900 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			runBulk(t, func(c *cluster, s *oncelog.Store) {
				records := (3 << 20) / max(size, 200)
				c.publish(s, records, size)
				check(c.nodes[0].Settle(ctx))
				follower := c.nodes[1]
				operations := follower.segmentOperations(func() { follower.catchUp() })
				want(operations[faultfs.Write] == 0, "applying has written to a segment %d times", operations[faultfs.Write])
				got := len(committed(follower.store(), t0))
				want(got == records+1, "the follower has %d records, want %d", got, records+1)
				wantEqual(follower.powerLoss(nil).catchUp().store(), s)
			})
		})
	}
}

// A large batch that finds the write buffer full goes to its segment. The Raft log makes it durable, so it needs no sync.
func TestAppend_LargeBatchesBeyondWriteBuffer(t *testing.T) {
	const records = 20
	runBulk(t, func(c *cluster, s *oncelog.Store) {
		leader, follower := c.nodes[0], c.nodes[1]
		operations := leader.segmentOperations(func() { c.publish(s, records, 900<<10) })
		writes, syncs := operations[faultfs.Write], operations[faultfs.Sync]
		want(0 < writes && writes < records && syncs == 0, "%d appends have made %d writes and %d syncs", records, writes, syncs)
		check(leader.Settle(ctx))
		operations = follower.segmentOperations(func() { follower.catchUp() })
		want(operations[faultfs.Sync] == 0, "applying has synced a segment %d times", operations[faultfs.Sync])
		got := len(committed(follower.store(), t0))
		want(got == records+1, "the follower has %d records, want %d", got, records+1)
		wantEqual(leader.powerLoss(nil).catchUp().store(), follower.store())
	})
}
