package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// A standby measures its lag with samples. It notes the time, and asks for the commit index as Confirm does. The sample
// counts once the store has applied that index and is as of one instant, because a failover then has all that was
// acknowledged before that time. The lag is the age of the newest sample that counts, so entries that wait behind a copy
// do not lower it.
//
// The other nodes learn the time of that sample as one of their own uptimes, which the standby has from their greetings.
// Every delay on the way can then only raise the lag, and no clocks have to agree.

const (
	sampleInterval = time.Second
	// lagSaveInterval is the time between two saves of the newest sample, which a failover prints.
	lagSaveInterval = 10 * time.Second
	// standbyLagMax is the lag from which a standby has a problem.
	standbyLagMax = time.Minute
	// bucketInterval is the time between two looks at what the store knows of its bucket.
	bucketInterval = 10 * time.Second
)

// lag is what a standby knows of its samples.
type lag struct {
	pending   *read // nil: the last sample counts
	askedAt   time.Time
	currentAt time.Time // of the newest sample that counts; zero: there is none
	savedAt   time.Time

	received   int64 // a number that changes when entries or bytes of a copy arrive
	receivedAt time.Time
}

// sampleLag runs at each tick of a node that takes part in Raft.
func (l *loop) sampleLag() error {
	s := &l.lag
	if !l.isStandby() {
		*s = lag{}
		return nil
	}
	if now := l.received.Load() + int64(l.commit); now != s.received {
		s.received, s.receivedAt = now, l.now
	}
	_, h := l.shared()
	isWhole := h.checkpoint > 0 && h.lacks == 0 && h.damaged == 0 && !h.overtakes
	if s.pending != nil && received(s.pending.done) && h.applied >= s.pending.index && isWhole {
		s.pending, s.currentAt = nil, s.askedAt
		l.report.greet = true
	}
	if s.pending == nil && l.now.Sub(s.askedAt) >= sampleInterval {
		s.pending, s.askedAt = l.joinRead(), l.now
	}
	if l.now.Sub(s.savedAt) < lagSaveInterval {
		return nil
	}
	return l.saveLag()
}

// saveLag saves the time of the newest sample, if that is new.
func (l *loop) saveLag() error {
	s := &l.lag
	if s.currentAt.IsZero() || s.pending != nil && s.askedAt.Before(s.savedAt) {
		return nil
	}
	s.savedAt = l.now
	wall := time.UnixMilli(l.dir.Clock().Reading().Now)
	l.state.CurrentAt = wall.Add(s.currentAt.Sub(l.tasks.now())).UTC()
	return l.trySave()
}

// newStandbyReport returns the part of the greeting that only a standby has, or nil.
func (l *loop) newStandbyReport(h holding) *protocol.Standby {
	if !l.isStandby() {
		return nil
	}
	r := &protocol.Standby{Follows: l.state.Follows, Problem: cmp.Or(l.storeProblem(h), l.settingProblem(), l.lagProblem())}
	if at := l.lag.currentAt; !at.IsZero() {
		r.Has = map[int64]time.Duration{l.started.UnixNano(): at.Sub(l.started)}
		for _, x := range l.contacts.byAddress {
			if x.said != nil {
				r.Has[x.said.Started] = x.said.Uptime + at.Sub(x.heard)
			}
		}
	}
	return r
}

func (l *loop) newStandbyStatus(m protocol.Member, own *protocol.Greeting) StandbyStatus {
	s := StandbyStatus{MemberStatus: l.newMemberStatus(m, own)}
	said := own.Standby
	if m.Node != l.o.Node {
		said = nil
		if x, _ := l.contactOf(m); x != nil {
			said = x.said.Standby
		}
	}
	said = cmp.Or(said, &protocol.Standby{})
	if uptime, known := said.Has[l.started.UnixNano()]; known {
		s.CurrentAt = l.started.Add(uptime)
	}
	switch {
	case !s.Alive:
		s.Problem = fmt.Sprintf("the standby does not answer, so start it or check its link: %s", l.absence(m))
	case said.Problem != "":
		s.Problem = said.Problem
	case l.now.Sub(s.CurrentAt) > standbyLagMax:
		s.Problem = fmt.Sprintf("node %d has not reported that it is current; if that lasts, check that the two sites reach each other in both directions", m.Node)
	}
	return s
}

