package replica

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// leadWithTopics creates topics with one record in the last of their partitions.
func (c *cluster) leadWithTopics(n int) *oncelog.Store {
	s, _ := c.nodes[0].lead()
	for i := range n {
		name := fmt.Sprint("t", i)
		check(s.CreateTopic(ctx, name, oncelog.TopicConfig{Partitions: 1 + i%3}))
		c.fill(s, partition(name, int32(i%3)), 1)
	}
	return s
}

// There are so many partitions that those of each topic share the file with its id.
func TestCopy_AddsAllTopicsAtOnce(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, n := c.leadWithTopics(40), c.nodes[1]
		manifests := 0
		n.faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Rename && strings.HasSuffix(op.To, datadir.ManifestFile) {
				manifests++
			}
			return nil
		}})
		check(n.copyFrom(c.nodes[0]))
		want(manifests <= 3, "the copy has written the manifest %d times", manifests)
		wantEqual(n.powerLoss(nil).store(), s)
		want(len(n.Damaged()) == 0, "partitions are damaged: %v", n.Damaged())
	})
}

func TestCopy_CrashWhileAddingTopics(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, n := c.leadWithTopics(3), c.nodes[1]
		n.stop()
		before := n.mem
		for op := 0; ; op += 7 {
			n.use(before.KillClone())
			left := n.open().crashAt(op, rand.New(rand.NewPCG(3, uint64(op))), func() {})
			check(n.copyFrom(c.nodes[0]))
			mem := left()
			if mem == nil {
				return
			}
			n.use(mem)
			if n.open().NeedsCopy() || op%2 == 0 {
				check(n.copyFrom(c.nodes[0]))
			}
			wantEqual(n.catchUp().store(), s)
			want(len(n.Damaged()) == 0 && !n.NeedsCopy(), "damage is left: %v", n.Damaged())
		}
	})
}
