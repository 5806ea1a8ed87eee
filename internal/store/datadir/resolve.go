package datadir

import (
	"fmt"
	"io/fs"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
)

// StoredPartition is a partition of the store, before it is opened.
type StoredPartition struct {
	Partition topic.Partition
	Topic     Topic
	Err       error // why it cannot be opened, or nil
	Missing   bool  // err is set because its directory is missing

	entries *[]fs.DirEntry // of its directory; only with ListOptions.Unchanged, or after SetEmpty
}

// SetEmpty records that the directory has no file of a log, so that loading need not look for any.
func (m *StoredPartition) SetEmpty() { m.entries = &[]fs.DirEntry{} }

// Contradicts reports whether a directory cannot belong to the topic with this id. Without an
// id it can belong to any topic. Ids that differ in a single bit are taken for the same: no
// two topics have such ids, so the file must be damaged.
func (d *PartitionDir) Contradicts(id checkpoint.TopicID) bool {
	return d.ID != (checkpoint.TopicID{}) && d.ID != id && !OneBitApart(d.ID, id)
}

// BelongsElsewhere returns the error for a directory that contradicts the id of its topic.
func (d *PartitionDir) BelongsElsewhere(id checkpoint.TopicID) error {
	return fmt.Errorf("%w: the directory %s belongs to a topic with id %s, not %s; move it away or put the right one back. "+
		"If it is the right one and %s is an old copy, move that file away instead, and run 'oncelog repair'", ErrPartitionMissing, d.Partition, d.ID, id, ManifestFile)
}

