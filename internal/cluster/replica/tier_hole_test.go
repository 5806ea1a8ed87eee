package replica

import (
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/replace"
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
			check(s.ChangeTopic(ctx, tp.Topic, replace.With(config)))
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
			if err := first.found(); err != nil {
				want(manifest != "current" && strings.Contains(err.Error(), "remote.storage.enable=true"), "founding returns %v", err)
				check(first.dir.Close())
				first.dir = nil
				s = must(oncelog.Open(dirName, first.options))
				check(s.ChangeTopic(ctx, tp.Topic, replace.With(config)))
				check(s.Close(ctx))
				check(first.found())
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

// uploadedStore returns a closed plain store that has uploaded 12 of 13 records, and its manifest from before the
// topic was tiered.
func (c *tieredCluster) uploadedStore(config oncelog.TopicConfig) (n *node, oldManifest []byte) {
	n = c.addTiered()
	s := must(oncelog.Open(dirName, n.options))
	check(s.CreateTopic(ctx, t0.Topic, oncelog.TopicConfig{}))
	check(s.Close(ctx))
	oldManifest = must(vfs.ReadFile(n.mem, dirName+"/"+datadir.ManifestFile, datadir.RootFileMax))
	s = must(oncelog.Open(dirName, n.options))
	check(s.ChangeTopic(ctx, t0.Topic, replace.With(config)))
	c.fill(s, t0, 13)
	check(s.SyncTier(ctx))
	check(s.Close(ctx))
	return n, oldManifest
}

// wantFounderRefused fails unless the directory cannot found a cluster, with some advice.
func (n *node) wantFounderRefused(advice string) {
	err := n.found()
	want(err != nil && strings.Contains(err.Error(), advice), "founding returns %v, want the advice %q", err, advice)
	check(n.dir.Close())
	n.dir = nil
}

// alterPlain changes the topic of a closed plain store.
func (n *node) alterPlain(config oncelog.TopicConfig) {
	s := must(oncelog.Open(dirName, n.options))
	check(s.ChangeTopic(ctx, t0.Topic, replace.With(config)))
	check(s.Close(ctx))
}

// wantFoundsWithHistory fails unless the directory founds a cluster in which a second node gets all 13 records.
func (c *tieredCluster) wantFoundsWithHistory(first *node) {
	check(first.found())
	first.open().lead()
	second := c.addTiered().join()
	check(second.copyFrom(first))
	want(len(second.Damaged()) == 0, "the second node lacks %v", second.Damaged())
	wantHistory(second.store(), 0, 13)
}

// The refusal must not advise deleting records that the bucket has.
func TestTier_FounderWithOldManifestAndReleasedSegments(t *testing.T) {
	runTiered(t, 0, func(c *tieredCluster) {
		first, old := c.uploadedStore(tieredTopic)
		check(vfs.Replace(first.mem, dirName+"/"+datadir.ManifestFile, old))
		first.wantFounderRefused("remote.storage.enable=true")
		first.alterPlain(tieredTopic)
		c.wantFoundsWithHistory(first)
	})
}

// The plain store reads a missing segment from the bucket, but no other node could ever get that partition.
func TestTier_FounderWithMissingSegment(t *testing.T) {
	for _, hasOldManifest := range []bool{false, true} {
		runTiered(t, 0, func(c *tieredCluster) {
			first, old := c.uploadedStore(oncelog.TopicConfig{Tiered: true})
			check(first.mem.Remove(fmt.Sprintf("%s/%s/%020d.log", dirName, t0, 4)))
			if hasOldManifest {
				check(vfs.Replace(first.mem, dirName+"/"+datadir.ManifestFile, old))
				first.wantFounderRefused("remote.storage.enable=true")
				first.alterPlain(oncelog.TopicConfig{Tiered: true})
			}
			first.wantFounderRefused("'oncelog repair' with --tier")
			must(oncelog.Repair(ctx, dirName, oncelog.RepairOptions{FS: first.mem, Apply: true, Bucket: c.bucket.Handle()}))
			c.wantFoundsWithHistory(first)
		})
	}
}
