package upkeep

import (
	"errors"
	"path"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// ownDirectory returns a closed store with one topic of one partition, which has used no state topic.
func ownDirectory(t *testing.T) *directory {
	d := &directory{T: t}
	d.mem, d.tp = vfs.NewMem(), oncelog.TopicPartition{Topic: "own"}
	s := d.open(oncelog.Options{})
	d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{}))
	_, err := d.appendOne(s)
	d.ok(errors.Join(err, s.Close(t.Context())))
	return d
}

func (d *directory) addKafka() {
	d.ok(vfs.Replace(d.mem, path.Join(dir, checkpoint.MetaFile), []byte("version=1\nnode.id=1\n")))
}

// Only Kafka creates a topic again without changing the manifest.
func TestOpen_AnotherTopicID(t *testing.T) {
	for _, kafka := range []bool{false, true} {
		d := ownDirectory(t)
		other := checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: checkpoint.TopicID{1, 2, 3}})
		if d.ok(vfs.Replace(d.mem, d.path(checkpoint.PartitionMetadataFile), other)); kafka {
			d.addKafka()
		}
		if err := d.image().Verified(); (err == nil) != kafka {
			t.Errorf("Kafka has run: %v; verify returns %v", kafka, err)
		}
		if report, p := d.repair(d.mem, true); report.Sound != kafka {
			t.Errorf("Kafka has run: %v; a repair reports %+v", kafka, p)
		}
		for range 2 {
			s := d.open(oncelog.Options{})
			_, refusal := owner.Inside(s).Log(d.tp)
			info, err := s.Topic(d.tp.Topic)
			if d.ok(errors.Join(err, s.Close(t.Context()))); errors.Is(refusal, datadir.ErrPartitionMissing) == kafka || info.Stored == kafka {
				t.Errorf("Kafka has run: %v; the topic is %+v, and its partition opens with %v", kafka, info, refusal)
			}
		}
	}
}

// In the directory of a Kafka node, the state topics may be elsewhere. In any other, the store creates them.
func TestOpen_StateTopicsAfterLostManifest(t *testing.T) {
	for _, kafka := range []bool{false, true} {
		d := ownDirectory(t)
		if kafka {
			d.addKafka()
		}
		manifest := path.Join(dir, datadir.ManifestFile)
		for _, lose := range []func() error{
			func() error { return vfs.Replace(d.mem, manifest, []byte("damaged")) },
			func() error { return d.mem.Remove(manifest) },
		} {
			d.ok(lose())
			d.repair(d.mem, true)
			s := d.open(oncelog.Options{})
			_, initErr := s.Transactions().InitProducerID(t.Context(), "id", txn.InitOptions{})
			commitErr := s.Groups().Commit(t.Context(), "group", []oncelog.OffsetCommit{oncelog.OffsetOf(d.tp, 1)}, oncelog.CommitOptions{})
			if d.ok(s.Close(t.Context())); (initErr != nil) != kafka || (commitErr != nil) != kafka {
				t.Errorf("Kafka has run: %v; a producer gets %v, and a group %v", kafka, initErr, commitErr)
			}
		}
	}
}
