package membership

import (
	"container/list"
	"slices"
	"time"
)

// memberSet has the members of a classic group, and counts of them. With these a request of one
// member need not look at the others.
type memberSet struct {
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

func (s *memberSet) init() {
	s.members, s.pending = map[string]*classicMember{}, map[string]time.Duration{}
	s.instances, s.support = map[string]*classicMember{}, support{}
}

// add adds a member behind the others.
func (s *memberSet) add(m *classicMember) {
	m.place = s.order.PushBack(m)
	s.count(m)
}

func (s *memberSet) remove(m *classicMember) {
	s.order.Remove(m.place)
	s.discount(m)
}

// change calls edit, which may change anything of a member.
func (s *memberSet) change(m *classicMember, edit func()) {
	s.discount(m)
	edit()
	s.count(m)
}

func (s *memberSet) count(m *classicMember) {
	if s.members[m.id] = m; m.instance != "" {
		s.instances[m.instance] = m
	}
	s.support.add(m.protocols, 1)
	if s.bytes += m.bytes(); m.join != nil {
		s.waiting++
	}
}

func (s *memberSet) discount(m *classicMember) {
	if delete(s.members, m.id); s.instances[m.instance] == m {
		delete(s.instances, m.instance)
	}
	s.support.add(m.protocols, -1)
	if s.bytes -= m.bytes(); m.join != nil {
		s.waiting--
	}
}

// takeJoin removes the parked JoinGroup of a member and returns it, or nil.
func (s *memberSet) takeJoin(m *classicMember) *Join {
	e := m.join
	if m.join = nil; e != nil {
		s.waiting--
	}
	return e
}

// assign replaces the assignment of a member.
func (s *memberSet) assign(m *classicMember, assignment []byte) {
	s.bytes += len(assignment) - len(m.assignment)
	m.assignment = assignment
}

// expect adds a pending id.
func (s *memberSet) expect(id string, session time.Duration) {
	s.forget(id)
	s.pending[id] = session
	s.pendingBytes += pendingOverhead + len(id)
}

func (s *memberSet) expects(id string) bool {
	_, is := s.pending[id]
	return is
}

// forget removes an id if it is pending, and reports whether it was.
func (s *memberSet) forget(id string) bool {
	if !s.expects(id) {
		return false
	}
	delete(s.pending, id)
	s.pendingBytes -= pendingOverhead + len(id)
	return true
}

// sorted returns the members in the order of joining.
func (s *memberSet) sorted() []*classicMember {
	all := make([]*classicMember, 0, len(s.members))
	for e := s.order.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(*classicMember))
	}
	return all
}

// firstID returns the id of the member that joined first, or "".
func (s *memberSet) firstID() string {
	if e := s.order.Front(); e != nil {
		return e.Value.(*classicMember).id
	}
	return ""
}

// static returns the member with an instance id, or nil.
func (s *memberSet) static(instance string) *classicMember { return s.instances[instance] }

// joinedAll reports whether nothing more is to be waited for in the join phase.
func (s *memberSet) joinedAll() bool { return s.waiting == len(s.members) && len(s.pending) == 0 }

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
