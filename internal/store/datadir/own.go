package datadir

import (
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// isOwn determines Dir.Own from the entries of the directory and its partitions.
//
// Kafka does not start without a meta.properties. Partitions that were copied out of a Kafka node have none
// either, so the first opening, which finds no file of a store, records their arrival in the manifest.
func (d *Dir) isOwn(entries []fs.DirEntry, dirs []PartitionDir) bool {
	hasOneOf := func(names ...string) bool {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return slices.Contains(names, e.Name()) })
	}
	m := d.Manifest
	hadStore := hasOneOf(ManifestFile, ClockFile, topic.Partition{Topic: storage.TierState}.String())
	hasKafkaFiles := hasOneOf(checkpoint.MetaFile, layout.Bootstrap, kraft.Dir) || d.Checkpoints.kafka || d.hasMetadataDir
	hasArrived := m.Properties[kraft.StateProperty] != ""
	// The state topics that a store creates have one partition.
	hasKafkaState := slices.ContainsFunc(dirs, func(p PartitionDir) bool { return p.Partition.Internal() && p.Partition.Index > 0 }) ||
		slices.ContainsFunc(m.Topics, func(t Topic) bool { return IsState(t.Name) && t.Partitions > 1 })
	return hadStore && !hasKafkaFiles && !hasArrived && !hasKafkaState && !m.IsMember()
}
