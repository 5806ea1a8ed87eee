package membership

// replaceStatic is the JoinGroup of a static member that has come back. It gets a new id, which
// fences the former one.
func (g *Group) replaceStatic(e *Join, m *classicMember) {
	c := g.classic
	formerID, formerLeader := m.id, c.leader
	g.unpark(m, FencedInstanceID)
	g.cancelAll(formerID)
	delete(c.members, formerID)
	m.id = e.NewID
	c.members[m.id] = m
	if c.leader == formerID {
		c.leader = m.id
	}
	g.set(TimerSession, m.id, e.Session)
	g.park(m, e)
	if c.state != Stable || c.vote() != c.protocol {
		g.rebalance()
		return
	}
	// The assignment stays. A new one would cost a rebalance each time that a member restarts.
	m.join = nil
	a := c.joinedAs(m)
	if a.SkipAssignment = e.SkipsAssignment && a.Leader == m.id; !e.SkipsAssignment {
		a.Leader, a.Members = formerLeader, nil // so that the member does not assign
	}
	g.storeClassic()
	g.answer(e.To, a)
}
