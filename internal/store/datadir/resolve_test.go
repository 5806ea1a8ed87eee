package datadir

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// idOf returns a topic id for "", "A" or "B".
func idOf(text string) (id checkpoint.TopicID) {
	copy(id[:], text)
	return id
}

// dirOf parses "name-0 A", a directory and its topic id. With "empty" behind that it has no
// segment.
func dirOf(text string) PartitionDir {
	fields := strings.Fields(text + " ")
	p, err := topic.ParseDir(fields[0])
	if err != nil {
		panic(err)
	}
	d := PartitionDir{Partition: p, Segments: !strings.HasSuffix(text, "empty")}
	if len(fields) > 1 && fields[1] != "empty" {
		d.ID = idOf(fields[1])
	}
	return d
}

func TestResolve(t *testing.T) {
	config := &TopicConfig{SegmentBytes: 1}
	own := Topic{Name: "t", ID: idOf("A"), Partitions: 2, Config: config}
	foreign := Topic{Name: "t", ID: idOf("A"), Partitions: 3, Foreign: true, Config: config}
	internal := Topic{Name: topic.TransactionState, ID: idOf("A"), Partitions: 5, Foreign: true}
	for _, c := range []struct {
		name    string
		topics  []Topic
		deleted []Deletion
		dirs    []string
		want    string // topics with partitions, "own", "config"; members, with ! if refused, ? if missing
	}{
		{"nothing", nil, nil, nil, ""},
		{"Kafka's", nil, nil, []string{"b-0 B", "a-5 A", "a-2 A", "old-0"}, "a:6 b:1 old:1 | a-2 a-5 b-0 old-0"},
		{"Kafka's, a damaged id", nil, nil, []string{"a-0 B", "a-1 A", "a-2 A"}, "a:3 | a-0! a-1 a-2"},
		{"unfinished creation", nil, nil, []string{"t-0 A empty", "t-1 A empty"}, "|"},
		{"ours", []Topic{own}, nil, []string{"t-0 A", "t-1 A empty"}, "t:2+own+config | t-0 t-1"},
		{"ours, one is gone", []Topic{own}, nil, []string{"t-1 A"}, "t:2+own+config | t-0!? t-1"},
		{"ours, the last is gone", []Topic{own}, nil, []string{"t-0"}, "t:2+own+config | t-0 t-1!?"},
		{"ours, all are gone", []Topic{own}, nil, nil, "t:2+own+config | t-0!? t-1!?"},
		{"ours, one is another's", []Topic{own}, nil, []string{"t-0 B", "t-1 A"}, "t:2+own+config | t-0! t-1"},
		{"ours, unfinished growth", []Topic{own}, nil, []string{"t-0 A", "t-1 A", "t-2 A empty"}, "t:2+own+config | t-0 t-1"},
		{"ours, more by hand", []Topic{own}, nil, []string{"t-0 A", "t-1 A", "t-2 A"}, "t:3+own+config | t-0 t-1 t-2"},
		{"another of the name", []Topic{own}, nil, []string{"t-0 B"}, "t:1 | t-0"},
		{"without Kafka, another of the name", []Topic{own}, nil, []string{"t-0 B", "t-1 B"}, "t:2+own+config | t-0! t-1!"},
		{"without Kafka, another of a found topic", []Topic{foreign}, nil, []string{"t-0 B"}, "t:3+config | t-0!"},
		{"without Kafka, not in the manifest", nil, nil, []string{"t-0 B"}, "t:1 | t-0"},
		{"foreign", []Topic{foreign}, nil, []string{"t-2 A"}, "t:3+config | t-2"},
		{"foreign, grown", []Topic{foreign}, nil, []string{"t-0 A", "t-3 A", "t-4 A empty"}, "t:4+config | t-0 t-3"},
		{"foreign, gone", []Topic{foreign}, nil, nil, "|"},
		{"foreign, made again", []Topic{foreign}, nil, []string{"t-0 B"}, "t:1 | t-0"},
		{"internal", nil, nil, []string{"__transaction_state-2 A", "__transaction_state-4 A"}, "__transaction_state:5 | __transaction_state-2 __transaction_state-4"},
		{"internal, others come later", []Topic{internal}, nil, []string{"__transaction_state-2 A", "__transaction_state-7 A"}, "__transaction_state:8 | __transaction_state-2 __transaction_state-7"},
		{"internal, another", []Topic{internal}, nil, []string{"__transaction_state-7 B"}, "__transaction_state:8 | __transaction_state-7"},
		{"internal, gone", []Topic{internal}, nil, nil, "__transaction_state:5 |"},
		{"deleted", nil, []Deletion{{"t", idOf("A"), 2}}, []string{"t-0 A", "t-1", "u-0 A"}, "u:1 | u-0"},
		{"deleted, made again by Kafka", nil, []Deletion{{"t", idOf("A"), 2}}, []string{"t-0 B", "t-1 A"}, "t:1 | t-0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := &Manifest{Deletions: c.deleted}
			for _, topic := range c.topics {
				m = m.With(topic)
			}
			var dirs []PartitionDir
			for _, d := range c.dirs {
				dirs = append(dirs, dirOf(d))
			}
			next, members := Resolve(m, dirs, strings.HasPrefix(c.name, "without Kafka"))
			var got []string
			for _, topic := range next.Topics {
				s := fmt.Sprintf("%s:%d", topic.Name, topic.Partitions)
				if !topic.Foreign {
					s += "+own"
				}
				if topic.Config != nil {
					s += "+config"
				}
				got = append(got, s)
			}
			got = append(got, "|")
			for _, m := range members {
				s := m.Partition.String()
				if m.Err != nil {
					s += "!"
					if !errors.Is(m.Err, ErrPartitionMissing) {
						t.Errorf("%s refuses with %v", s, m.Err)
					}
				}
				if m.Missing {
					s += "?"
				}
				if m.Topic.Name != m.Partition.Topic {
					t.Errorf("%s is of topic %q", s, m.Topic.Name)
				}
				got = append(got, s)
			}
			if g := strings.Join(got, " "); g != c.want && g != c.want+"|" {
				t.Errorf("got  %s\nwant %s", g, c.want)
			}
		})
	}
}
