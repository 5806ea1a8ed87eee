package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// A store founds a cluster before it has compared itself with its newest restore point. That point must stay if a
// repair has given up some of its records, also if an earlier release has written it.
func TestTier_FounderKeepsThePointWithItsLostRecords(t *testing.T) {
	for _, hasReceipt := range []bool{true, false} {
		for _, repaired := range []bool{true, false} {
			runTiered(t, 0, func(c *tieredCluster) {
				first := c.addTiered()
				first.options.Tier.RestorePointInterval = time.Minute
				first.options.Tier.RestorePointRetention = time.Second
				s := must(oncelog.Open(dirName, first.options))
				check(s.CreateTopic(ctx, t0.Topic, oncelog.TopicConfig{}))
				c.fill(s, t0, 13)
				if receipt := dirName + "/" + datadir.ReceiptFile; !hasReceipt {
					check(first.mem.Mkdir(receipt, 0o700))
					check(first.mem.Mkdir(receipt+"/full", 0o700))
					check(s.SyncTier(ctx))
					check(first.mem.Remove(receipt + "/full"))
					check(first.mem.Remove(receipt))
				}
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
				want(stays == repaired, "receipt: %v; repaired: %v; the point stays: %v", hasReceipt, repaired, stays)
			})
		}
	}
}
