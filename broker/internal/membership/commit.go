package membership

// Commit asks whether a member may commit offsets: by OffsetCommit, or by TxnOffsetCommit in a
// transaction.
type Commit struct {
	To                   any
	MemberID, InstanceID string
	Generation           int32 // or member epoch; below 0: the caller is no member
	Transactional        bool
	KnowsEpochs          bool        // the client knows the codes of KIP-848: OffsetCommit 9, TxnOffsetCommit 6
	Partitions           []Partition // to be committed
}

func (e *Commit) step(g *Group) { g.answer(e.To, Coded{g.checkCommit(e)}) }

func (g *Group) checkCommit(e *Commit) Code {
	stranger := e.Generation < 0 && e.MemberID == "" && e.InstanceID == ""
	switch {
	case g.refusesConsumers():
		return GroupIDNotFound
	case g.consumer != nil:
		return g.consumer.checkCommit(e, stranger)
	case g.classic != nil:
		return g.checkClassicCommit(e, stranger)
	case e.Generation < 0:
		return OK // only offsets are known of the group
	case e.KnowsEpochs:
		return GroupIDNotFound
	}
	return IllegalGeneration
}

func (g *Group) checkClassicCommit(e *Commit, stranger bool) Code {
	c := g.classic
	if e.Generation < 0 && c.state == Empty || stranger && e.Transactional {
		return OK
	}
	if stranger {
		return UnknownMemberID
	}
	if code := c.check(e.MemberID, e.InstanceID); code != OK {
		return code
	}
	if e.Generation != c.generation {
		return IllegalGeneration
	}
	if !e.Transactional && c.state == Completing {
		return RebalanceInProgress
	}
	g.set(TimerSession, e.MemberID, c.members[e.MemberID].session)
	return OK
}

func (c *consumer) checkCommit(e *Commit, stranger bool) Code {
	if e.Generation < 0 && len(c.members) == 0 || stranger && e.Transactional {
		return OK
	}
	m, now := c.members[e.MemberID], c.at(e.MemberID)
	switch {
	case m == nil:
		return UnknownMemberID
	case m.Classic == nil && !e.KnowsEpochs && !e.Transactional:
		return UnsupportedVersion
	case e.Generation == now.Epoch, e.Generation >= 0 && e.Generation < now.Epoch && now.hadAll(e.Partitions, e.Generation):
		return OK
	case m.Classic != nil || !e.KnowsEpochs:
		return IllegalGeneration
	}
	return StaleMemberEpoch
}

// hadAll reports whether a member has had partitions without interruption since an epoch. A
// commit that was sent before the member took its new epoch is then valid.
func (c *Current) hadAll(partitions []Partition, epoch int32) bool {
	for _, p := range partitions {
		had := false
		for _, h := range []Holding{c.Assigned, c.Revoking} {
			i, found := h.find(p)
			had = had || found && h[i].Since <= epoch
		}
		if !had {
			return false
		}
	}
	return len(partitions) > 0
}

// CheckEpoch returns the code for an OffsetFetch of a member, which names its epoch. A caller
// without a member id may read the offsets of any group.
func (g *Group) CheckEpoch(member string, epoch int32) Code {
	switch {
	case g.consumer == nil || member == "" && epoch < 0:
		return OK
	case g.consumer.members[member] == nil:
		return UnknownMemberID
	case g.consumer.at(member).Epoch != epoch:
		return StaleMemberEpoch
	}
	return OK
}
