package membership

import (
	"container/list"
	"slices"
	"time"
)

// roster has the members of a classic group, and counts of them. With these a request of one
// member need not look at the others.
type roster struct {
	members map[string]*classicMember
	pending map[string]time.Duration // ids that were given out and have not joined yet, with their session timeouts

	// Derived from the members:
	order        list.List                 // of joining
	instances    map[string]*classicMember // static members
	support      support
	waiting      int // members whose JoinGroup is parked
	bytes        int // of members
	pendingBytes int
}

func (r *roster) init() {
	r.members, r.pending = map[string]*classicMember{}, map[string]time.Duration{}
	r.instances, r.support = map[string]*classicMember{}, support{}
}

// add adds a member behind the others.
func (r *roster) add(m *classicMember) {
	m.place = r.order.PushBack(m)
	r.count(m)
}

func (r *roster) remove(m *classicMember) {
	r.order.Remove(m.place)
	r.discount(m)
}

// change calls edit, which may change anything of a member.
func (r *roster) change(m *classicMember, edit func()) {
	r.discount(m)
	edit()
	r.count(m)
}

func (r *roster) count(m *classicMember) {
	if r.members[m.id] = m; m.instance != "" {
		r.instances[m.instance] = m
	}
	r.support.add(m.protocols, 1)
	if r.bytes += m.bytes(); m.join != nil {
		r.waiting++
	}
}

func (r *roster) discount(m *classicMember) {
	if delete(r.members, m.id); r.instances[m.instance] == m {
		delete(r.instances, m.instance)
	}
	r.support.add(m.protocols, -1)
	if r.bytes -= m.bytes(); m.join != nil {
		r.waiting--
	}
}

// takeJoin removes the parked JoinGroup of a member and returns it, or nil.
func (r *roster) takeJoin(m *classicMember) *Join {
	e := m.join
	if m.join = nil; e != nil {
		r.waiting--
	}
	return e
}

// assign replaces the assignment of a member.
func (r *roster) assign(m *classicMember, assignment []byte) {
	r.bytes += len(assignment) - len(m.assignment)
	m.assignment = assignment
}

// expect adds a pending id.
func (r *roster) expect(id string, session time.Duration) {
	r.forget(id)
	r.pending[id] = session
	r.pendingBytes += pendingOverhead + len(id)
}

func (r *roster) expects(id string) bool {
	_, is := r.pending[id]
	return is
}

// forget removes an id if it is pending, and reports whether it was.
func (r *roster) forget(id string) bool {
	if !r.expects(id) {
		return false
	}
	delete(r.pending, id)
	r.pendingBytes -= pendingOverhead + len(id)
	return true
}

// sorted returns the members in the order of joining.
func (r *roster) sorted() []*classicMember {
	all := make([]*classicMember, 0, len(r.members))
	for e := r.order.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(*classicMember))
	}
	return all
}

// firstID returns the id of the member that joined first, or "".
func (r *roster) firstID() string {
	if e := r.order.Front(); e != nil {
		return e.Value.(*classicMember).id
	}
	return ""
}

// static returns the member with an instance id, or nil.
func (r *roster) static(instance string) *classicMember { return r.instances[instance] }

// joinedAll reports whether nothing more is to be waited for in the join phase.
func (r *roster) joinedAll() bool { return r.waiting == len(r.members) && len(r.pending) == 0 }

// support has the number of members that support a protocol, by its name.
type support map[string]int

// add counts the protocols of a member, in which no name occurs twice.
func (s support) add(protocols []Protocol, n int) {
	for _, p := range protocols {
		addCount(s, p.Name, n)
	}
}

// first returns the index of the first protocol that so many members support, or -1.
func (s support) first(protocols []Protocol, members int) int {
	return slices.IndexFunc(protocols, func(p Protocol) bool { return s[p.Name] == members })
}

// addCount adds to a count, and deletes it at 0.
func addCount(counts map[string]int, name string, n int) {
	if counts[name] += n; counts[name] == 0 {
		delete(counts, name)
	}
}

// distinct returns the first protocol of each name.
func distinct(protocols []Protocol) (list []Protocol) {
	seen := map[string]bool{}
	for _, p := range protocols {
		if !seen[p.Name] {
			seen[p.Name], list = true, append(list, p)
		}
	}
	return list
}
