package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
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
	owners      map[Partition]string // who has it assigned or is giving it up
	instances   map[string]string    // member ids of static members
	names       map[string]int       // members by the name of a topic that they subscribe to
	expressions map[string]*expression
	classics    int     // members that speak the classic protocol
	support     support // of these
	bytes       int     // in memory

	// Not in records:
	topics     *Topics  // that hash was compared with; nil: none since loading
	unresolved []string // regular expressions that wait for TimerResolve
	assignedAt time.Time
}

func newConsumer() *consumer {
	return &consumer{
		members: map[string]*Member{}, current: map[string]*Current{}, targets: map[string]Partitions{}, regexes: map[string]*Resolved{},
		owners: map[Partition]string{}, instances: map[string]string{},
		names: map[string]int{}, expressions: map[string]*expression{}, support: support{},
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
		v, has := r.Value.(Target)
		target, had := c.setTarget(name, Partitions(v), has)
		change = func() { c.setTarget(name, target, had) }
	case TypeRegex:
		v, _ := r.Value.(*Resolved)
		resolved := c.setResolved(name, v)
		change = func() { c.setResolved(name, resolved) }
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
	c.countRegex(id, c.count(id, before, -1), c.count(id, m, 1))
	return before
}

// count adds a member n times to the counts, and returns its regular expression. The member may be
// nil.
func (c *consumer) count(id string, m *Member, n int) (regex string) {
	if m == nil {
		return ""
	}
	for _, name := range m.Topics {
		addCount(c.names, name, n)
	}
	if m.Classic != nil {
		c.classics += n
		c.support.add(m.Classic.Protocols, n)
	}
	c.bytes += n * m.bytes(id)
	return m.Regex
}

func (c *consumer) setResolved(regex string, r *Resolved) (before *Resolved) {
	before = swap(c.regexes, regex, r)
	c.bytes += r.bytes() - before.bytes()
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
	c.bytes += now.bytes() - before.bytes()
	return before
}

func (c *consumer) setTarget(id string, target Partitions, has bool) (before Partitions, had bool) {
	before, had = c.targets[id]
	if c.targets[id] = target; !has {
		delete(c.targets, id)
	}
	c.bytes += targetOverhead * (len(target) - len(before))
	return before, had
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
		for _, h := range []Holding{c.Assigned, c.Revoking} {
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
	for _, t := range []grouprecord.Type{TypeCurrent, TypeTarget} {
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
