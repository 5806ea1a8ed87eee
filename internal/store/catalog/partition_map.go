package catalog

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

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
