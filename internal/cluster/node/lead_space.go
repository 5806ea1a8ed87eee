package node

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// Equal disks fill together, but not at the same instant. Each node also trims its Raft log at its own times, so its
// free space crosses the minimum more than once. A leader with a nearly full disk therefore hands over promptly only to
// a node that has more space than these differences explain. For a smaller difference it waits until the figures have
// settled, which they do because the cluster refuses records meanwhile.

const (
	// freshTime is the time in which every node measures its free space, and the others hear of it.
	freshTime = checkInterval + (greetTicks+1)*tickInterval
	// settleTime is the time in which a node with a nearly full disk gives back all that it can.
	settleTime = 5 * lowInterval
)

// yieldIfLow hands the lead to the member with the most space, if the own disk is nearly full and that helps.
func (l *loop) yieldIfLow(free int64) {
	if !l.isLow(free) {
		l.lowSince = time.Time{}
		return
	}
	if l.lowSince.IsZero() {
		l.lowSince = l.now
	}
	var to protocol.Member
	most, roomy := int64(-1), 0
	for _, m := range l.state.Members.List {
		g := l.replicaOf(m)
		if m.Node == l.o.Node || !m.Voter || (g != nil && l.isLow(g.FreeBytes)) {
			continue
		}
		roomy++ // as for Status.Full
		if l.canSucceed(m) && orUnlimited(g.FreeBytes) > most {
			to, most = m, orUnlimited(g.FreeBytes)
		}
	}
	if most < 0 || l.handover != nil || l.now.Sub(l.lowSince) < freshTime {
		return
	}
	hasMargin := most-l.o.FreeBytesMin >= l.o.CheckpointBytes+2*l.o.LogFileBytes
	endsRefusal := l.now.Sub(l.lowSince) >= settleTime && roomy >= l.state.Members.Majority()
	if hasMargin || endsRefusal {
		l.beginHandover(to, EventFull, fmt.Sprintf("its disk has %d bytes free, and the minimum is %d", free, l.o.FreeBytesMin))
	}
}

// orUnlimited ranks an unknown free space above all others, because it never counts as low.
func orUnlimited(free int64) int64 {
	if free < 0 {
		return math.MaxInt64
	}
	return free
}

// isTight reports whether a disk is so close to the minimum that one more file of the Raft log would take it there.
func (l *loop) isTight(free int64) bool { return free >= 0 && free-l.o.FreeBytesMin < l.o.LogFileBytes }

// A disk can refuse data although its free space is unknown or looks sufficient, as it does under a quota. No node
// then knows which of them has space, so the leader hands over to the next one in the list of members. The lead thus
// reaches one node after the other. The node does not count as full, because only a write can show that it has
// space again.

// refusalPause is how long a node keeps the lead after it has handed it over for this reason. If all disks refuse
// data, the lead stays where it is for that time, so that topics and records can be deleted.
const refusalPause = time.Minute

// checkLimits is the advice for such a disk.
const checkLimits = "check its free space, its inodes and its quota"

// refusal is what the loop remembers of a disk that has refused data.
type refusal struct {
	term      *term     // in which that happened; nil: it has not
	at        time.Time // when it first happened in that term
	wasTight  bool      // the disk has been nearly full since
	yieldedAt time.Time // when the node last handed the lead over for it
}

// noteRefusals returns a handler of the store's events that passes a lack of space to the loop, and all events to next.
func noteRefusals(box *inbox, next func(oncelog.Event)) func(oncelog.Event) {
	return func(e oncelog.Event) {
		if e.Kind == oncelog.EventNoSpace && !errors.Is(e.Err, quorum.ErrClusterFull) {
			box.post((*loop).noteRefusal)
		}
		next(e)
	}
}

func (l *loop) noteRefusal() {
	r := &l.refusal
	if !l.Status().Full && r.term != l.term { // If the cluster is full, the free space explains it.
		r.term = l.term
		r.at = l.now
		r.wasTight = false
	}
}

// yieldAfterRefusal hands the lead to the next member that may have space, if the disk has refused data in this term.
// If the disk is nearly full, a member whose disk is too would do no better.
func (l *loop) yieldAfterRefusal(free int64) {
	r := &l.refusal
	isTight := l.isTight(free)
	if r.wasTight && !isTight { // The free space has explained the refusal, and has returned.
		r.term = nil
	}
	r.wasTight = isTight
	hasRefused := l.term != nil && r.term == l.term && l.now.Sub(r.at) >= freshTime
	if !hasRefused || l.handover != nil || l.now.Sub(r.yieldedAt) < refusalPause {
		return
	}
	list := l.state.Members.List
	own := slices.IndexFunc(list, func(m protocol.Member) bool { return m.Node == l.o.Node })
	for i := range list {
		m := list[(own+1+i)%len(list)]
		if !l.canSucceed(m) || !l.hasRoom(m) {
			continue
		}
		if !isTight || !l.isTight(l.replicaOf(m).FreeBytes) {
			r.yieldedAt = l.now
			l.beginHandover(m, EventFull, "its disk refuses data; "+checkLimits)
			return
		}
	}
}
