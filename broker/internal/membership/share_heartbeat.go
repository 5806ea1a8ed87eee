package membership

import (
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// ShareHeartbeat is a ShareGroupHeartbeat request. Fields that are nil are as before. ConsumerHeard answers it.
type ShareHeartbeat struct {
	To                   any
	MemberID             string
	Epoch                int32
	Rack                 *string
	Topics               []string
	ClientID, ClientHost string
	// HasOffsets is set if a group without records of its own has committed offsets, and so is a consumer group.
	HasOffsets bool
}

func (e *ShareHeartbeat) step(g *Group) {
	if r := e.check(g); r != nil {
		g.answer(e.To, *r)
		return
	}
	id := e.MemberID
	if e.Epoch == EpochLeave {
		g.removeSharer(id)
		g.answer(e.To, ConsumerHeard{MemberID: id, Epoch: EpochLeave})
		return
	}
	var before *ShareMember
	if g.share != nil {
		before = g.share.members[id]
	}
	next := e.member(before)
	if code := g.admit(before.bytes(id), next.bytes(id)); code != OK {
		g.answer(e.To, *bad(code, "Group %s cannot have the memory that member %s needs.", g.Name, id))
		return
	}
	if before == nil || !before.equal(next) {
		g.write(Record{Key{grouprecord.TypeShareMember, id}, next})
	}
	s := g.share
	g.refreshShare(before == nil || !slices.Equal(before.Topics, next.Topics))
	if s.epoch > s.targetEpoch {
		g.assignShares()
	}
	had := s.at(id)
	if had.Epoch != s.targetEpoch {
		g.write(Record{Key{grouprecord.TypeShareAssignment, id}, &ShareCurrent{s.targetEpoch, had.Epoch, s.targetOf(id)}})
	}
	g.set(TimerSession, id, g.env.Config.ShareSession)
	now := s.at(id)
	a := ConsumerHeard{MemberID: id, Epoch: now.Epoch, Interval: g.env.Config.ShareHeartbeat}
	// A member with an old epoch has missed a response, and perhaps the assignment in it.
	if missed := e.Epoch != had.Epoch; missed || e.Topics != nil || !now.Assigned.equal(had.Assigned) {
		a.Assigned = append(Partitions{}, now.Assigned...)
	}
	g.answer(e.To, a)
}

// member returns the record of the member after the request.
func (e *ShareHeartbeat) member(before *ShareMember) *ShareMember {
	var m ShareMember
	if before != nil {
		m = *before
	}
	m.ClientID, m.ClientHost, m.Rack = e.ClientID, e.ClientHost, given(e.Rack, m.Rack)
	if e.Topics != nil {
		m.Topics = orNil(sortedSet(e.Topics))
	}
	return &m
}

// check returns the answer that refuses a request, or nil.
func (e *ShareHeartbeat) check(g *Group) *ConsumerHeard {
	if r := e.checkFields(g.Name); r != nil {
		return r
	}
	s := g.share
	switch {
	case g.classic != nil || g.consumer != nil || len(g.foreign) > 0 || e.HasOffsets:
		return bad(GroupIDNotFound, "Group %s is not a share group.", g.Name)
	case s == nil && e.Epoch == EpochLeave:
		return bad(GroupIDNotFound, "Group %s not found.", g.Name)
	case s == nil: // Kafka answers a member that there is no such group, which ends Java consumers for good
		s = new(shareGroup)
	}
	known, most := s.members[e.MemberID] != nil, g.env.Config.ShareMembersMax
	switch now := s.at(e.MemberID); {
	case !known && e.Epoch != EpochLeave && len(s.members) >= most:
		return bad(GroupMaxSizeReached, "The share group has reached its maximum capacity of %d members.", most)
	case !known && e.Epoch != EpochJoin:
		return bad(UnknownMemberID, "Member %s is not a member of group %s.", e.MemberID, g.Name)
	case e.Epoch > now.Epoch, e.Epoch > EpochJoin && e.Epoch != now.Epoch && e.Epoch != now.Previous:
		return bad(FencedMemberEpoch, "The member has the epoch %d, but the coordinator knows it with the epoch %d. "+
			"The member must join again.", e.Epoch, now.Epoch)
	}
	return nil
}

// checkFields checks what does not depend on the group.
func (e *ShareHeartbeat) checkFields(group string) *ConsumerHeard {
	blank := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	switch {
	case blank(&e.MemberID):
		return bad(InvalidRequest, "MemberId can't be empty.")
	case blank(&group):
		return bad(InvalidRequest, "GroupId can't be empty.")
	case tooLong(group):
		return bad(InvalidGroupID, "GroupId can't be longer than %d bytes.", textBytesMax)
	case tooLong(e.MemberID, e.ClientID, given(e.Rack, "")) || tooLong(e.Topics...):
		return bad(InvalidRequest, "Ids and names can't be longer than %d bytes.", textBytesMax)
	case blank(e.Rack):
		return bad(InvalidRequest, "RackId can't be empty.")
	case e.Epoch == EpochJoin && len(e.Topics) == 0:
		return bad(InvalidRequest, "SubscribedTopicNames must be set in first request.")
	case e.Epoch < EpochLeave:
		return bad(InvalidRequest, "MemberEpoch is invalid.")
	}
	return nil
}

// refreshShare raises the epoch of the group by one if the caller says so, or if the topics that it reads have
// changed. Whenever it has to look at the topics, it also names them in Output.Queues.
func (g *Group) refreshShare(raise bool) {
	s := g.share
	if !raise && s.topics == g.env.Topics {
		return
	}
	if hash := g.env.Topics.hash(s.subscribed()); raise || hash != s.hash {
		g.write(Record{Key{Type: grouprecord.TypeShareGroup}, ShareEpoch{s.epoch + 1, hash}})
	}
	for _, name := range slices.Sorted(maps.Keys(s.names)) {
		if t := g.env.Topics.Named(name); t != nil {
			g.out.Queues = append(g.out.Queues, t.ID)
		}
	}
	s.topics = g.env.Topics
}

// assignShares computes the targets of all members for the epoch of the group. Like those of assign, they may take
// several batches.
func (g *Group) assignShares() {
	s := g.share
	members := make([]subscriber, 0, len(s.members))
	for _, id := range s.sorted() {
		members = append(members, g.env.Topics.subscriber(id, s.members[id].Topics, s.targetOf(id)))
	}
	targets := assignSimple(members)
	for _, m := range members {
		if s.targets[m.id] == nil || !m.before.equal(targets[m.id]) {
			g.mayCut()
			g.write(Record{Key{grouprecord.TypeShareTarget, m.id}, &ShareTarget{targets[m.id]}})
		}
	}
	g.write(Record{Key{Type: grouprecord.TypeShareTargetEpoch}, TargetEpoch(s.epoch)})
	g.mayCut()
}

// removeSharer removes a member of a share group. The next heartbeat of another member computes the targets.
func (g *Group) removeSharer(id string) {
	s := g.share
	for _, t := range []grouprecord.Type{
		grouprecord.TypeShareAssignment, grouprecord.TypeShareTarget, grouprecord.TypeShareMember,
	} {
		g.write(Record{Key: Key{t, id}})
	}
	g.cancel(TimerSession, id)
	g.write(Record{Key{Type: grouprecord.TypeShareGroup}, ShareEpoch{s.epoch + 1, g.env.Topics.hash(s.subscribed())}})
	if len(s.members) == 0 {
		g.write(Record{Key{Type: grouprecord.TypeShareTargetEpoch}, TargetEpoch(s.epoch)})
	}
}

// restoreShareTimers sets the timers that members lack.
func (g *Group) restoreShareTimers() {
	for _, id := range g.share.sorted() {
		if !g.isSet(TimerSession, id) {
			g.set(TimerSession, id, g.env.Config.ShareSession)
		}
	}
}
