package node

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// This file has what is special about the copies to a standby, which can take many hours.

// takeOfferEarly lets a standby take new entries during its copy, so that no voter has to keep them. That gives up its
// Raft log, so the store must not need the log to be as of one instant. The keeper calls it between two requests of a
// copy, when the store does not change.
func (k *keeper) takeOfferEarly() {
	p, _ := k.shared()
	applied := k.store.Applied()
	_, mayRollBack := k.store.RollbackUntil()
	if !p.standby || p.offer == 0 || applied > 0 && !mayRollBack {
		return
	}
	k.inLoop(k.running, func(l *loop) {
		wasTakenEarly := l.state.StoreBehind && applied < l.state.OriginIndex
		needsLog := applied > 0 && applied < l.log.Tail() && !wasTakenEarly
		if l.offer == nil || needsLog {
			return
		}
		l.takesEarly = true
		l.guard(func() error {
			if err := l.awaitFlushes(0); err != nil {
				return err
			}
			l.stepOffer()
			return l.drain()
		})
		l.takesEarly = false
	})
}

// piecesAheadMax is the number of pieces of a copy that a standby asks for before they arrive.
const piecesAheadMax = 32

// readAhead is a replica.Peer that fills a link with a long round trip. It asks for more pieces the longer an answer
// gets, because a small partition needs only one.
type readAhead struct {
	write func([]byte) error
	read  func() ([]byte, error)

	asked  int // requests without an answer
	window int
}

func (a *readAhead) ask(_ context.Context, question []byte) ([]byte, error) {
	surplus := 0
	if replica.AsksForMore(question) {
		a.window = min(a.window+4, piecesAheadMax)
	} else {
		surplus, a.asked, a.window = a.asked, 0, 1
	}
	for ; a.asked < a.window; a.asked++ {
		if err := a.write(question); err != nil {
			return nil, err
		}
	}
	for range surplus { // These were asked for after the end of the last answer.
		if _, err := a.read(); err != nil {
			return nil, err
		}
	}
	a.asked--
	return a.read()
}

// standbyCopyMax is the time after which the source of a standby's copy begins no further partition. A copy keeps the
// files of the partitions that it has not passed, and with them their deleted records.
const standbyCopyMax = time.Hour

// pauseStandbyCopy ends the copy of a standby, and erases what it has kept. The standby keeps what it has, and asks for a
// new plan.
func (n *Node) pauseStandbyCopy(standby int32, o *opening, s *stream, source *replica.Source) {
	n.erasing.Add(1)
	defer n.erasing.Add(-1)
	n.event(EventCopy, "node %d interrupts the copy to node %d after %v, in order to erase deleted records", n.o.Node, standby, standbyCopyMax)
	s.close()
	defer n.tasks.alone()()
	source.Close()
	o.Erase(o.ctx)
}

// checkStandbyCopy returns why this node gives no copy to the sender of a request, if that is a standby.
func (n *Node) checkStandbyCopy(r request) error {
	switch {
	case r.Standby == nil:
		return nil
	case !accepts(*r.Standby, n.Status().token):
		return fmt.Errorf("node %d has started again, and may lack entries that the standby has", n.o.Node)
	case n.erasing.Load() > 0:
		return fmt.Errorf("node %d erases deleted records, and continues the copy afterwards", n.o.Node)
	}
	return nil
}
