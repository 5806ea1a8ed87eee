package node

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

const (
	waitingDelay    = time.Second // a shorter wait is not worth an event
	lastResortDelay = 20 * time.Second
	repeatInterval  = 30 * time.Second // of an event whose cause lasts
	warningsMax     = 64               // different ones in that time
)

// report is the state behind Status, greetings and events.
type report struct {
	listed protocol.Members // Options.Peers
	due    bool             // something has changed
	greet  bool             // the others should know
	said   *protocol.Greeting
	wanted string // what a node without a cluster waits for

	stalls stalls

	// On the leader.
	caughtUp      map[uint64]time.Time // by replica
	commitAtTicks [5]uint64            // the oldest first

	elections    int64
	electedTerm  uint64
	waitingSince time.Time
	reasonSince  time.Time // when the wait began, or its reason changed after it was reported
	reasonSaid   bool
	warned       map[string]time.Time

	settings      map[string]string // see replica.Dir.DeletingSettings
	disagreements map[subject]disagreement
	knowsTime     bool // the clock of the store was compared with those of a majority
}

func newReport(listed protocol.Members, settings map[string]string, now time.Time) report {
	return report{listed: listed, settings: settings, waitingSince: now, reasonSince: now, said: &protocol.Greeting{}, warned: map[string]time.Time{}}
}

// touch has the loop publish its state at the end of the turn.
func (l *loop) touch() { l.report.due = true }

// publish replaces the greeting and the status, and reports what has changed.
func (l *loop) publish() {
	r := &l.report
	old, oldSaid := l.Status(), r.said
	l.publishQuietly()
	s := l.Status()
	l.idle.expire(s, l.now)
	if g := r.said; r.greet || g.State != oldSaid.State || g.Leads != oldSaid.Leads || g.Members.Index != oldSaid.Members.Index ||
		g.Founding != oldSaid.Founding || !slices.Equal(g.InSync, oldSaid.InSync) {
		l.greetAll()
	}
	r.due, r.greet = false, false
	if s.Leader != old.Leader || s.Term != old.Term || s.Level != old.Level || s.Full != old.Full || s.Waiting != old.Waiting ||
		s.Founding != old.Founding || !slices.EqualFunc(s.Members, old.Members, isAlike) || len(s.Standbys) != len(old.Standbys) {
		l.announce()
	}
	switch {
	case s.Full && !old.Full:
		l.event(EventFull, "the cluster refuses data, because the leader or a majority has less than %d bytes free; delete topics or records, or add space", l.o.FreeBytesMin)
	case !s.Full && old.Full && s.Leader >= 0:
		l.event(EventRoom, "the cluster has space, and takes data again")
	}
	if s.Waiting == "" || s.Founding != old.Founding {
		r.waitingSince, r.reasonSince, r.reasonSaid = l.now, l.now, false
	} else if s.Waiting != old.Waiting && r.reasonSaid {
		r.reasonSince, r.reasonSaid = l.now, false
	} else if l.now.Sub(r.reasonSince) >= waitingDelay {
		l.warn(EventWaiting, s.Waiting)
		r.reasonSaid = true
	}
}

// isAlike compares two members by what Changed reports.
func isAlike(a, b MemberStatus) bool {
	return a.Node == b.Node && a.Address == b.Address && a.Replica == b.Replica && a.Voter == b.Voter &&
		a.Alive == b.Alive && a.InSync == b.InSync && a.State == b.State && bytes.Equal(a.Info, b.Info) && a.URL == b.URL
}

// warn reports an event, unless it was reported a short time ago.
func (l *loop) warn(kind EventKind, text string) {
	warned := l.report.warned
	for old, at := range warned {
		if l.now.Sub(at) >= repeatInterval {
			delete(warned, old)
		}
	}
	if _, known := warned[text]; !known && len(warned) < warningsMax {
		warned[text] = l.now
		l.event(kind, "%s", text)
	}
}

func (l *loop) publishQuietly() {
	if l.leads() {
		l.noteCaughtUp()
	}
	l.updateTrust()
	l.compareClocks()
	_, h := l.shared()
	g := l.newGreeting(h)
	if serves(l.report.said.State) || serves(g.State) || l.shedding.servedAt.IsZero() { // An earlier process may have served.
		l.shedding.servedAt = l.now
	}
	l.report.said = g
	l.greeting.Store(new(g.Encode()))
	l.status.Store(l.newStatus(g, h))
}

