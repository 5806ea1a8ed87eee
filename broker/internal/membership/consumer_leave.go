package membership

import "github.com/oncelog/oncelog/internal/store/grouprecord"

// removeConsumers removes members. If only classic members are left, the group becomes a classic
// one.
func (g *Group) removeConsumers(ids []string) {
	c := g.consumer
	for _, id := range ids {
		regex := c.members[id].Regex
		g.deleteMember(id)
		g.dropRegex(regex)
	}
	if g.canDowngrade() {
		g.downgrade()
		g.rebalance()
		return
	}
	g.refresh(true)
	if len(c.members) == 0 {
		g.write(Record{Key{Type: TypeTargetEpoch}, TargetEpoch(c.epoch)})
	}
}

// deleteMember deletes the records of a member.
func (g *Group) deleteMember(id string) {
	for _, t := range []grouprecord.Type{TypeCurrent, TypeTarget, TypeMember} {
		g.write(Record{Key: Key{t, id}})
	}
	g.cancelAll(id)
}

// takeOver gives a static member that has come back with another id what it had before.
func (g *Group) takeOver(e *ConsumerHeartbeat) {
	if e.InstanceID != nil {
		g.replaceInstance(*e.InstanceID, e.MemberID)
	}
}

// replaceInstance moves the records of a static member to another member id.
func (g *Group) replaceInstance(instance, id string) {
	c := g.consumer
	if c == nil || c.instances[instance] == "" || c.instances[instance] == id {
		return
	}
	former := c.instances[instance]
	member, target, now := c.members[former], c.targets[former], *c.at(former)
	now.Epoch = EpochJoin
	g.deleteMember(former)
	g.write(Record{Key{TypeMember, id}, member})
	g.write(Record{Key{TypeTarget, id}, Target(target)})
	g.write(Record{Key{TypeCurrent, id}, &now})
}

// consumerFired is called when a timer has run out.
func (g *Group) consumerFired(e Fired) {
	switch {
	case e.Kind == TimerResolve:
		g.resolve()
	case g.consumer.members[e.Member] != nil:
		g.removeConsumers([]string{e.Member})
	}
}

// restoreConsumerTimers sets the timers that members lack.
func (g *Group) restoreConsumerTimers() {
	c := g.consumer
	for _, id := range c.sorted() {
		m := c.members[id]
		if !g.isSet(TimerSession, id) {
			g.set(TimerSession, id, m.session(g.env.Config))
		}
		if c.at(id).State == MemberUnrevoked && m.Classic == nil && !g.isSet(TimerRevoke, id) {
			g.set(TimerRevoke, id, m.Rebalance)
		}
	}
}
