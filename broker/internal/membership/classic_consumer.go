package membership

import (
	"cmp"
	"slices"
	"time"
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

// check returns the code for a request that names no member.
func (c *consumer) check(id, instance string) Code {
	if instance != "" {
		switch owner := c.instances[instance]; {
		case owner == "":
			return UnknownMemberID
		case owner != id:
			return FencedInstanceID
		}
	}
	if c.members[id] == nil {
		return UnknownMemberID
	}
	return OK
}

// checkClassic returns the code for a request of a classic member that is not one.
func (c *consumer) checkClassic(id, instance string) Code {
	code := c.check(id, instance)
	if code == OK && c.members[id].Classic == nil {
		return UnknownMemberID
	}
	return code
}

// supports reports whether all classic members know one of the protocols.
func (c *consumer) supports(e *Join) bool {
	return e.ProtocolType == protocolConsumer && c.support.first(e.Protocols, c.classics) >= 0
}

func (g *Group) joinConsumer(e *Join) {
	c := g.consumer
	s, err := readSubscription(firstMetadata(e.Protocols), g.env.Topics)
	if err != nil {
		g.answer(e.To, Joined{}.Failed(InconsistentProtocol))
		return
	}
	id, member := cmp.Or(e.MemberID, e.NewID), &Member{
		Instance: e.InstanceID, Rack: s.rack, ClientID: e.ClientID, ClientHost: e.ClientHost, Topics: s.topics, Rebalance: e.Rebalance,
		Classic: &ClassicMembership{e.Session, e.Protocols},
	}
	code := g.checkJoinConsumer(e, s.owned)
	if code == OK {
		code = g.admitMember(id, member)
	}
	if code != OK {
		g.answer(e.To, Joined{}.Failed(code))
		return
	}
	if e.MemberID == "" && e.InstanceID == "" && e.NeedsID {
		g.answer(e.To, Joined{Code: MemberIDRequired, Generation: -1, MemberID: e.NewID})
		return
	}
	former, epoch := c.members[c.instances[e.InstanceID]], c.epoch
	g.replaceInstance(e.InstanceID, id)
	// Kafka ignores what a member has if that is of another generation. The member may have lost
	// an answer, and still read those partitions.
	g.advance(id, member, append(Partitions{}, s.owned...), false)
	g.set(TimerSession, id, e.Session)
	if former != nil && former.Classic == nil && g.canDowngrade() {
		g.downgradeFor(e, id, c.epoch == epoch && c.state() == Stable)
		return
	}
	g.set(TimerFirstSync, id, e.Rebalance)
	g.cancel(TimerRejoin, id)
	g.answer(e.To, Joined{Generation: c.at(id).Epoch, ProtocolType: protocolConsumer, Protocol: e.Protocols[0].Name, MemberID: id})
}

// checkJoinConsumer returns the code for a JoinGroup that is refused.
func (g *Group) checkJoinConsumer(e *Join, owned Partitions) Code {
	c := g.consumer
	switch known, owner := c.members[e.MemberID], c.instances[e.InstanceID]; {
	case !c.supports(e):
		return InconsistentProtocol
	case e.MemberID != "" && owner != "" && owner != e.MemberID:
		return FencedInstanceID
	case known != nil && known.Classic == nil, e.MemberID != "" && !c.hasAll(e.MemberID, owned):
		return UnknownMemberID
	case known == nil && owner == "" && g.env.Config.full(len(c.members)):
		return GroupMaxSizeReached
	case e.MemberID != "" && e.InstanceID != "" && owner == "": // A static member that was removed needs a new id.
		return UnknownMemberID
	}
	return OK
}

// hasAll reports whether a member has what it says. One that was silent for too long may believe
// to have partitions that others have by now: it must give them up before it joins again.
func (c *consumer) hasAll(id string, owned Partitions) bool {
	return !slices.ContainsFunc(owned, func(p Partition) bool { return c.owners[p] != id })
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

// leaveConsumer removes classic members, and members of either protocol that an administrator
// names.
func (g *Group) leaveConsumer(members []Leaving) []Code {
	c, codes := g.consumer, make([]Code, len(members))
	var removed []string
	seen := map[string]bool{}
	for i, l := range members {
		if l.MemberID == "" {
			l.MemberID = c.instances[l.InstanceID]
		}
		if codes[i] = c.check(l.MemberID, l.InstanceID); codes[i] == OK && !seen[l.MemberID] {
			seen[l.MemberID], removed = true, append(removed, l.MemberID)
		}
	}
	if len(removed) > 0 {
		g.removeConsumers(removed)
	}
	return codes
}
