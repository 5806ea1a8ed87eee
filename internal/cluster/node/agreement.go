package node

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

const (
	// skewMax is the largest difference between two clocks that is not reported.
	skewMax = 10 * time.Second
	// disagreementDelay is how long a difference must last, because a late greeting looks like a slow clock.
	disagreementDelay = 3 * time.Second
	// disagreementInterval is the time between two events about the same difference.
	disagreementInterval = time.Hour
)

// subject identifies a difference from another node.
type subject struct {
	node    int32
	setting string // "": the clock
}

// disagreement is a difference that has lasted since some time.
type disagreement struct {
	since    time.Time
	reported time.Time
}

// compareClocks passes the last readings of the other voters to the clock of the store.
func (l *loop) compareClocks() {
	var peers []clock.Peer
	unheard := 0
	for _, m := range l.contacts.newest.List {
		if m.Node == l.o.Node || !m.Voter {
			continue
		}
		switch x, _ := l.contactOf(m); {
		case x == nil:
			peers, unheard = append(peers, clock.Peer{}), unheard+1
		case x.said.Clock != nil: // release 0.3.0 reports none
			peers = append(peers, l.clockOf(x))
		}
	}
	l.dir.Clock().Compare(peers, l.contacts.newest.Majority())
	voters, _ := l.contacts.newest.Replicas()
	l.report.knowsTime = len(voters)-unheard >= l.contacts.newest.Majority()
}

func (l *loop) clockOf(x *contact) clock.Peer {
	return clock.Peer{Reading: x.said.Clock, Elapsed: l.now.Sub(x.heard)}
}

// disagreements returns how the other nodes differ from this one in what is not replicated and decides
// what is deleted. It reports each difference as an event too.
func (l *loop) disagreements(own *protocol.Greeting) (texts []string) {
	var lasting map[subject]disagreement
	note := func(s subject, text string) {
		d, known := l.report.disagreements[s]
		if !known {
			d.since = l.now
		}
		if l.now.Sub(d.since) >= disagreementDelay {
			if texts = append(texts, text); l.now.Sub(d.reported) >= disagreementInterval {
				d.reported = l.now
				l.event(EventDisagreement, "%s", text)
			}
		}
		if lasting == nil {
			lasting = map[subject]disagreement{}
		}
		lasting[s] = d
	}
	names := slices.Sorted(maps.Keys(own.Settings))
	for _, m := range l.contacts.newest.List {
		x, alive := l.contactOf(m)
		if m.Node == l.o.Node || !alive || m.Standby || l.isStandby() { // A standby reports its differences as its problem.
			continue
		}
		if x.said.Clock != nil {
			if ahead := l.clockOf(x).Ahead(own.Clock.Now); ahead.Abs() > skewMax {
				note(subject{node: m.Node}, describeSkew(m.Node, l.o.Node, ahead))
			}
		}
		for _, name := range names {
			if theirs, has := x.said.Settings[name]; has && theirs != own.Settings[name] {
				note(subject{m.Node, name}, fmt.Sprintf("the setting %s is %q on node %d and %.100q on node %d; the leader's value decides what all nodes delete, so give them the same one",
					name, own.Settings[name], l.o.Node, theirs, m.Node))
			}
		}
	}
	l.report.disagreements = lasting
	return texts
}

func describeSkew(other, own int32, ahead time.Duration) string {
	direction := "ahead of"
	if ahead < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("the clock of node %d is %v %s the clock of node %d; data expires only by the clocks of a majority, so correct the one that is wrong",
		other, ahead.Abs().Round(time.Second), direction, own)
}
