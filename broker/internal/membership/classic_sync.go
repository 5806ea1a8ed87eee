package membership

// Sync is a SyncGroup request.
type Sync struct {
	To                     any
	MemberID, InstanceID   string
	Generation             int32
	ProtocolType, Protocol string            // "": not given
	Assignments            map[string][]byte // by member id, from the leader
}

// Synced answers a Sync.
type Synced struct {
	Code                   Code
	ProtocolType, Protocol string
	Assignment             []byte
}

func (Synced) Failed(code Code) Body { return Synced{Code: code} }

// refuseSync answers the parked SyncGroup of a member with a code.
func (g *Group) refuseSync(m *classicMember, code Code) {
	g.answer(m.sync.To, Synced{Code: code})
	m.sync = nil
}

func (e *Sync) step(g *Group) {
	if g.Name == "" {
		g.answer(e.To, Synced{Code: InvalidGroupID})
		return
	}
	if g.consumer != nil {
		g.syncConsumer(e)
		return
	}
	c := g.classic
	if code := c.checkSync(e); code != OK {
		g.answer(e.To, Synced{Code: code})
		return
	}
	m := c.members[e.MemberID]
	m.synced = true
	if c.state == Stable {
		g.syncAnswer(e, m)
		return
	}
	if m.sync != nil { // sent again over another connection
		g.refuseSync(m, RebalanceInProgress)
	}
	if m.sync = e; m.id != c.leader {
		*e = Sync{To: e.To} // the rest is not counted as memory of the group
		return
	}
	if code := g.admit(e.bytes(c)); code != OK {
		g.refuseSync(m, code)
		g.set(TimerSession, m.id, m.session)
		g.rebalance()
		return
	}
	c.state, c.changed, c.void = Stable, g.env.Now, false
	for _, o := range c.sorted() {
		if c.assign(o, e.Assignments[o.id]); o.sync != nil {
			g.syncAnswer(o.sync, o)
			o.sync = nil
		}
	}
	g.storeClassic()
	g.undo = append(g.undo, g.rebalance)
}

// bytes returns what the assignments take in memory before and after the request of the leader.
func (e *Sync) bytes(c *classic) (before, after int) {
	for id, m := range c.members {
		before, after = before+len(m.assignment), after+len(e.Assignments[id])
	}
	return before, after
}

func (g *Group) syncAnswer(e *Sync, m *classicMember) {
	g.set(TimerSession, m.id, m.session)
	g.answer(e.To, Synced{ProtocolType: g.classic.protocolType, Protocol: g.classic.protocol, Assignment: m.assignment})
}

// checkSync returns the code for a SyncGroup that is not of this generation.
func (c *classic) checkSync(e *Sync) Code {
	if c == nil {
		return UnknownMemberID
	}
	if c.restored && e.Generation > c.generation {
		// The coordinator answered a JoinGroup and stopped before the leader's SyncGroup. Kafka
		// answers 22 or 25 then, which some clients report as an error. All join again after 27.
		return RebalanceInProgress
	}
	if code := c.check(e.MemberID, e.InstanceID); code != OK {
		return code
	}
	switch {
	case e.Generation != c.generation:
		return IllegalGeneration
	case e.ProtocolType != "" && e.ProtocolType != c.protocolType || e.Protocol != "" && e.Protocol != c.protocol:
		return InconsistentProtocol
	case c.state == Preparing:
		return RebalanceInProgress
	}
	return OK
}

// Heartbeat is a Heartbeat request.
type Heartbeat struct {
	To                   any
	MemberID, InstanceID string
	Generation           int32
}

// Coded answers a request with nothing but a code.
type Coded struct{ Code Code }

func (Coded) Failed(code Code) Body { return Coded{code} }

func (e *Heartbeat) step(g *Group) {
	switch {
	case g.Name == "":
		g.answer(e.To, Coded{InvalidGroupID})
	case g.consumer != nil:
		g.answer(e.To, Coded{g.heartbeatConsumer(e)})
	default:
		g.answer(e.To, Coded{g.heartbeatClassic(e)})
	}
}

func (g *Group) heartbeatClassic(e *Heartbeat) Code {
	c := g.classic
	if c == nil {
		return UnknownMemberID
	}
	if code := c.check(e.MemberID, e.InstanceID); code != OK {
		return code
	}
	if e.Generation != c.generation {
		return IllegalGeneration
	}
	m := c.members[e.MemberID]
	if g.set(TimerSession, m.id, m.session); c.state == Preparing {
		return RebalanceInProgress
	}
	return OK
}
