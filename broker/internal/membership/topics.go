package membership

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Topic is a topic that a group may read.
type Topic struct {
	Name       string
	ID         TopicID
	Partitions int32
}

// Topics are the topics at one moment. They are never changed: another moment has other Topics.
type Topics struct {
	byName map[string]*Topic
	byID   map[TopicID]*Topic
}

// NewTopics returns the set of these topics.
func NewTopics(list []Topic) *Topics {
	t := &Topics{make(map[string]*Topic, len(list)), make(map[TopicID]*Topic, len(list))}
	for i := range list {
		t.byName[list[i].Name], t.byID[list[i].ID] = &list[i], &list[i]
	}
	return t
}

// Named returns the topic with a name, or nil.
func (t *Topics) Named(name string) *Topic { return t.byName[name] }

// Identified returns the topic with an id, or nil.
func (t *Topics) Identified(id TopicID) *Topic { return t.byID[id] }

// matching returns the names that matches is true of, sorted.
func (t *Topics) matching(matches func(string) bool) (names []string) {
	for name := range t.byName {
		if matches(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// hash returns a number that changes with any of the topics; 0 if none of them exists. Kafka
// uses another function, so it assigns once more after it takes a group over.
func (t *Topics) hash(names map[string]bool) int64 {
	var b []byte
	for _, name := range slices.SortedFunc(maps.Keys(names), cmp.Compare) {
		if topic := t.byName[name]; topic != nil {
			b = append(b, topic.ID[:]...)
			b = binary.BigEndian.AppendUint32(b, uint32(topic.Partitions))
		}
	}
	if b == nil {
		return 0
	}
	return int64(xxhash.Sum64(b))
}
