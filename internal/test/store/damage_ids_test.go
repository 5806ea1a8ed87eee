package store

import (
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// flipTopicID changes one bit of the topic id of a partition, so that it is another valid id.
func flipTopicID(t testing.TB, mem *vfs.Mem, partition string) (before string) {
	t.Helper()
	name := path.Join("d", partition, checkpoint.PartitionMetadataFile)
	b, err := vfs.ReadFile(mem, name, 1000)
	if err != nil {
		t.Fatal(err)
	}
	before = string(b)
	is, _ := checkpoint.ReadPartitionMetadata(b)
	for bit := range 7 {
		b[len(b)-5] ^= 1 << bit
		if m, err := checkpoint.ReadPartitionMetadata(b); err == nil && m.TopicID != is.TopicID {
			writeMem(t, mem, name, b)
			return before
		}
		b[len(b)-5] ^= 1 << bit
	}
	t.Fatal("no bit gives another id")
	return ""
}

// TestDamage_TopicIDKeepsConfiguration: if the topic id of a topic with one partition has a
// wrong bit, the topic keeps its configuration, and the repair restores the id.
func TestDamage_TopicIDKeepsConfiguration(t *testing.T) {
	for name, c := range map[string]struct{ data, topic string }{
		"made here": {"", "orders"},
		"Kafka's":   {"../../../testdata/kafka-4.1.2/idempotent/data", "idem"},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			if c.data != "" {
				mem = kafkaStore(t, c.data).mem
			}
			s, err := oncelog.Open("d", oncelog.Options{FS: mem})
			if err != nil {
				t.Fatal(err)
			}
			config := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 77 * time.Hour}
			if c.data == "" {
				err = s.CreateTopic(t.Context(), c.topic, config)
			} else {
				err = s.ChangeTopic(t.Context(), c.topic, replace.With(config))
			}
			if err != nil {
				t.Fatal(err)
			}
			tp := oncelog.TopicPartition{Topic: c.topic}
			mustAppend(t, s, tp, "before")
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			before := flipTopicID(t, mem, tp.String())
			check := func(stage string) {
				reported := false
				s, err := oncelog.Open("d", oncelog.Options{FS: mem, Events: func(e oncelog.Event) {
					reported = reported || e.Kind == oncelog.EventCheckpointBad && path.Base(e.File) == checkpoint.PartitionMetadataFile
				}})
				if err != nil {
					t.Fatal(err)
				}
				i := slices.IndexFunc(s.Topics(), func(i oncelog.TopicInfo) bool { return i.Name == c.topic })
				if info := s.Topics()[i]; info.Config.RetentionAge != config.RetentionAge || reported != (stage == "damaged") {
					t.Errorf("%s: %+v, reported %v", stage, info, reported)
				}
				mustAppend(t, s, tp, "more")
				if err := s.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			check("damaged")
			if r, err := oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: mem, Apply: true}); err != nil || !r.Sound || !r.Needed() {
				t.Errorf("%v, %+v", err, r)
			}
			if after, _ := vfs.ReadFile(mem, path.Join("d", tp.String(), checkpoint.PartitionMetadataFile), 1000); string(after) != before {
				t.Errorf("the file has %q, want %q", after, before)
			}
			check("repaired")
		})
	}
}

// TestDamage_TopicIDsOfTwoPartitions: if two partitions of a Kafka topic have different topic
// ids, both must be available. No id is changed, because it is unknown which is right.
func TestDamage_TopicIDsOfTwoPartitions(t *testing.T) {
	for _, partition := range []string{"hang-0", "hang-1"} {
		d := kafkaStore(t, "../../../testdata/kafka-4.1.2/txn-tv0/data")
		flipTopicID(t, d.mem, partition)
		before := memTree(t, d.mem, "d")
		r, err := oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: d.mem, Apply: true})
		if err != nil || !r.Sound || !maps.Equal(before, memTree(t, d.mem, "d")) {
			t.Errorf("%s: %v, %+v", partition, err, r)
		}
		if !slices.ContainsFunc(r.Partitions, func(p oncelog.PartitionRepair) bool {
			return p.Partition.Topic == "hang" && len(p.Steps) == 1 && p.Steps[0].Kind == log.RepairLeave
		}) {
			t.Errorf("%s: not reported: %+v", partition, r.Partitions)
		}
		for _, readOnly := range []bool{true, false} {
			got, err := readStore(t, d.mem, readOnly)
			if err != nil {
				t.Fatal(err)
			}
			for _, wrong := range d.compare(got, true) {
				t.Errorf("%s: %s", partition, wrong)
			}
		}
		if err := d.append(t); err != nil {
			t.Error(err)
		}
	}
}
