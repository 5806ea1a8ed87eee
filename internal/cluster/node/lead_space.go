package node

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// A disk can refuse data although its free space is unknown or looks sufficient, as it does under a quota. No node
// then knows which of them has space, so the leader hands over to the next one in the list of members. The lead thus
// reaches one node after the other. The node does not count as full, because only a write can show that it has
// space again.

// refusalPause is how long a node keeps the lead after it has handed it over for this reason. If all disks refuse
// data, the lead stays where it is for that time, so that topics and records can be deleted.
const refusalPause = time.Minute

// refusal is what the loop remembers of a disk that has refused data.
type refusal struct {
	term      *term     // in which that happened; nil: it has not
	yieldedAt time.Time // when the node last handed the lead over for it
}

// noteRefusals returns a handler of the store's events that passes a lack of space to the loop, and all events to next.
func noteRefusals(box *inbox, next func(oncelog.Event)) func(oncelog.Event) {
	return func(e oncelog.Event) {
		if e.Kind == oncelog.EventNoSpace {
			box.post((*loop).noteRefusal)
		}
		next(e)
	}
}

func (l *loop) noteRefusal() {
	if !l.Status().Full { // Otherwise the free space explains it.
		l.refusal.term = l.term
	}
}

// yieldAfterRefusal hands the lead to the next member that may have space, if the disk has refused data in this term.
func (l *loop) yieldAfterRefusal() {
	r := &l.refusal
	hasRefused := l.term != nil && r.term == l.term
	if !hasRefused || l.handover != nil || l.now.Sub(r.yieldedAt) < refusalPause {
		return
	}
	list := l.state.Members.List
	own := slices.IndexFunc(list, func(m protocol.Member) bool { return m.Node == l.o.Node })
	for i := range list {
		m := list[(own+1+i)%len(list)]
		if l.canSucceed(m) && l.hasRoom(m) {
			l.event(EventFull, "node %d hands the lead to node %d, because its disk refuses data; check its free space and its quota", l.o.Node, m.Node)
			r.yieldedAt = l.now
			l.beginHandover(m)
			return
		}
	}
}
