package fsck

import (
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// TestCorrectIDs checks that an id is changed only if the right one is certain.
func TestCorrectIDs(t *testing.T) {
	id := func(text string) checkpoint.TopicID {
		id, err := checkpoint.ParseTopicID(text)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	right, other := id("mSxYVkT7QhKk5cFqLw3B1A"), id("0aXcVkT7QhKk5cFqLw3B1A")
	wrong := id("mSxYVkT7QhKk5cFqLw3J1A")  // B and J differ in one bit
	other4 := id("mSxYVkT7PhKk5cFqLw3B1A") // so do Q and P, and this id is not of version 4
	made := &datadir.Manifest{Topics: []datadir.Topic{{Name: "t", ID: right, Partitions: 2}}}
	kafkas := func(id checkpoint.TopicID) *datadir.Manifest {
		return &datadir.Manifest{Topics: []datadir.Topic{{Name: "t", ID: id, Partitions: 2, Foreign: true}}}
	}
	for _, c := range []struct {
		name     string
		m        *datadir.Manifest
		is, want []checkpoint.TopicID
		cluster  map[string]kraft.Topic
	}{
		{"made here", made, []checkpoint.TopicID{wrong, right}, []checkpoint.TopicID{right, right}, nil},
		{"made here, the only one", made, []checkpoint.TopicID{wrong}, []checkpoint.TopicID{right}, nil},
		{"of another topic", made, []checkpoint.TopicID{other, right}, []checkpoint.TopicID{other, right}, nil},
		{"most say it", &datadir.Manifest{}, []checkpoint.TopicID{wrong, right, right}, []checkpoint.TopicID{right, right, right}, nil},
		{"either of two", &datadir.Manifest{}, []checkpoint.TopicID{wrong, right}, []checkpoint.TopicID{wrong, right}, nil},
		{"either of two, the manifest has the second", kafkas(right), []checkpoint.TopicID{wrong, right}, []checkpoint.TopicID{right, right}, nil},
		{"either of two, the manifest has the first", kafkas(wrong), []checkpoint.TopicID{wrong, right}, []checkpoint.TopicID{wrong, right}, nil},
		{"either of two, the cluster knows", kafkas(wrong), []checkpoint.TopicID{wrong, right}, []checkpoint.TopicID{right, right}, map[string]kraft.Topic{"t": {ID: right}}},
		{"either of two, one is not random", &datadir.Manifest{}, []checkpoint.TopicID{other4, right}, []checkpoint.TopicID{right, right}, nil},
		{"the only one, the manifest has another", kafkas(right), []checkpoint.TopicID{wrong}, []checkpoint.TopicID{right}, nil},
		{"made again by Kafka", kafkas(right), []checkpoint.TopicID{other, other}, []checkpoint.TopicID{other, other}, nil},
	} {
		var dirs []datadir.PartitionDir
		for i, id := range c.is {
			dirs = append(dirs, datadir.PartitionDir{Partition: topic.Partition{Topic: "t", Index: int32(i)}, ID: id, Segments: true})
		}
		correctIDs(c.m, dirs, c.cluster)
		var got []checkpoint.TopicID
		for _, d := range dirs {
			got = append(got, d.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: ids %v, want %v", c.name, got, c.want)
		}
	}
}
