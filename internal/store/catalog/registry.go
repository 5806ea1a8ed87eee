package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// registry has the topics and partitions of a catalog as they are in memory. It does no I/O. The catalog
// changes it, and background work only looks things up in it.
type registry struct {
	partitionMap partitionMap // look-up of partitions without a lock
	ids          sync.Map     // the checkpoint.TopicID of each topic's name; written under mu
	closed       atomic.Bool  // written under mu

	mu sync.RWMutex // only the lock of checkpoints is locked after it
	// Guarded by mu. The values are never modified, only replaced.
	topics     map[string]datadir.Topic
	names      map[checkpoint.TopicID]string // of the topics that have an id
	properties map[string]string             // of the manifest
	partitions map[topic.Partition]*partition
	leaving    []*partition // logs of topics whose deletion is not certain yet: they take no appends. Changed with changeMu held too
	retired    log.Metrics  // counters of logs that were closed

	ordered atomic.Pointer[orderedPartitions]
	lookups atomic.Int64 // calls of Partition
}

// Partition returns the open log of a partition. Errors: ErrUnknownPartition; the error with
// which the partition was refused at opening (*log.CorruptionError, batch.ErrLegacyMagic,
// ErrPartitionMissing); log.ErrClosed. With a *log.CorruptionError it may also return a log,
// which is read-only and has what is not damaged.
func (r *registry) Partition(tp topic.Partition) (*log.Log, error) {
	p, err := r.lookUp(tp)
	if err != nil {
		return nil, err
	}
	if p.log == nil {
		return p.around, p.err
	}
	return p.log, nil
}

// Lookups returns how often Partition was called. It only counts with the build tag
// invariants.
func (r *registry) Lookups() int64 { return r.lookups.Load() }

// Width returns how many partitions of a topic are in this directory, 0 if there is no such
// topic. Like Nth it takes no lock and allocates nothing.
func (r *registry) Width(name string) int { return len(r.partitionMap.of(name)) }

// LayoutChanged returns a channel that is closed when a partition is added, replaced or removed. Until then, every
// call returns the same channel. It takes no lock.
func (r *registry) LayoutChanged() <-chan struct{} { return *r.partitionMap.changed.Load() }

// Nth returns the partition of a topic that n others precede, of those in this directory. It
// returns false if there are not so many.
func (r *registry) Nth(name string, n int) (topic.Partition, bool) {
	list := r.partitionMap.of(name)
	if n < 0 || n >= len(list) {
		return topic.Partition{}, false
	}
	return list[n].Partition, true
}

// Total returns how many partitions a topic has, including those in other directories; 0 if
// there is no such topic.
func (r *registry) Total(name string) int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return int(r.topics[name].Partitions)
}

// Each calls do for every partition, in order, with its log or the error with which it was
// refused.
func (r *registry) Each(do func(tp topic.Partition, l *log.Log, err error)) {
	for _, p := range r.inOrder() {
		do(p.Partition, p.log, p.err)
	}
}

// IsRefusal reports whether err wraps the very error with which a partition is refused now.
func (r *registry) IsRefusal(err error) bool {
	var refusals []error
	r.mu.RLock()
	for _, p := range r.partitions {
		if p.log == nil && p.err != nil {
			refusals = append(refusals, p.err)
		}
	}
	r.mu.RUnlock()
	return slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
}

// Topics returns all topics, by name.
func (r *registry) Topics() []TopicInfo {
	r.mu.RLock()
	topics := make([]TopicInfo, 0, len(r.topics))
	for _, t := range r.topics {
		topics = append(topics, r.infoLocked(t))
	}
	r.mu.RUnlock()
	slices.SortFunc(topics, func(a, b TopicInfo) int { return strings.Compare(a.Name, b.Name) })
	return topics
}

// TopicCount returns the number of topics.
func (r *registry) TopicCount() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.topics)
}

// PartitionCount returns the number of partitions.
func (r *registry) PartitionCount() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.partitions)
}

