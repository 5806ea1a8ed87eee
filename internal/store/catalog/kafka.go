package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// FromKafka reports whether a Kafka node had the directory, or some of its topics.
func (c *Catalog) FromKafka() bool { return c.node || c.o.MetadataDir != "" }

// Cluster reads the metadata log of the Kafka node that had the directory. See kraft.ReadCluster.
func (c *Catalog) Cluster(tornEnd bool) (*kraft.Cluster, error) {
	ours, err := clusterID(c.fs, c.dir)
	if err != nil {
		return nil, err
	}
	theirs, err := clusterID(c.fs, c.o.metadataDir())
	if err != nil {
		return nil, err
	}
	if ours != "" && theirs != "" && ours != theirs {
		return nil, fmt.Errorf("%s belongs to the cluster %s, and the data to %s", c.o.metadataDir(), theirs, ours)
	}
	return kraft.ReadCluster(c.fs, c.o.metadataDir(), tornEnd)
}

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

// arrived returns the property that marks a directory that comes straight from a Kafka node, or nil
// if a store has written to it.
func (c *Catalog) arrived() (map[string]string, error) {
	if !c.FromKafka() {
		return nil, nil
	}
	for _, name := range []string{datadir.ManifestFile, ClockFile} {
		if _, err := c.fs.Stat(filepath.Join(c.dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return map[string]string{kraft.StateProperty: kraft.Pending}, nil
}

// clusterID returns the id in the meta.properties of a directory, or "" if it has none.
func clusterID(fsys vfs.FS, dir string) (string, error) {
	path := filepath.Join(dir, checkpoint.MetaFile)
	b, err := vfs.ReadFile(fsys, path, datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	meta, err := checkpoint.ReadMeta(b)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return meta.Properties[kraft.ClusterProperty], nil
}