func (l *loop) newGreeting(h holding) *protocol.Greeting {
	_, last := l.log.Bounds()
	g := &protocol.Greeting{Node: l.o.Node, Address: l.o.Peers[l.o.Node], Founding: l.state.Founding, Replica: l.state.Replica,
		Started: l.started.UnixNano(), Serial: l.report.said.Serial + 1, Members: l.state.Members, State: h.state, Term: l.state.Term,
		Leads: l.isLeader(), Last: last.Index, LastTerm: last.Term, Applied: h.applied, Needs: max(l.commit, l.offer.GetSnapshot().GetMetadata().GetIndex()),
		Damaged: h.damaged, Version: l.o.Version, LevelMax: l.o.LevelMax, FreeBytes: h.free, Clock: l.dir.Clock().Reading(), Settings: l.report.settings}
	g.URL = l.o.URL
	g.Lacks = h.lacks
	if l.state.MayBeTorn() {
		g.Lacks = max(g.Lacks, 1)
	}
	g.Written = l.pace.written.Load()
	g.SlowCopy = l.gain.losing
	g.Patience = l.commitWait.patience
	g.Info = l.info
	g.Compacted = l.compaction.reached
	if l.contacts.newest.HasStandby() {
		g.Uptime, g.Starts, g.Timers = l.now.Sub(l.started), l.state.Starts, l.o.Timers
		g.Standby = l.newStandbyReport(h)
	}
	if g.State == StateFollower && l.isLagging(h) { // the leader then names it to no client, and hands it no lead
		g.State = StateOpening
	}
	if l.leaving {
		g.State = StateClosing
	}
	if l.state.Founds { // no node may join before it is known that the store can become a member's
		g.Founding, g.Members = protocol.Founding{}, protocol.Members{Predecessors: g.Members.Predecessors}
	}
	if g.Founding == (protocol.Founding{}) {
		g.Listed, g.Topics, g.Called = l.report.listed, l.plain.topics, l.calledFrom()
	}
	for _, m := range l.state.Members.List {
		if g.Leads && l.isInSync(m) && l.knowsVoters(m) {
			g.InSync = append(g.InSync, m.Node)
		}
	}
	return g
}

func (l *loop) newStatus(own *protocol.Greeting, h holding) *Status {
	members := l.contacts.newest
	if members.Index == 0 {
		members = l.report.listed
	}
	s := &Status{Node: l.o.Node, Leader: -1, Founding: l.state.Founding, Term: int32(l.state.Term), Commit: l.commit, Applied: h.applied,
		Level: members.Level, Tolerates: -members.Majority(), Copies: h.copies, CopiedBytes: h.copiedBytes, Heals: h.heals, at: l.tasks.now()}
	s.FreeBytesMin = l.o.FreeBytesMin
	s.LinkedBytes = l.log.LinkedBytes()
	s.predecessors, s.follows, s.token = members.Predecessors, l.state.Follows, l.soleToken()
	leader := &protocol.Greeting{}
	if m, found := members.ByReplica(l.soft.Lead); found {
		if s.Leader = m.Node; m.Node == l.o.Node {
			leader = own
		} else if g := l.replicaOf(m); g != nil {
			leader = g
		}
		l.countElection(m.Node)
	}
	roomy := 0
	for _, m := range members.List {
		if m.Standby {
			s.Standbys = append(s.Standbys, l.newStandbyStatus(m, own))
			continue
		}
		one := l.newMemberStatus(m, own)
		one.InSync = slices.Contains(leader.InSync, m.Node)
		one.Lag = max(max(leader.Applied, one.Applied)-one.Applied, one.lagMin)
		if one.InSync {
			s.Tolerates++
		}
		if low := one.Alive && l.isLow(one.FreeBytes); low && m.Node == s.Leader {
			s.Full = true
		} else if !low && m.Voter {
			roomy++
		}
		s.Members = append(s.Members, one)
	}
	if leader.Replica == 0 {
		compareLogs(s.Members)
	}
	s.Disagreements = l.disagreements(own)
	s.Tolerates, s.Elections = max(s.Tolerates, -1), l.report.elections
	s.Full = s.Leader >= 0 && (s.Full || roomy < members.Majority())
	if what := l.awaited(s, own, h); what != "" && !l.leaving {
		if what == lacksEntry && l.hasRepairFailedForLong() {
			what += entryLastResort
		}
		s.Waiting = fmt.Sprintf("node %d waits for %s", l.o.Node, what)
	}
	return s
}

func (l *loop) countElection(leader int32) {
	if r := &l.report; r.electedTerm != l.state.Term {
		r.electedTerm = l.state.Term
		r.elections++
		l.event(EventLeader, "node %d is the leader in term %d", leader, l.state.Term)
	}
}

