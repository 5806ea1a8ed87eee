package membership

import (
	"maps"
	"slices"
)

// rebalance starts the join phase, or ends it if it runs and all members have joined.
func (g *Group) rebalance() {
	c := g.classic
	if c.state == Preparing {
		if !c.initial && c.joinedAll() {
			g.endJoin()
		}
		return
	}
	for _, m := range c.sorted() {
		if m.sync != nil {
			g.refuseSync(m, RebalanceInProgress)
			g.set(TimerSession, m.id, m.session) // it could send no heartbeat so far
		}
	}
	g.cancel(TimerSync, "")
	c.void = c.void || c.state == Completing
	c.initial, c.state = c.state == Empty, Preparing
	if !c.initial {
		g.set(TimerJoin, "", c.rebalanceTimeout())
		if c.joinedAll() {
			g.endJoin()
		}
		return
	}
	// Consumers mostly start together: a little patience saves rebalances.
	c.grown, c.delay = false, g.env.Config.InitialDelay
	if c.remaining = max(c.rebalanceTimeout()-c.delay, 0); c.delay <= 0 {
		g.endJoin()
		return
	}
	g.set(TimerJoin, "", c.delay)
}

// joinTimeout is called when the time of the join phase is over.
func (g *Group) joinTimeout() {
	c := g.classic
	if c.state != Preparing {
		return
	}
	if c.initial && c.grown && c.remaining > 0 {
		next := min(g.env.Config.InitialDelay, c.remaining)
		c.grown, c.remaining, c.delay = false, max(c.remaining-c.delay, 0), next
		g.set(TimerJoin, "", next)
		return
	}
	g.endJoin()
}

// endJoin begins the next generation with the members that have joined. Static members stay
// until their session ends, unless the leader would get no subscription for them.
func (g *Group) endJoin() {
	c := g.classic
	for _, m := range c.sorted() {
		if m.join == nil && (m.instance == "" || m.isBare) {
			g.dropClassic(m)
		}
	}
	if len(c.members) > 0 && !c.elect() {
		g.set(TimerJoin, "", max(c.rebalanceTimeout(), retryInterval))
		return
	}
	g.cancel(TimerJoin, "")
	c.generation++
	c.restored = false
	if len(c.members) == 0 {
		c.protocol, c.leader, c.state = "", "", Empty
		c.changed = g.env.Now
		g.storeEmpty()
		return
	}
	c.protocol, c.state = c.vote(), Completing
	for _, m := range c.sorted() {
		m.isNew, m.synced = false, false
		if e := c.takeJoin(m); e != nil {
			g.answer(e.To, c.joinedAs(m))
		}
		g.set(TimerSession, m.id, m.session)
	}
	g.set(TimerSync, "", c.rebalanceTimeout())
}

// storeEmpty stores that the last member is gone. If the record is refused, it is written again:
// the log still names members, which would keep the offsets of the group for ever.
func (g *Group) storeEmpty() {
	g.storeClassic()
	g.undo = append(g.undo, func() { g.set(TimerStore, "", retryInterval) })
}

// syncTimeout removes the members that sent no SyncGroup since their JoinGroup was answered.
func (g *Group) syncTimeout() {
	removed := false
	for _, m := range g.classic.sorted() {
		if !m.synced {
			g.dropClassic(m)
			removed = true
		}
	}
	if removed {
		g.rebalance()
	}
}

// dropClassic removes a member. The caller starts the rebalance.
func (g *Group) dropClassic(m *classicMember) {
	c := g.classic
	g.unpark(m, UnknownMemberID)
	g.cancelAll(m.id)
	if c.remove(m); c.leader == m.id {
		c.leader = c.firstID()
	}
}

// unpark answers the parked requests of a member with a code.
func (g *Group) unpark(m *classicMember, code Code) {
	if e := g.classic.takeJoin(m); e != nil {
		g.refuseJoin(e, code)
	}
	if m.sync != nil {
		g.refuseSync(m, code)
	}
}

// classicFired is called when a timer has run out.
func (g *Group) classicFired(e Fired) {
	c := g.classic
	switch e.Kind {
	case TimerJoin:
		g.joinTimeout()
	case TimerSync:
		g.syncTimeout()
	case TimerStore:
		if c.state == Empty {
			g.storeEmpty()
		}
	case TimerSession:
		m := c.members[e.Member]
		switch {
		case c.forget(e.Member):
			if c.state == Preparing {
				g.rebalance()
			}
		case m == nil:
		case !m.isNew && (m.join != nil || m.sync != nil): // it waits for us, not we for it
			g.set(TimerSession, m.id, max(m.session, retryInterval))
		default:
			g.dropClassic(m)
			g.rebalance()
		}
	}
}

// restoreClassicTimers sets the timers that the group lacks.
func (g *Group) restoreClassicTimers() {
	c := g.classic
	for _, m := range c.sorted() {
		if !g.isSet(TimerSession, m.id) {
			g.set(TimerSession, m.id, m.session)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.pending)) {
		if !g.isSet(TimerSession, id) {
			g.set(TimerSession, id, c.pending[id])
		}
	}
	if c.state == Preparing && !g.isSet(TimerJoin, "") {
		g.set(TimerJoin, "", c.rebalanceTimeout())
	}
	if c.state == Completing && !g.isSet(TimerSync, "") {
		g.set(TimerSync, "", c.rebalanceTimeout())
	}
}