// storeProblem returns why the store of this standby does not follow, or is of no use for a failover.
func (l *loop) storeProblem(h holding) string {
	switch node := l.o.Node; {
	case l.state.Follows.Refuses:
		return fmt.Sprintf("node %d takes no entries, because the directory of the only voter was set back, or that has started %d times without it. "+
			"It may have the only copy of some records. Stop the voter and fail over, or move the standby's directory aside and start it again", node, startsMax)
	case h.refuses || l.isLow(h.free):
		return fmt.Sprintf("node %d lacks space; enlarge its disk, or %s", node, checkLimits)
	case h.checkpoint == 0:
		return fmt.Sprintf("node %d cannot fail over until its first copy is complete, so wait for that; it has received %d MiB since its start", node, l.received.Load()>>20)
	case h.damaged > 0:
		return fmt.Sprintf("node %d has damaged partitions, which it repairs from the voters; check its disk", node)
	case h.bucket != "":
		return fmt.Sprintf("node %d cannot use the bucket of the store: %.500s", node, h.bucket)
	}
	return ""
}

// settingProblem returns how this standby differs from the leader in what would count after a failover.
func (l *loop) settingProblem() string {
	leader, _ := l.contacts.newest.ByReplica(l.soft.Lead)
	x, alive := l.contactOf(leader)
	if leader.Replica == 0 || !alive || x.said.Uptime == 0 {
		return ""
	}
	differs := func(name, own, theirs string) string {
		return fmt.Sprintf("the setting %s is %.100q on node %d and %.100q on the leader; give them the same one, or a failover changes it", name, own, l.o.Node, theirs)
	}
	for _, name := range slices.Sorted(maps.Keys(l.report.settings)) {
		if theirs, has := x.said.Settings[name]; has && theirs != l.report.settings[name] {
			return differs(name, l.report.settings[name], theirs)
		}
	}
	if x.said.Timers != l.o.Timers {
		return differs("oncelog.timers", l.o.Timers, x.said.Timers)
	}
	if ahead := l.clockOf(x).Ahead(l.dir.Clock().Reading().Now); ahead.Abs() > skewMax {
		return fmt.Sprintf("the clocks of node %d and the leader differ by %v; correct the one that is wrong", l.o.Node, ahead.Abs().Round(time.Second))
	}
	return ""
}

// lagProblem returns the problem of a standby that is not current.
func (l *loop) lagProblem() string {
	_, h := l.shared()
	switch node := l.o.Node; {
	case l.now.Sub(l.lag.currentAt) <= standbyLagMax:
		return ""
	case h.trouble != "":
		return fmt.Sprintf("node %d is behind, and waits for %.500s", node, h.trouble)
	case l.soft.Lead == 0:
		return fmt.Sprintf("node %d hears from no leader; check the main site and the link, and fail over if that site is lost", node)
	case l.now.Sub(l.started) < standbyLagMax:
		return fmt.Sprintf("node %d has not caught up since its start; wait for it", node)
	case l.now.Sub(l.lag.receivedAt) < lagSaveInterval:
		return fmt.Sprintf("node %d receives records, but is more than a minute behind. If it does not gain, its link is too slow: "+
			"a connection carries one socket buffer for each round trip, so raise net.ipv4.tcp_wmem on the voters and net.ipv4.tcp_rmem on the standby", node)
	default:
		return fmt.Sprintf("node %d is more than a minute behind, and receives nothing; check its disk, and that its link passes large packets", node)
	}
}

// bucketWatch shows whether a standby can use the bucket of its store.
type bucketWatch struct{ at time.Time }

func (w *bucketWatch) look(n *Node, o *opening) {
	if !n.Status().IsStandby() || n.tasks.now().Sub(w.at) < bucketInterval {
		return
	}
	w.at = n.tasks.now()
	store, _ := o.Follower() // The keeper handles a store that has failed.
	leave := n.tasks.alone()
	err := store.Metrics().Tier.Err
	leave()
	problem := ""
	if err != nil {
		problem = text.Plain(err)
	}
	n.hold(func(h *holding) { h.bucket = problem })
}
