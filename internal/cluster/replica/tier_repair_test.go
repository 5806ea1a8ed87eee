package replica

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
)

// The segments of a follower end at other offsets than those that its leader has uploaded.
func TestTier_RepairOfDetachedNode(t *testing.T) {
	for _, lost := range [][]string{{"t-0"}, {"__oncelog_tier-0"}, {"t-0", "__oncelog_tier-0"}} {
		runTiered(t, 2, func(c *tieredCluster) {
			s, _ := c.leadTiered()
			_, before := wholeLog(s)
			n := c.nodes[1].catchUp()
			check(n.store().SyncTier(ctx))
			check(n.Detach(ctx, c.term))
			o, files := n.options, n.mem.KillClone() // the node still has its lock
			o.FS = files
			for _, name := range lost {
				dir := filepath.Join(dirName, name)
				for _, e := range must(files.ReadDir(dir)) {
					if strings.HasSuffix(e.Name(), ".log") {
						check(files.Remove(filepath.Join(dir, e.Name())))
					}
				}
			}
			report := must(oncelog.Repair(ctx, dirName, oncelog.RepairOptions{FS: files, Bucket: c.bucket, Apply: true}))
			want(report.Sound, "without the segments of %v, the repair ends with %+v", lost, report)
			single := must(oncelog.Open(dirName, o))
			defer func() { check(single.Close(ctx)) }()
			c.settle(single)
			_, after := wholeLog(single)
			uploaded := len(before) / 41 * 40
			want(len(after) > uploaded && bytes.Equal(after[:uploaded], before[:uploaded]), "without the segments of %v, the log has %d of %d bytes", lost, len(after), len(before))
		})
	}
}