func (l *loop) newMemberStatus(m protocol.Member, own *protocol.Greeting) MemberStatus {
	s := MemberStatus{Node: m.Node, Address: m.Address, Replica: m.Replica, Voter: m.Voter, FreeBytes: -1, route: l.addressOf(m)}
	x, alive := &contact{said: own, heard: l.now}, true
	if m.Node != l.o.Node {
		x, alive = l.contactOf(m)
	}
	if x != nil {
		g := x.said
		s.lastTerm = g.LastTerm
		s.lagMin = lagOfCopy(g)
		s.Alive, s.LastContact, s.Last, s.Applied, s.Damaged = alive, x.heard, g.Last, g.Applied, g.Damaged
		s.Version, s.LevelMax, s.FreeBytes, s.Info, s.URL = g.Version, g.LevelMax, g.FreeBytes, g.Info, g.URL
		if alive {
			s.State = g.State
			s.SlowCopy = g.SlowCopy
		}
	}
	return s
}

// awaited returns for whom and why the node waits, or "".
func (l *loop) awaited(s *Status, own *protocol.Greeting, h holding) string {
	members := l.contacts.newest
	me, listed := members.ByNode(l.o.Node)
	switch {
	case l.raft == nil && l.now.Before(l.resumeAt.Add(noRoomPause)): // also during the next attempt
		return l.lacks
	case l.preparation != nil:
		return l.preparation.awaited()
	case l.state.Founding == protocol.Founding{}:
		if l.report.wanted == "" {
			return "the answers of the other nodes"
		}
		return l.report.wanted
	case members.Index == 0:
		return "a node that has the cluster's data" + l.absences(l.report.listed) + l.lastResort()
	case !listed:
		return l.admission()
	case h.trouble != "":
		return h.trouble
	case h.state == StateCopying:
		return ""
	case s.Leader < 0 && me.Address != l.o.Peers[l.o.Node]:
		return fmt.Sprintf("a leader; the cluster knows it at %s, so run `oncelog cluster add %d=%s`", me.Address, me.Node, l.o.Peers[l.o.Node]) + l.absences(members)
	case s.Leader < 0 && me.Standby:
		return "a leader" + l.absences(members)
	case s.Leader < 0 && !me.Voter:
		return "a leader that admits it" + l.absences(members)
	case s.Leader < 0:
		if absent := l.absences(members); absent != "" {
			return fmt.Sprintf("a leader, which needs %d votes", members.Majority()) + absent + l.lastResort()
		}
		return "the election of a leader"
	case l.isLeader() && h.state != StateLeader && own.Last > l.commit:
		return fmt.Sprintf("a majority to store entry %d", own.Last) + l.absences(members)
	case h.state == StateFollower && l.isLagging(h):
		return "its store to apply the committed entries; its disk is too slow, or hangs"
	case h.state == StateLeader && h.refuses && !s.Full:
		return "space on its disk, which refuses records; " + checkLimits
	case members.Forming:
		return "all nodes to join the new cluster" + l.absences(members)
	}
	return ""
}

// lastResort returns the advice for a node that has waited for long.
func (l *loop) lastResort() string {
	if l.now.Sub(l.report.waitingSince) < lastResortDelay {
		return ""
	}
	return "; if a majority is lost for good, run `oncelog cluster detach` on the node with the longest log"
}

// absences lists the members that may not vote or store entries now, and why.
func (l *loop) absences(members protocol.Members) string {
	var reasons []string
	for _, m := range members.List {
		if m.Standby {
			continue
		}
		if m.Node == l.o.Node {
			if m.Voter && m.Replica != l.state.Replica {
				reasons = append(reasons, "this node has lost its state, and has no vote until a leader replaces it")
			}
		} else if g := l.replicaOf(m); g == nil {
			reasons = append(reasons, l.absence(m))
		} else if l.isLow(g.FreeBytes) {
			reasons = append(reasons, fmt.Sprintf("node %d at %s: its disk is nearly full", m.Node, m.Address))
		} else if g.State == StateCopying {
			reasons = append(reasons, fmt.Sprintf("node %d at %s: it copies the store", m.Node, m.Address))
		}
	}
	if len(reasons) == 0 {
		return ""
	}
	return ": " + strings.Join(reasons, "; ")
}

func (l *loop) absence(m protocol.Member) string {
	why := "it has not joined yet"
	if g := l.contacts.answer(m.Address, l.now); g == nil {
		why = l.contacts.whyAbsent(m.Address, l.now).Error()
	} else if err := l.misfit(g); err != nil {
		why = err.Error()
	} else if g.Node != m.Node {
		why = fmt.Sprintf("node %d answers there", g.Node)
	} else if m.Replica != 0 {
		why = "it has lost its state, and has no vote until a leader replaces it"
	}
	return fmt.Sprintf("node %d at %s: %s", m.Node, m.Address, why)
}
