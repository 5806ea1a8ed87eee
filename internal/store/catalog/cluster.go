package catalog

import (
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Covers reports whether a cluster has all the partitions that checkpoint files name, except
// those of topics that were created here. If not, the metadata is of another cluster, or a
// power loss removed its end, and it proves nothing.
func Covers(cluster map[string]int32, named []topic.Partition, made func(name string) bool) bool {
	return !slices.ContainsFunc(named, func(tp topic.Partition) bool { return tp.Index >= cluster[tp.Topic] && !made(tp.Topic) })
}

// ClusterPartitions returns the number of partitions of each topic of the cluster, from its
// metadata log. One of the directories of a Kafka node has that log. It returns nil if dir
// does not have it, or not completely.
func ClusterPartitions(fsys vfs.FS, dir string) map[string]int32 {
	counts, err := kraft.CountPartitions(fsys, dir)
	if err != nil { // the ids in the partitions decide instead
		return nil
	}
	return counts
}
