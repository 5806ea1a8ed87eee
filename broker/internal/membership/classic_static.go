package membership

// replaceStatic is the JoinGroup of a static member that has come back. It gets a new id, which
// fences the former one.
func (g *Group) replaceStatic(e *Join, m *classicMember) {
	c := g.classic
	formerID, formerLeader := m.id, c.leader
	g.unpark(m, FencedInstanceID)
	g.cancelAll(formerID)
	c.change(m, func() { m.id = e.NewID })
	if c.leader == formerID {
		c.leader = m.id
	}
	g.set(TimerSession, m.id, e.Session)
	g.park(m, e)
	if c.state != Stable || c.vote() != c.protocol {
		g.rebalance()
		return
	}
	c.takeJoin(m)
	g.keepAssignment(e, m, formerLeader)
}

// keepAssignment answers the JoinGroup of a static member without a rebalance, which would
// otherwise follow each restart of a member. A client that cannot be asked not to assign gets
// the id of another leader.
func (g *Group) keepAssignment(e *Join, m *classicMember, otherLeader string) {
	a := g.classic.joinedAs(m)
	if a.SkipAssignment = e.SkipsAssignment && a.Leader == m.id; !e.SkipsAssignment {
		a.Leader, a.Members = otherLeader, nil
	}
	g.storeClassic()
	g.answer(e.To, a)
}
