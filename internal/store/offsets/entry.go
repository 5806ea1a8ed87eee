package offsets

import (
	"cmp"
	"slices"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// value is an offset of a record.
type value struct {
	offset      int64
	commitMs    int64
	expireMs    int64 // batch.None: by the retention of groups
	record      int64 // log offset of the record
	metadata    string
	leaderEpoch int32 // batch.None: not known
}

// none is the value of an entry that nothing is committed for.
var none = value{offset: batch.None, commitMs: batch.None, expireMs: batch.None, record: batch.None, leaderEpoch: batch.None}

// set copies the fields of a record. It keeps the string of a text that stays the same.
func (v *value) set(f *grouprecord.Offset, record int64) {
	v.offset, v.leaderEpoch, v.commitMs, v.expireMs, v.record = f.Offset, f.LeaderEpoch, f.CommitMs, f.ExpireMs, record
	if v.metadata != string(f.Metadata) {
		v.metadata = string(f.Metadata)
	}
}

// entry has the offsets of a group for one partition.
type entry struct {
	topic     *topicEntries
	partition int32
	// Invariant: an entry of the table is committed or pending.
	committed value
	pending   *pending // linked list, one of each producer
}

func (e *entry) isCommitted() bool { return e.committed.record >= 0 }
func (e *entry) isLive() bool      { return e.isCommitted() || e.pending != nil }

// pendingOf returns the pending offset of a transaction, or nil.
func (e *entry) pendingOf(x *transaction) *pending {
	for p := e.pending; p != nil; p = p.next {
		if p.of == x {
			return p
		}
	}
	return nil
}

// pending is an offset of an ongoing transaction.
type pending struct {
	value
	entry *entry
	next  *pending // of the entry
	of    *transaction
	at    int // index in of.list
}

// transaction is an ongoing transaction.
type transaction struct {
	producer int64
	list     []*pending
	groups   map[*groupState]struct{} // that it wrote offsets of, also if none is pending any more
}

// topicEntries are the partitions of a topic that a group has offsets for.
type topicEntries struct {
	group   *groupState
	name    string
	entries []*entry // by partition
	// The groups of one topic form a list, which begins in table.byTopic.
	previous, next *topicEntries
}

// find returns the index of a partition in entries, as slices.BinarySearch does.
func (t *topicEntries) find(partition int32) (int, bool) {
	n := len(t.entries)
	if n > 0 && t.entries[n-1].partition < partition { // records are mostly in this order
		return n, false
	}
	return slices.BinarySearchFunc(t.entries, partition, func(e *entry, p int32) int { return cmp.Compare(e.partition, p) })
}

// groupState is one group of the table.
type groupState struct {
	name         string
	topics       []*topicEntries // by name; a map would double the memory of a small group
	transactions int             // ongoing, that wrote offsets of the group
	records      groupRecords    // of the group itself and of its members
}

func (g *groupState) isKnown() bool {
	return len(g.topics) > 0 || g.transactions > 0 || !g.records.isEmpty()
}

// findTopic returns the index of a topic in g.topics, as slices.BinarySearch does.
func findTopic[Name string | []byte](g *groupState, name Name) (int, bool) {
	i := sort.Search(len(g.topics), func(i int) bool { return g.topics[i].name >= string(name) })
	return i, i < len(g.topics) && g.topics[i].name == string(name)
}

// topic returns the entries of a topic, or nil.
func (g *groupState) topic(name string) *topicEntries {
	if i, found := findTopic(g, name); found {
		return g.topics[i]
	}
	return nil
}

// entry returns the entry of a partition, or nil.
func (g *groupState) entry(topic string, partition int32) *entry {
	t := g.topic(topic)
	if t == nil {
		return nil
	}
	if i, found := t.find(partition); found {
		return t.entries[i]
	}
	return nil
}

// any reports whether matches is true of an entry.
func (g *groupState) any(matches func(*entry) bool) bool {
	for _, t := range g.topics {
		if slices.ContainsFunc(t.entries, matches) {
			return true
		}
	}
	return false
}
