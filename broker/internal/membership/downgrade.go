package membership

import "slices"

// canDowngrade reports whether the group may become a classic one: all members are classic, and
// one batch can hold the change. A group that is too large for that goes on as it is.
func (g *Group) canDowngrade() bool {
	c := g.consumer
	if len(c.members) == 0 || c.classics < len(c.members) || g.env.Config.NoDowngrade {
		return false
	}
	const ofGroup, ofMember = 5, 3 // records
	left := g.batchLeft() - ofGroup*(g.keyBytes("")+classicHeadBytes)
	for id := range c.members {
		if left -= ofMember * g.keyBytes(id); left < 0 {
			return false
		}
	}
	for regex := range c.regexes {
		left -= g.keyBytes(regex)
	}
	return left >= 0
}

// downgrade makes the group a stable classic one, in the generation that its epoch says. The
// record names no members: after a crash they could not know that others have left. The caller
// has them join again, or stores the group.
func (g *Group) downgrade() {
	members, generation := g.consumer.downgraded(g.env.Topics), g.consumer.epoch
	g.deleteConsumer()
	g.write(Record{Key{Type: TypeClassic}, &ClassicGroup{ProtocolType: protocolConsumer, Generation: generation, Changed: g.env.Now}})
	c := g.classic
	for _, m := range members {
		c.add(m)
		for _, kind := range []TimerKind{TimerRevoke, TimerRejoin, TimerFirstSync} {
			g.cancel(kind, m.id)
		}
	}
	c.protocol, c.state, c.leader = c.vote(), Stable, c.firstID()
	g.cancel(TimerResolve, "")
}

// downgradeFor downgrades the group for a static member that has replaced its last KIP-848 member.
// If the group was settled and stays so, the other members notice nothing.
func (g *Group) downgradeFor(e *Join, id string, settled bool) {
	g.downgrade()
	c := g.classic
	m := c.members[id]
	// The JoinGroup of each member was answered with its first protocol.
	if !settled || slices.ContainsFunc(c.sorted(), func(o *classicMember) bool { return o.protocols[0].Name != c.protocol }) {
		g.park(m, e)
		g.rebalance()
		return
	}
	c.leader = id // only a member that knows that it leads looks for new partitions
	g.keepAssignment(e, m, "")
}

// downgraded returns the members, which all speak the classic protocol, as those of a classic
// group.
func (c *consumer) downgraded(topics *Topics) (all []*classicMember) {
	for _, id := range c.sorted() {
		m := c.members[id]
		all = append(all, &classicMember{
			id: id, instance: m.Instance, clientID: m.ClientID, clientHost: m.ClientHost,
			session: m.Classic.Session, rebalance: m.Rebalance, protocols: m.Classic.Protocols,
			assignment: m.assignment(NewPartitions(slices.Collect(c.at(id).held())), topics), synced: true,
		})
	}
	return all
}
