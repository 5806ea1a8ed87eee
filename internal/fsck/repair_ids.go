package fsck

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan/repair"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// correctIDs corrects the topic ids of directories that differ in a single bit from the id of
// their topic, and returns the indexes of these directories. No two topics have such ids, so
// the bit is damage in partition.metadata.
func correctIDs(m *datadir.Manifest, dirs []datadir.PartitionDir, cluster map[string]kraft.Topic) (corrected []int) {
	byTopic := map[string][]datadir.PartitionDir{}
	for _, d := range dirs {
		if !m.Deleting(d) {
			byTopic[d.Partition.Topic] = append(byTopic[d.Partition.Topic], d)
		}
	}
	for i := range dirs {
		d := &dirs[i]
		if m.Deleting(*d) {
			continue
		}
		id := checkpoint.TopicID(cluster[d.Partition.Topic].ID)
		if id == (checkpoint.TopicID{}) {
			id = knownID(m, d.Partition.Topic, byTopic[d.Partition.Topic])
		}
		if datadir.OneBitApart(d.ID, id) {
			d.ID = id
			corrected = append(corrected, i)
		}
	}
	return corrected
}

// knownID returns the id of a topic, or zero if it is not certain. For a topic that was
// created here it is in the manifest. For one that Kafka created, the manifest has it from the
// directories, so the id that most directories have is right. If two ids are equally common,
// the one in the manifest is right, unless it is that of the first partition, which the
// manifest may have copied with its damage: then the one that can be a random id. A single
// directory is less certain than the manifest, which has a checksum.
func knownID(m *datadir.Manifest, name string, found []datadir.PartitionDir) checkpoint.TopicID {
	i, known := m.Find(name)
	if known && !m.Topics[i].Foreign {
		return m.Topics[i].ID
	}
	common, count := datadir.CommonID(found), map[checkpoint.TopicID]int{}
	for _, d := range found {
		if d.Segments {
			count[d.ID]++
		}
	}
	if known && len(count) == 1 && count[common] == 1 && datadir.OneBitApart(common, m.Topics[i].ID) && random(m.Topics[i].ID) {
		return m.Topics[i].ID
	}
	for id, n := range count {
		switch {
		case id == common || id == (checkpoint.TopicID{}) || n < count[common]:
		case known && m.Topics[i].ID != common:
			return m.Topics[i].ID
		case random(common) && !random(id):
		case random(id) && !random(common):
			return id
		default:
			return checkpoint.TopicID{}
		}
	}
	return common
}

// random reports whether an id has the fixed bits of a random UUID, which Kafka uses.
func random(id checkpoint.TopicID) bool { return id[6]>>4 == 4 && id[8]>>6 == 2 }

// wrongID returns the report on a partition.metadata whose id was corrected.
func (v *repairView) wrongID(d datadir.PartitionDir) storage.RepairFile {
	return storage.RepairFile{Path: filepath.Join(v.Path, d.Partition.String(), checkpoint.PartitionMetadataFile),
		Reason: fmt.Sprintf("one bit of the topic id is wrong: the topic has %s", d.ID), Effect: "it is corrected: nothing is lost"}
}

// restoreIDs writes the right topic ids into the directories. It runs before anything opens
// them: with a wrong id a partition counts as one of another topic.
func (r *repairer) restoreIDs(ctx context.Context) error {
	v, dirs, _, wrong, err := r.read()
	if err != nil {
		return err
	}
	for _, i := range wrong {
		f := v.wrongID(dirs[i])
		p := repair.Partition{FS: v.FS, Dir: filepath.Dir(f.Path), Partition: dirs[i].Partition, TopicID: dirs[i].ID, Now: v.now}
		if f.Kept, err = p.RestoreTopicID(ctx, f.Reason); err != nil {
			return err
		}
		r.ids = append(r.ids, f)
	}
	return nil
}

// leaveIDs adds a step to the report for each topic id that differs in one bit where it is not
// known which id is right.
func (v *repairView) leaveIDs(dirs []datadir.PartitionDir) {
	datadir.EachWrongID(v.Manifest, dirs, func(d datadir.PartitionDir, id checkpoint.TopicID) {
		for i := range v.partitions {
			if p := &v.partitions[i]; p.Partition == d.Partition {
				p.Steps = append(slices.Clone(p.Steps), storage.RepairStep{Kind: storage.RepairLeave, Producer: batch.NoProducer,
					File:   filepath.Join(v.Path, d.Partition.String(), checkpoint.PartitionMetadataFile),
					Reason: fmt.Sprintf("it has topic id %s, and the topic may have %s: 'kafka-topics.sh --describe' shows which is right; write that into the file before Kafka starts", d.ID, id)})
			}
		}
	})
}
