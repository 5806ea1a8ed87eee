package membership

import "slices"

// reconcile takes a member one step towards its target. It first loses partitions, gives them up
// and says so, and only then takes the new epoch, and the new partitions that are free. owned is
// what the member says it has; nil: as before.
func (g *Group) reconcile(id string, owned Partitions) {
	c := g.consumer
	now := c.at(id)
	switch now.State {
	case MemberStable:
		if now.Epoch == c.targetEpoch {
			return
		}
	case MemberUnrevoked:
		if owned == nil || len(owned.and(now.Revoking.partitions())) > 0 {
			return
		}
	}
	next := c.next(id, now, owned)
	if next.equal(now) {
		return
	}
	g.write(Record{Key{TypeCurrent, id}, next})
	if next.State == MemberUnrevoked && c.members[id].Classic == nil {
		g.set(TimerRevoke, id, c.members[id].Rebalance)
	} else {
		g.cancel(TimerRevoke, id)
	}
}

// next returns the assignment of a member after its next step.
func (c *consumer) next(id string, now *Current, owned Partitions) *Current {
	assigned, target := now.Assigned.partitions(), c.targets[id]
	revoke := assigned.without(target)
	if len(revoke) > 0 && (owned == nil || len(owned.and(revoke)) > 0) {
		return &Current{
			Epoch: now.Epoch, Previous: now.Epoch, State: MemberUnrevoked,
			Assigned: now.hold(assigned.and(target)), Revoking: now.hold(revoke),
		}
	}
	next := &Current{Epoch: c.targetEpoch, Previous: now.Epoch}
	mine := target.filter(func(p Partition) bool {
		owner, taken := c.owners[p]
		return !taken || owner == id
	})
	if len(mine) < len(target) {
		next.State = MemberUnreleased
	}
	next.Assigned = now.holdSince(mine, c.targetEpoch)
	return next
}

// hold returns partitions that a member has, with the epochs since when.
func (c *Current) hold(p Partitions) Holding { return c.holdSince(p, c.Epoch) }

// holdSince is hold, with an epoch for the partitions that the member does not have yet.
func (c *Current) holdSince(p Partitions, epoch int32) Holding {
	h := make(Holding, len(p))
	for i, x := range p {
		h[i] = Held{x, epoch}
		if j, had := c.Assigned.find(x); had {
			h[i].Since = c.Assigned[j].Since
		}
	}
	return h
}

func (h Holding) find(p Partition) (int, bool) {
	return slices.BinarySearchFunc(h, p, func(a Held, b Partition) int { return a.compare(b) })
}

// equal reports whether nothing but the previous epoch differs. A member that only waits keeps
// that epoch, so that a lost answer can still be repeated.
func (c *Current) equal(d *Current) bool {
	return c.Epoch == d.Epoch && c.State == d.State && slices.Equal(c.Assigned, d.Assigned) && slices.Equal(c.Revoking, d.Revoking)
}