// Strongest returns the strongest level of any topic that has one of its own, or
// DurabilityDefault.
func (r *registry) Strongest() (level log.Durability) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, t := range r.topics {
		if t.Config != nil {
			level = max(level, t.Config.Durability)
		}
	}
	return level
}

// Topic returns one topic. It returns false if there is none of that name.
func (r *registry) Topic(name string) (TopicInfo, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	t, found := r.topics[name]
	if !found {
		return TopicInfo{}, false
	}
	return r.infoLocked(t), true
}

// TopicID returns the id of a topic, which is zero if it has none. It returns false if there is no such topic.
// Readers call it for each fetch, so it takes no lock.
func (r *registry) TopicID(name string) (checkpoint.TopicID, bool) {
	value, _ := r.ids.Load(name)
	id, found := value.(checkpoint.TopicID)
	return id, found
}

// TopicName returns the name of the topic with an id, or "" if there is none.
func (r *registry) TopicName(id checkpoint.TopicID) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.names[id]
}

// lookUp returns a partition without taking a lock.
func (r *registry) lookUp(tp topic.Partition) (*partition, error) {
	if invariant.Enabled {
		r.lookups.Add(1)
	}
	p := r.partitionMap.find(tp)
	switch {
	case r.closed.Load():
		return nil, log.ErrClosed
	case p == nil:
		return nil, fmt.Errorf("%w: %s", ErrUnknownPartition, tp)
	}
	return p, nil
}

// all returns the partitions in order, in a list that the caller may modify.
func (r *registry) all() []*partition { return slices.Clone(r.inOrder()) }

// inOrder returns the partitions in a list that the caller must not modify. It sorts and allocates only after a
// change, so periodic work can call it often.
func (r *registry) inOrder() []*partition {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.inOrderLocked()
}

func (r *registry) inOrderLocked() []*partition {
	layout := r.partitionMap.topics.Load()
	if last := r.ordered.Load(); last != nil && last.layout == layout {
		return last.list
	}
	list := slices.Collect(maps.Values(r.partitions))
	sortPartitions(list)
	r.ordered.Store(&orderedPartitions{layout, list})
	return list
}

// orderedPartitions is a result of inOrder. It is valid until partitionMap replaces its topics.
type orderedPartitions struct {
	layout *map[string][]*partition
	list   []*partition
}

// serving is all for the partitions that take appends.
func (r *registry) serving() []*partition {
	return slices.DeleteFunc(r.all(), func(p *partition) bool { return !p.serves() })
}

// current reports whether p has not been replaced or deleted.
func (r *registry) current(p *partition) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.partitions[p.Partition] == p
}

// byKey returns the partition with a key, or nil.
func (r *registry) byKey(key wal.Key) *partition {
	r.mu.RLock()
	defer r.mu.RUnlock()
	name := r.names[key.Topic]
	if name == "" && len(r.names) < len(r.topics) { // old topics of Kafka have no id
		for _, t := range r.topics {
			if datadir.WALTopicID(t.Name, t.ID) == key.Topic {
				name = t.Name
			}
		}
	}
	if list := r.partitionMap.of(name); key.Partition >= 0 && int(key.Partition) < len(list) {
		return list[key.Partition]
	}
	return nil
}

func (r *registry) keyOf(tp topic.Partition) wal.Key {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return wal.Key{Topic: datadir.WALTopicID(tp.Topic, r.topics[tp.Topic].ID), Partition: tp.Index}
}

func (r *registry) infoLocked(t datadir.Topic) TopicInfo {
	info, here := infoWithoutPartitions(t), r.partitionMap.of(t.Name)
	info.Partitions = slices.Grow(info.Partitions, len(here))
	for _, p := range here {
		info.Partitions = append(info.Partitions, p.Index)
	}
	return info
}

// setTopics replaces the topics and properties that other methods return by those of a
// manifest.
func (r *registry) setTopics(m *datadir.Manifest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.topics = make(map[string]datadir.Topic, len(m.Topics))
	r.names = make(map[checkpoint.TopicID]string, len(m.Topics))
	r.properties = m.Properties
	for _, t := range m.Topics {
		r.enterLocked(t)
	}
	for name := range r.ids.Range {
		if _, exists := r.topics[name.(string)]; !exists {
			r.ids.Delete(name)
		}
	}
}

