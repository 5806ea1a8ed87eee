package membership

// Leave is a LeaveGroup request, for one member or several.
type Leave struct {
	To      any
	Members []Leaving
}

// Leaving names a member to be removed. An administrator names a static member by its instance
// id alone.
type Leaving struct{ MemberID, InstanceID string }

// Left answers a Leave.
type Left struct {
	Code  Code   // of the whole request
	Codes []Code // by member of the request
}

// Failed returns the answer with a code instead.
func (Left) Failed(code Code) Body { return Left{Code: code} }

func (e *Leave) step(g *Group) {
	if g.Name == "" {
		g.answer(e.To, Left{Code: InvalidGroupID})
		return
	}
	if g.consumer != nil {
		g.answer(e.To, Left{Codes: g.leaveConsumer(e.Members)})
		return
	}
	codes, before := make([]Code, len(e.Members)), 0
	if g.classic != nil {
		before = len(g.classic.members)
	}
	for i, m := range e.Members {
		codes[i] = g.leaveClassic(m)
	}
	g.answer(e.To, Left{Codes: codes})
	if c := g.classic; c != nil && (len(c.members) < before || c.state == Preparing) {
		g.rebalance()
	}
}

// leaveClassic removes a member. The caller starts the rebalance.
func (g *Group) leaveClassic(l Leaving) Code {
	c := g.classic
	if c == nil {
		return UnknownMemberID
	}
	if c.forget(l.MemberID) {
		g.cancelAll(l.MemberID)
		return OK
	}
	if m := c.static(l.InstanceID); m != nil && l.MemberID == "" {
		l.MemberID = m.id
	}
	if code := c.check(l.MemberID, l.InstanceID); code != OK {
		return code
	}
	g.dropClassic(c.members[l.MemberID])
	return OK
}
