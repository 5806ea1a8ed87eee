package replica

import (
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A repair without the bucket has left empty batches at uploaded offsets, and the store then founds a cluster. The
// topic sorts before the state topic, so a new node opens it before it has that one. Only a manifest in which the
// topic is tiered makes a node ask the bucket.
func TestTier_HoleOnNewNode(t *testing.T) {
	for _, manifest := range []string{"current", "rebuilt", "old"} {
		runTiered(t, 0, func(c *tieredCluster) {
			tp, config := partition("Orders", 0), oncelog.TopicConfig{Tiered: true}
			first := c.addTiered()
			s := must(oncelog.Open(dirName, first.options))
			check(s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{}))
			check(s.Close(ctx))
			path := dirName + "/" + datadir.ManifestFile
			old := must(vfs.ReadFile(first.mem, path, datadir.RootFileMax))
			s = must(oncelog.Open(dirName, first.options))
			check(s.AlterTopic(ctx, tp.Topic, config))
			c.fill(s, tp, 13)
			check(s.SyncTier(ctx))
			check(s.Close(ctx))
			check(first.mem.Remove(fmt.Sprintf("%s/%s/%020d.log", dirName, tp, 4)))
			must(oncelog.Repair(ctx, dirName, oncelog.RepairOptions{FS: first.mem, Apply: true}))
			switch manifest {
			case "old":
				check(vfs.Replace(first.mem, path, old))
			case "rebuilt":
				first.flip(datadir.ManifestFile, 10)
				first.flip(datadir.ManifestFile, 20)
				must(oncelog.Repair(ctx, dirName, oncelog.RepairOptions{FS: first.mem, Apply: true}))
			}
			if err := first.lock().Found(clusterID); err != nil {
				want(manifest != "current" && strings.Contains(err.Error(), "remote.storage.enable=true"), "founding returns %v", err)
				check(first.dir.Close())
				first.dir = nil
				s = must(oncelog.Open(dirName, first.options))
				check(s.AlterTopic(ctx, tp.Topic, config))
				check(s.Close(ctx))
				check(first.lock().Found(clusterID))
			}
			first.open().lead()
			second := c.addTiered().join()
			check(second.copyFrom(first))
			for i, n := range c.nodes {
				reader := must(n.store().NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{tp}}))
				count := 0
				for _, err := range reader.Records(ctx) {
					check(err)
					count++
				}
				reader.Close()
				want(count == 13, "with the %s manifest, a reader of node %d gets %d of 13 records", manifest, i, count)
			}
		})
	}
}
