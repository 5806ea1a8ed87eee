package txn

import (
	"context"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// A transaction looks up its id and each of its partitions once, and keeps what it has found: the id in a handle, and
// the logs in a partitionList. This file alone decides when that has become stale:
//
//	Event                                   What notices it
//	A topic is deleted                      Coordinator.serves, because the store ends the log.
//	A partition is reopened                 The same. That includes the partitions of the transaction log.
//	An id expires, or its record is lost    handle.entryLocked, because the shard marks the entry that it removes.
//	A producer is fenced                    Nothing becomes stale. Each decision compares the epochs in the entry.
//	Another node leads                      Nothing is kept. Each term has its own coordinator.

// handle is a transactional id with the places of its state. A store's producer keeps one, and any other request gets
// its own. It is safe for concurrent use.
type handle struct {
	c     *Coordinator
	id    string
	n     int // the partition of the transaction log that has the id
	shard *shard
	entry *entry // the last result of entryLocked; guarded by the lock of the shard
}

// resolve returns a handle for an id, which need not exist or be valid.
func (c *Coordinator) resolve(id string) handle {
	return handle{c: c, id: id, n: c.statePartitionOf(id), shard: c.shard(id)}
}

// Handle returns the requests for one transactional id.
func (in inside) Handle(id string) *handle { return new(in.Of.resolve(id)) }

// entryLocked returns the entry of the id, or nil if it has none. The caller must hold the lock of the shard.
func (h *handle) entryLocked() *entry {
	invariant.Held(&h.shard.mu)
	if h.entry == nil || h.entry.isForgotten {
		h.entry = h.shard.entries[h.id]
	}
	if invariant.Enabled && h.entry != h.shard.entries[h.id] {
		invariant.Check(false, "the handle of %q has a stale entry", h.id)
	}
	return h.entry
}

// store is implemented by the Participants of a store, which ends a log when that stops serving its partition. Other
// Participants make no such promise, so they are asked each time.
type store interface {
	// OrderLogs is Participants.Barrier for logs that serve their partitions. The log state belongs to the set.
	OrderLogs(ctx context.Context, set []*log.Log, state *log.Log, next []*log.Log) error
	// OpenIDs returns the transactional ids of the store's producers that are open.
	OpenIDs() map[string]bool
}

// serves reports whether a log that was found earlier is certainly still that of its partition. l may be nil.
func (c *Coordinator) serves(l *log.Log) bool {
	return l != nil && c.store != nil && !owner.Inside(l).Ended()
}

// servesAll is serves for all partitions of a list.
func (c *Coordinator) servesAll(list *partitionList) bool {
	for _, l := range list.logs {
		if !c.serves(l) {
			return false
		}
	}
	return len(list.logs) == len(list.names)
}

// logAt is Participants.Partition for partition i of a list.
func (c *Coordinator) logAt(list *partitionList, i int) (*log.Log, error) {
	if i < len(list.logs) && c.serves(list.logs[i]) {
		return list.logs[i], nil
	}
	return c.p.Partition(list.names[i])
}

// partitionList has partitions, with the logs that were found for them.
type partitionList struct {
	names []topic.Partition
	// logs is empty, or has an element for each name. That is nil if the partition was not looked up.
	logs []*log.Log
}

// noPartitions is the empty list. It must not be modified.
var noPartitions = new(partitionList)

var partitionLists = sync.Pool{New: func() any { return new(partitionList) }}

// newPartitionList returns an empty list, to be released after use.
func newPartitionList() *partitionList { return partitionLists.Get().(*partitionList) }

// release ends the use of a list from newPartitionList. The pool must not keep the log of a deleted topic.
func (m *partitionList) release() {
	clear(m.logs)
	m.names = m.names[:0]
	m.logs = m.logs[:0]
	partitionLists.Put(m)
}

// keepLogs gives a sorted list the logs of another one, all of whose partitions it has.
func (m *partitionList) keepLogs(from *partitionList) {
	if slices.Equal(m.names, from.names) { // A producer often adds all its partitions at once, and in their order.
		m.logs = append(m.logs[:0], from.logs...)
		return
	}
	for len(m.logs) < len(m.names) {
		m.logs = append(m.logs, nil)
	}
	at := 0
	for i, l := range from.logs {
		if at == len(m.names) || m.names[at] != from.names[i] { // Usually both lists have the same order.
			at, _ = slices.BinarySearchFunc(m.names, from.names[i], topic.Partition.Compare)
		}
		m.logs[at] = l
		at++
	}
}