// enterLocked adds or replaces a topic. It must precede placeLocked, so that a reader that finds a partition also finds its id.
func (r *registry) enterLocked(t datadir.Topic) {
	r.topics[t.Name] = t
	r.ids.Store(t.Name, t.ID)
	if t.ID != (checkpoint.TopicID{}) {
		r.names[t.ID] = t.Name
	}
}

// entry returns a topic as the manifest has it, or the zero value if there is none of that name.
func (r *registry) entry(name string) datadir.Topic {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.topics[name]
}

// namesOf returns the names of the chosen topics, in order. It calls chosen with mu held.
func (r *registry) namesOf(chosen func(datadir.Topic) bool) (names []string) {
	r.mu.RLock()
	for name, t := range r.topics {
		if chosen(t) {
			names = append(names, name)
		}
	}
	r.mu.RUnlock()
	slices.Sort(names)
	return names
}

// partition is a partition with its open log, or with the reason why it has none.
type partition struct {
	topic.Partition
	log     *log.Log // nil if the partition does not serve
	err     error    // why it does not serve
	around  *log.Log // for reading what is not damaged; nil if nothing is damaged or nothing can be read
	visible int64    // the high watermark of the log that Reopen has closed
	missing bool     // the directory is gone, and no file has anything of the partition
	tenure  *Tenure  // of log, or else of the last log that has served; nil if there was none
	seen    seen     // only the maintenance loop uses it
}

// serves reports whether the partition takes appends. A failed one gets no maintenance until it is reopened.
func (p *partition) serves() bool { return p.log != nil && p.log.Failed() == nil }

// abandon closes the log of a partition without writing anything.
func (p *partition) abandon() error {
	switch {
	case p.log != nil:
		return p.log.Abandon()
	case p.around != nil:
		return p.around.Abandon()
	}
	return nil
}

// partitionMap finds the open partition for an append or a read. Readers take no lock, which
// all processors would write to. Changes are made under registry.mu, and copy what they change.
type partitionMap struct {
	topics  atomic.Pointer[map[string][]*partition] // partitions of each topic, ordered by index
	changed atomic.Pointer[chan struct{}]           // is closed when topics is replaced
}

// store replaces the partitions, and wakes the goroutines that wait for that.
func (r *partitionMap) store(next map[string][]*partition) {
	r.topics.Store(&next)
	if last := r.changed.Swap(new(make(chan struct{}))); last != nil {
		close(*last)
	}
}

// find returns the partition of that name, or nil.
func (r *partitionMap) find(tp topic.Partition) *partition {
	list := (*r.topics.Load())[tp.Topic]
	// Most topics have all partitions from 0 on.
	if i := int(tp.Index); i >= 0 && i < len(list) && list[i].Index == tp.Index {
		return list[i]
	}
	i, found := slices.BinarySearchFunc(list, tp.Index, compareIndex)
	if !found {
		return nil
	}
	return list[i]
}

func compareIndex(p *partition, index int32) int { return cmp.Compare(p.Index, index) }

// place adds partitions, and replaces those with the same name.
func (r *partitionMap) place(list ...*partition) {
	next := map[string][]*partition{}
	if now := r.topics.Load(); now != nil {
		next = maps.Clone(*now)
	}
	own := map[string]bool{} // lists that were copied already
	for _, p := range list {
		of := next[p.Topic]
		if !own[p.Topic] {
			of, own[p.Topic] = slices.Clone(of), true
		}
		if i, found := slices.BinarySearchFunc(of, p.Index, compareIndex); found {
			of[i] = p
		} else {
			of = slices.Insert(of, i, p)
		}
		next[p.Topic] = of
	}
	r.store(next)
}

// remove removes a topic.
func (r *partitionMap) remove(name string) {
	next := maps.Clone(*r.topics.Load())
	delete(next, name)
	r.store(next)
}

// of returns the partitions of a topic, ordered by index. The caller must not modify the list.
func (r *partitionMap) of(name string) []*partition { return (*r.topics.Load())[name] }