// Resolve decides which topics and partitions exist, from the manifest and the directories. It
// does no I/O. The partitions are in order. own is Dir.Own.
//
//   - A directory of a topic that is being deleted does not count.
//   - A directory without segments that is not in the manifest was left by an unfinished
//     creation.
//   - A directory that is not in the manifest and cannot be inspected may be either, and is
//     left out.
//   - A directory with segments that is not in the manifest is a topic that Kafka created, or
//     a partition that Kafka added to it.
//   - A topic whose id is not the one in the manifest is one that Kafka has created again: what is
//     stored under its name does not apply to it. Where Kafka never ran, its directories are refused.
//   - Of a state topic that Kafka created, every partition with a directory counts, also if it
//     cannot be inspected: the number of partitions determines where an id belongs.
//     The catalog decides on that. The topic stays known when no partition of it is left, as
//     others may be in other directories.
//   - A topic that was created here must have all its partitions. Of one that Kafka created,
//     those that are missing were never here, or were moved away.
func Resolve(m *Manifest, dirs []PartitionDir, own bool) (*Manifest, []StoredPartition) {
	if m.IsMember() {
		return m, m.resolveCommitted(dirs)
	}
	byTopic := map[string][]PartitionDir{}
	for _, d := range dirs {
		if !m.Deleting(d) {
			byTopic[d.Partition.Topic] = append(byTopic[d.Partition.Topic], d)
		}
	}
	next := &Manifest{InUse: m.InUse, Deletions: m.Deletions, IDs: m.IDs, Properties: m.Properties}
	var members []StoredPartition
	enter := func(t Topic, found []PartitionDir) {
		slices.SortFunc(found, func(a, b PartitionDir) int { return a.Partition.Compare(b.Partition) })
		t, of := resolveTopic(t, found)
		if len(of) == 0 && t.Foreign && !t.Tiered && (t.Partitions == 0 || !IsState(t.Name)) {
			return
		}
		next.Topics = append(next.Topics, t)
		members = append(members, of...)
	}
	for _, t := range m.Topics {
		found := byTopic[t.Name]
		delete(byTopic, t.Name)
		isAnother := len(found) > 0 && !slices.ContainsFunc(found, func(d PartitionDir) bool { return !d.Contradicts(t.ID) })
		isKnown := own && t.ID != (checkpoint.TopicID{})
		if isAnother && !isKnown {
			t = Topic{Name: t.Name, ID: CommonID(found), Foreign: true}
		}
		enter(t, found)
	}
	for name, found := range byTopic {
		enter(Topic{Name: name, ID: CommonID(found), Foreign: true}, found)
	}
	slices.SortFunc(next.Topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(members, func(a, b StoredPartition) int { return a.Partition.Compare(b.Partition) })
	for i := range members {
		t, _ := next.Find(members[i].Partition.Topic)
		members[i].Topic = next.Topics[t]
	}
	return next, members
}

// resolveTopic decides on one topic.
func resolveTopic(t Topic, found []PartitionDir) (Topic, []StoredPartition) {
	var of []StoredPartition
	known := t.Partitions
	next := int32(0) // first index that was not checked yet
	missing := func(until int32) {
		for ; !t.Foreign && next < min(until, known); next++ {
			p := topic.Partition{Topic: t.Name, Index: next}
			of = append(of, StoredPartition{Partition: p, Missing: true, Err: fmt.Errorf("%w: %s; put it back, or %s", ErrPartitionMissing, p, without(&t))})
		}
	}
	for _, d := range found {
		index := d.Partition.Index
		if index >= known && (!d.Segments || d.Err != nil && !IsState(t.Name)) {
			continue
		}
		missing(index)
		mine := StoredPartition{Partition: d.Partition, entries: d.entries}
		switch {
		case d.Err != nil:
			mine.Err = Unusable(d.Partition, d.Err)
		case d.Contradicts(t.ID):
			mine.Err = d.BelongsElsewhere(t.ID)
		}
		of = append(of, mine)
		next = index + 1
		if t.Foreign || !IsState(t.Name) {
			t.Partitions = max(t.Partitions, next)
		}
	}
	missing(known)
	return t, of
}

// without returns what to do if the only partition of a topic is lost.
func without(t *Topic) string {
	if t.Tiered || t.Name == storage.TierState {
		return "run 'oncelog repair' with --tier, which keeps the records that are in the bucket"
	}
	if IsState(t.Name) { // Kafka renames directories of topics that it does not know
		return "make the topic anew with Store.CreateTopic if Kafka set it aside (-stray)"
	}
	return "delete the topic"
}

// IsState reports whether a topic is one of the two state topics.
func IsState(name string) bool { return topic.Partition{Topic: name}.Internal() }

// CommonID returns the id that most of the directories with segments have, since one may be
// damaged. If several ids are equally common, it returns that of the first partition.
func CommonID(dirs []PartitionDir) (common checkpoint.TopicID) {
	count := map[checkpoint.TopicID]int{}
	for _, d := range dirs {
		if d.Segments && d.ID != (checkpoint.TopicID{}) {
			count[d.ID]++
		}
	}
	first := int32(math.MaxInt32)
	for _, d := range dirs {
		if n := count[d.ID]; n > count[common] || n > 0 && n == count[common] && d.Partition.Index < first {
			common, first = d.ID, d.Partition.Index
		}
	}
	return common
}

// Deleting reports whether a directory belongs to a topic that is being deleted.
func (m *Manifest) Deleting(d PartitionDir) bool {
	return slices.ContainsFunc(m.Deletions, func(e Deletion) bool {
		return e.Name == d.Partition.Topic && !d.Contradicts(e.ID) && d.Partition.Index < e.Partitions
	})
}

// EqualTopics reports whether two manifests have the same topics.
func EqualTopics(a, b *Manifest) bool {
	return slices.EqualFunc(a.Topics, b.Topics, func(t, u Topic) bool {
		same := t.Name == u.Name && t.ID == u.ID && t.Partitions == u.Partitions && t.Foreign == u.Foreign && t.Compacted == u.Compacted && t.Tiered == u.Tiered
		return same && (t.Config == nil) == (u.Config == nil) && (t.Config == nil || *t.Config == *u.Config)
	})
}

// OneBitApart reports whether the texts of two ids differ in a single bit.
func OneBitApart(a, b checkpoint.TopicID) bool {
	if a == (checkpoint.TopicID{}) || b == (checkpoint.TopicID{}) {
		return false
	}
	x, y, n := a.String(), b.String(), 0
	for i := range min(len(x), len(y)) {
		n += bits.OnesCount8(x[i] ^ y[i])
	}
	return n == 1
}

// EachWrongID calls each for the directories whose id differs in one bit from that of their topic.
func EachWrongID(m *Manifest, dirs []PartitionDir, each func(d PartitionDir, id checkpoint.TopicID)) {
	for _, d := range dirs {
		if i, found := m.Find(d.Partition.Topic); found && OneBitApart(d.ID, m.Topics[i].ID) {
			each(d, m.Topics[i].ID)
		}
	}
}
