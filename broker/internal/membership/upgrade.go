package membership

import "fmt"

// upgraded is a member of a classic group as one of a KIP-848 group.
type upgraded struct {
	id       string
	member   *Member
	assigned Partitions
}

// checkUpgrade returns the answer to a KIP-848 member that cannot join a classic group with
// members, or nil.
func (g *Group) checkUpgrade() *ConsumerHeard {
	c := g.classic
	switch {
	case g.env.Config.NoUpgrade:
		return bad(GroupIDNotFound, "Group %s is not a consumer group.", g.Name)
	case c.protocolType != protocolConsumer:
		return bad(GroupIDNotFound, "Group %s is not a consumer group.", g.Name)
	case g.env.Config.full(len(c.members)):
		return bad(GroupIDNotFound, "Group %s is not a consumer group: it has too many members to become one.", g.Name)
	}
	if _, err := c.upgraded(g.env.Topics); err != nil {
		return bad(GroupIDNotFound, "Group %s is not a consumer group, and cannot become one: %v.", g.Name, err)
	}
	return nil
}

// upgraded returns the members of a classic group as those of a KIP-848 group.
func (c *classic) upgraded(topics *Topics) (all []upgraded, err error) {
	taken, owned := map[Partition]bool{}, []Partitions(nil)
	take := func(p Partitions) Partitions { // a leader may assign a partition twice
		return p.filter(func(x Partition) bool {
			free := !taken[x]
			taken[x] = true
			return free
		})
	}
	for _, m := range c.sorted() {
		metadata := m.metadata(c.protocol)
		if metadata == nil && len(m.protocols) > 0 {
			metadata = m.protocols[0].Metadata
		}
		s, err := readSubscription(metadata, topics)
		if err != nil {
			return nil, fmt.Errorf("subscription of member %s: %w", m.id, err)
		}
		assigned, err := readAssignment(m.assignment, topics)
		if err != nil {
			return nil, fmt.Errorf("assignment of member %s: %w", m.id, err)
		}
		all = append(all, upgraded{m.id, &Member{
			Instance: m.instance, Rack: s.rack, ClientID: m.clientID, ClientHost: m.clientHost, Topics: s.topics, Rebalance: m.rebalance,
			Classic: &ClassicMembership{m.session, m.protocols},
		}, take(assigned)})
		owned = append(owned, s.owned)
	}
	// A member that lost the answer with its assignment still reads what it had when it joined.
	for i := range all {
		all[i].assigned = all[i].assigned.plus(take(owned[i]))
	}
	return all, nil
}

// upgrade makes a classic group a KIP-848 group. Its members keep their partitions, and go on
// with the classic protocol.
func (g *Group) upgrade() {
	c := g.classic
	members, _ := c.upgraded(g.env.Topics) // checked before
	for _, m := range c.sorted() {
		g.unpark(m, RebalanceInProgress)
	}
	for id := range c.pending {
		g.cancelAll(id)
	}
	g.cancel(TimerJoin, "")
	g.cancel(TimerSync, "")
	g.write(Record{Key: Key{Type: TypeClassic}})
	for _, m := range members {
		g.write(Record{Key{TypeMember, m.id}, m.member})
	}
	g.write(Record{Key{Type: TypeEpoch}, Epoch{Epoch: c.generation}})
	for _, m := range members {
		g.write(Record{Key{TypeTarget, m.id}, Target(m.assigned)})
	}
	g.write(Record{Key{Type: TypeTargetEpoch}, TargetEpoch(c.generation)})
	for _, m := range members {
		now := &Current{Epoch: c.generation, Previous: c.generation}
		now.Assigned = now.hold(m.assigned)
		g.write(Record{Key{TypeCurrent, m.id}, now})
		g.set(TimerSession, m.id, m.member.Classic.Session)
	}
}
