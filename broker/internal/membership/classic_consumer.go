package membership

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/plant"
)

// Members of a KIP-848 group may speak the classic protocol. The coordinator is their leader: it
// answers each request at once, and has them join again when there is something new.

// session returns the session timeout of a member.
func (m *Member) session(config *Config) time.Duration {
	if m.Classic != nil {
		return m.Classic.Session
	}
	return config.ConsumerSession
}

// assignment returns partitions in the format of a classic member.
func (m *Member) assignment(p Partitions, topics *Topics) []byte {
	version := int16(0)
	if len(m.Classic.Protocols) > 0 {
		if s, err := readSubscription(m.Classic.Protocols[0].Metadata, topics); err == nil {
			version = s.version
		}
	}
	return appendAssignment(version, p, topics)
}

// checkClassic returns the code for a request of a classic member that is not one.
func (c *consumer) checkClassic(id, instance string) Code {
	if instance != "" {
		switch owner := c.instances[instance]; {
		case owner == "":
			return UnknownMemberID
		case owner != id:
			return FencedInstanceID
		}
	}
	if m := c.members[id]; m == nil || m.Classic == nil {
		return UnknownMemberID
	}
	return OK
}

// supports reports whether all classic members know one of the protocols.
func (c *consumer) supports(e *Join) bool {
	if e.ProtocolType != protocolConsumer || len(e.Protocols) == 0 {
		return false
	}
	others := newClassic()
	for id, m := range c.members {
		if m.Classic != nil {
			others.members[id] = &classicMember{id: id, protocols: m.Classic.Protocols}
		}
	}
	others.protocolType = protocolConsumer
	return others.supports(e.ProtocolType, e.Protocols)
}

func (g *Group) joinConsumer(e *Join) {
	c := g.consumer
	s, err := readSubscription(firstMetadata(e.Protocols), g.env.Topics)
	owner := c.instances[e.InstanceID]
	switch known := c.members[e.MemberID]; {
	case !c.supports(e) || err != nil:
		g.refuseJoin(e, InconsistentProtocol)
		return
	case e.MemberID != "" && owner != "" && owner != e.MemberID:
		g.refuseJoin(e, FencedInstanceID)
		return
	case known != nil && known.Classic == nil, e.MemberID != "" && !c.hasAll(e.MemberID, s.owned):
		g.refuseJoin(e, UnknownMemberID)
		return
	case known == nil && owner == "" && g.env.Config.full(len(c.members)):
		g.refuseJoin(e, GroupMaxSizeReached)
		return
	case e.MemberID == "" && e.InstanceID == "" && e.NeedsID:
		g.answer(e.To, Joined{Code: MemberIDRequired, Generation: -1, MemberID: e.NewID})
		return
	}
	id := e.MemberID
	if id == "" {
		id = e.NewID
		g.replaceInstance(e.InstanceID, id)
	}
	member := &Member{
		Instance: e.InstanceID, Rack: s.rack, ClientID: e.ClientID, ClientHost: e.ClientHost, Topics: s.topics, Rebalance: e.Rebalance,
		Classic: &ClassicMembership{e.Session, e.Protocols},
	}
	if owner != "" && g.lastUpgraded(id) {
		g.write(Record{Key{TypeMember, id}, member})
		g.downgrade()
		e.MemberID = id
		g.joinClassic(e)
		return
	}
	// Kafka ignores what a member has if that is of another generation. The member may have lost
	// an answer, and still read those partitions.
	g.advance(id, member, append(Partitions{}, s.owned...))
	g.set(TimerSession, id, e.Session)
	g.set(TimerFirstSync, id, e.Rebalance)
	g.cancel(TimerRejoin, id)
	g.answer(e.To, Joined{Generation: c.at(id).Epoch, ProtocolType: protocolConsumer, Protocol: e.Protocols[0].Name, MemberID: id})
}

// hasAll reports whether a member has what it says. One that was silent for too long may believe
// to have partitions that others have by now: it must give them up before it joins again.
func (c *consumer) hasAll(id string, owned Partitions) bool {
	return plant.Enabled && plant.Is(plant.FormerJoins) ||
		!slices.ContainsFunc(owned, func(p Partition) bool { return c.owners[p] != id })
}

// lastUpgraded reports whether a member is the only one that speaks KIP-848, and the group may
// become a classic one without it.
func (g *Group) lastUpgraded(id string) bool {
	c := g.consumer
	if c.members[id] == nil || c.members[id].Classic != nil || g.env.Config.NoDowngrade {
		return false
	}
	for other, m := range c.members {
		if other != id && m.Classic == nil {
			return false
		}
	}
	return true
}

func firstMetadata(p []Protocol) []byte {
	if len(p) == 0 {
		return nil
	}
	return p[0].Metadata
}

func (g *Group) syncConsumer(e *Sync) {
	c := g.consumer
	code := c.checkClassic(e.MemberID, e.InstanceID)
	now, m := c.at(e.MemberID), c.members[e.MemberID]
	switch {
	case code != OK:
	case e.Generation != now.Epoch:
		code = IllegalGeneration
	case e.ProtocolType != "" && e.ProtocolType != protocolConsumer || e.Protocol != "" && e.Protocol != m.Classic.Protocols[0].Name:
		code = InconsistentProtocol
	case c.epoch > now.Epoch && now.State != MemberUnrevoked:
		code = RebalanceInProgress
	}
	if code != OK {
		g.answer(e.To, Synced{Code: code})
		return
	}
	g.cancel(TimerFirstSync, e.MemberID)
	g.set(TimerSession, e.MemberID, m.Classic.Session)
	g.answer(e.To, Synced{
		ProtocolType: protocolConsumer, Protocol: m.Classic.Protocols[0].Name,
		Assignment: m.assignment(now.Assigned.partitions(), g.env.Topics),
	})
}

// heartbeatConsumer returns the code for a heartbeat of a classic member: it is to join again if
// the group has a new epoch, or if it must give partitions up or can get some.
func (g *Group) heartbeatConsumer(e *Heartbeat) Code {
	c := g.consumer
	if code := c.checkClassic(e.MemberID, e.InstanceID); code != OK {
		return code
	}
	now, m := c.at(e.MemberID), c.members[e.MemberID]
	if e.Generation != now.Epoch {
		return IllegalGeneration
	}
	g.set(TimerSession, e.MemberID, m.Classic.Session)
	if now.Epoch >= c.epoch && (now.State == MemberStable || now.State == MemberUnreleased && c.next(e.MemberID, now, nil).equal(now)) {
		return OK
	}
	if !g.isSet(TimerRejoin, e.MemberID) {
		g.set(TimerRejoin, e.MemberID, m.Rebalance)
	}
	return RebalanceInProgress
}

// leaveConsumer removes classic members, and static ones that an administrator names.
func (g *Group) leaveConsumer(members []Leaving) []Code {
	c, codes := g.consumer, make([]Code, len(members))
	var removed []string
	for i, l := range members {
		if owner := c.instances[l.InstanceID]; l.MemberID == "" && owner != "" {
			l.MemberID = owner
		}
		if codes[i] = c.checkClassic(l.MemberID, l.InstanceID); codes[i] == OK {
			removed = append(removed, l.MemberID)
		}
	}
	if len(removed) > 0 {
		g.removeConsumers(removed)
	}
	return codes
}
