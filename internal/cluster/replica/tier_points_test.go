package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// A store founds a cluster before it has reached its bucket again. Its newest restore point must stay if a repair has
// given up some of its records.
func TestTier_FounderKeepsThePointWithItsLostRecords(t *testing.T) {
	for _, repaired := range []bool{true, false} {
		runTiered(t, 0, func(c *tieredCluster) {
			first := c.addTiered()
			first.options.Tier.RestorePointInterval = time.Minute
			first.options.Tier.RestorePointRetention = time.Second
			s := must(oncelog.Open(dirName, first.options))
			check(s.CreateTopic(ctx, t0.Topic, oncelog.TopicConfig{}))
			c.fill(s, t0, 13)
			check(s.SyncTier(ctx))
			check(s.Close(ctx))
			points := must(oncelog.RestorePoints(ctx, c.bucket))
			newest := points[len(points)-1].ID
			if repaired {
				check(first.mem.Remove(fmt.Sprintf("%s/%s/%020d.log", dirName, t0, 4)))
				must(oncelog.Repair(ctx, dirName, oncelog.RepairOptions{FS: first.mem, Apply: true}))
			}

			check(first.lock().Found(clusterID))
			s, _ = first.open().lead()
			for range 4 {
				c.fill(s, t0, 1)
				check(s.SyncTier(ctx))
				c.now = c.now.Add(2 * time.Second)
			}
			points = must(oncelog.RestorePoints(ctx, c.bucket))
			stays := slices.ContainsFunc(points, func(p oncelog.RestorePoint) bool { return p.ID == newest })
			want(stays == repaired, "repaired: %v; the point stays: %v", repaired, stays)
		})
	}
}
