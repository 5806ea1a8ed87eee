package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/plant"
)

// consumer is a KIP-848 group. It is what its records say, and changes in applyConsumer only.
type consumer struct {
	epoch, targetEpoch int32
	hash               int64
	members            map[string]*Member
	current            map[string]*Current // of members
	targets            map[string]Partitions
	regexes            map[string]*Resolved

	// Derived from the records:
	owners    map[Partition]string // who has it assigned or is giving it up
	instances map[string]string    // member ids of static members

	// Not in records:
	topics         *Topics // that hash was compared with; nil: none since loading
	resolvedTopics *Topics // that the regular expressions were resolved with, likewise
	resolvedAt     time.Time
}

func newConsumer() *consumer {
	return &consumer{
		members: map[string]*Member{}, current: map[string]*Current{}, targets: map[string]Partitions{}, regexes: map[string]*Resolved{},
		owners: map[Partition]string{}, instances: map[string]string{},
	}
}

// applyConsumer applies a record, and returns what undoes it. A record that deletes something
// unknown does nothing: compaction may have removed what came before.
func (g *Group) applyConsumer(r Record) (undo func()) {
	before := g.consumer
	if g.consumer == nil {
		if r.Value == nil {
			return func() {}
		}
		g.consumer = newConsumer()
	}
	c, name := g.consumer, r.Key.Name
	var change func()
	switch r.Key.Type {
	case TypeEpoch:
		if r.Value == nil { // the last record of a group that is deleted
			g.consumer = nil
			break
		}
		epoch, hash := c.epoch, c.hash
		c.epoch, c.hash = r.Value.(Epoch).Epoch, r.Value.(Epoch).Hash
		change = func() { c.epoch, c.hash = epoch, hash }
	case TypeTargetEpoch:
		epoch := c.targetEpoch
		v, _ := r.Value.(TargetEpoch)
		c.targetEpoch = int32(v)
		change = func() { c.targetEpoch = epoch }
	case TypeMember:
		v, _ := r.Value.(*Member)
		member := c.setMember(name, v)
		change = func() { c.setMember(name, member) }
	case TypeCurrent:
		v, _ := r.Value.(*Current)
		current := c.setCurrent(name, v)
		change = func() { c.setCurrent(name, current) }
	case TypeTarget:
		target, had := c.targets[name]
		if v, ok := r.Value.(Target); ok {
			c.targets[name] = Partitions(v)
		} else {
			delete(c.targets, name)
		}
		change = func() {
			if c.targets[name] = target; !had {
				delete(c.targets, name)
			}
		}
	case TypeRegex:
		v, _ := r.Value.(*Resolved)
		resolved := swap(c.regexes, name, v)
		change = func() { swap(c.regexes, name, resolved) }
	}
	return func() {
		if change != nil {
			change()
		}
		g.consumer = before
	}
}

// swap sets a value, or deletes its key if the value is nil, and returns the value before.
func swap[K comparable, V any](m map[K]*V, key K, value *V) (before *V) {
	before = m[key]
	if m[key] = value; value == nil {
		delete(m, key)
	}
	return before
}

func (c *consumer) setMember(id string, m *Member) (before *Member) {
	before = swap(c.members, id, m)
	if before != nil && before.Instance != "" && c.instances[before.Instance] == id {
		delete(c.instances, before.Instance)
	}
	if m != nil && m.Instance != "" {
		c.instances[m.Instance] = id
	}
	return before
}

func (c *consumer) setCurrent(id string, now *Current) (before *Current) {
	before = swap(c.current, id, now)
	if before != nil {
		for x := range before.held() {
			if c.owners[x] == id {
				delete(c.owners, x)
			}
		}
	}
	c.own(id, now)
	return before
}

func (c *consumer) own(id string, now *Current) {
	if now != nil {
		for x := range now.held() {
			c.owners[x] = id
		}
	}
}

// held iterates over the partitions that no other member can have.
func (c *Current) held() func(func(Partition) bool) {
	return func(yield func(Partition) bool) {
		for n, h := range []Holding{c.Assigned, c.Revoking} {
			if plant.Enabled && plant.Is(plant.RevokingFree) && n > 0 {
				return
			}
			for i := range h {
				if !yield(h[i].Partition) {
					return
				}
			}
		}
	}
}

// index derives the owners once all records are applied. In the log, which may be compacted, a
// partition can seem to have two owners for a while.
func (c *consumer) index() {
	clear(c.owners)
	for _, id := range c.sorted() {
		c.own(id, c.current[id])
	}
}

// sorted returns the ids of the members.
func (c *consumer) sorted() []string { return slices.SortedFunc(maps.Keys(c.members), cmp.Compare) }

// at returns the current assignment of a member; of a new one it is empty.
func (c *consumer) at(id string) *Current {
	if now := c.current[id]; now != nil {
		return now
	}
	return &Current{}
}

// state returns the state of the group.
func (c *consumer) state() State {
	switch {
	case len(c.members) == 0:
		return Empty
	case c.epoch > c.targetEpoch:
		return Assigning
	}
	for id := range c.members {
		if now := c.at(id); now.State != MemberStable || now.Epoch != c.targetEpoch {
			return Reconciling
		}
	}
	return Stable
}

// deleteConsumer deletes the records of the group, in the order of Kafka: if some are lost,
// the rest is still a group.
func (g *Group) deleteConsumer() {
	c := g.consumer
	members := c.sorted()
	for _, t := range []Type{TypeCurrent, TypeTarget} {
		for _, id := range members {
			g.write(Record{Key: Key{t, id}})
		}
	}
	g.write(Record{Key: Key{Type: TypeTargetEpoch}})
	for _, id := range members {
		g.write(Record{Key: Key{TypeMember, id}})
	}
	for _, regex := range slices.Sorted(maps.Keys(c.regexes)) {
		g.write(Record{Key: Key{TypeRegex, regex}})
	}
	g.write(Record{Key: Key{Type: TypeMetadata}})
	g.write(Record{Key: Key{Type: TypeEpoch}})
}
