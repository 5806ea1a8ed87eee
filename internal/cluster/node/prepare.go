package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// preparation is the task that creates and deletes files before Raft can start: the node file, those that
// make the store a member's, and those of a new log. It works on copies of the loop's fields, which the loop
// reads again once it is done.
type preparation struct {
	*outcome
	n        *Node
	state    nodefile.State
	enrolled bool // until then the task saves the node file, and the loop does not
	checked  bool // the founder has found no damage in its store

	checking atomic.Pointer[checkProgress] // nil unless that check is reading; the loop reads it at any time
}

// founderCheckMax limits the time in which a founder reads its store, because its clients wait meanwhile.
const founderCheckMax = 30 * time.Second

// checkProgress is how much of its store a founder has read.
type checkProgress struct{ percent, totalBytes int64 }

// awaited returns what the node waits for during the preparation.
func (p *preparation) awaited() string {
	if c := p.checking.Load(); c != nil {
		return fmt.Sprintf("a check of its records, before it founds the cluster: %d%% of %d bytes are read", c.percent, c.totalBytes)
	}
	return "its disk, to prepare its directory"
}

// resume starts Raft, or the preparation that it needs first.
func (l *loop) resume() error {
	if l.enrolled {
		if err := l.save(); err != nil { // the state may be in memory only
			return err
		}
		if l.state.Begun {
			return l.startRaft()
		}
		if err := l.log.Forget(); err != nil {
			return err
		}
	}
	p := &preparation{outcome: newOutcome(), n: l.Node, state: l.state, enrolled: l.enrolled, checked: l.plain.checked}
	l.preparation = p
	l.tasks.start(func() { // run waits for it
		p.finish(p.run())
		l.inbox.bell.ring()
	})
	return nil
}

// finishPreparation starts Raft if its preparation has ended.
func (l *loop) finishPreparation() error {
	p := l.preparation
	if p == nil || !received(p.done) {
		return nil
	}
	l.preparation, l.enrolled, l.state.Founds = nil, p.enrolled, p.state.Founds
	l.plain.checked = p.checked
	if l.touch(); p.err != nil {
		return p.err
	}
	if !l.state.Begun {
		if err := l.beginLog(); err != nil {
			return err
		}
	}
	return l.startRaft()
}

func (p *preparation) run() error {
	if !p.enrolled {
		if err := p.checkFounder(); err != nil { // first, so that a crash during the check leaves a plain store
			return raftlog.OrNoRoom(err)
		}
		if err := p.n.saveState(p.state); err != nil { // the state may be in memory or in the page cache only
			return err
		}
		if err := p.enrollStore(); err != nil {
			return raftlog.OrNoRoom(err)
		}
		p.enrolled = true
	}
	if p.state.Begun {
		return nil
	}
	return p.n.log.Prepare()
}

// checkFounder reads the store of a founder, because a node that cannot copy one partition never gets a vote.
// A cluster of one node needs no copy.
func (p *preparation) checkFounder() error {
	if !p.state.Founds || p.checked || len(p.state.Members.List) == 1 {
		return nil
	}
	defer p.checking.Store(nil)
	ctx, cut := context.WithCancel(p.n.running)
	defer cut()
	var began time.Time
	err := p.n.dir.CheckFounder(ctx, func(read, total int64) {
		now := p.n.tasks.now()
		if began.IsZero() {
			began = now
		}
		if now.Sub(began) >= founderCheckMax {
			cut()
		}
		percent := 100 * read / max(total, 1)
		if shown := p.checking.Load(); shown == nil || shown.percent != percent {
			p.checking.Store(&checkProgress{percent, total})
		}
	})
	if errors.Is(err, context.Canceled) && p.n.running.Err() == nil {
		p.n.event(EventWaiting, "the node has checked %d%% of its records, and founds the cluster without reading the rest", p.checking.Load().percent)
		err = nil
	}
	if err != nil {
		return p.giveUpFounding(err)
	}
	p.checked = true
	return nil
}

// giveUpFounding removes the node file unless the store has become a member's, and returns the cause. A successor keeps
// the file, because nothing else names its predecessors.
func (p *preparation) giveUpFounding(cause error) error {
	if len(p.state.Members.Predecessors) > 0 {
		return cause
	}
	d := p.n.dir
	if cluster, _, err := datadir.ClusterOf(d.FS(), d.Path()); err != nil || cluster != (replica.ID{}) {
		return cause
	}
	return errors.Join(cause, datadir.RemoveFile(d.FS(), nodeFile(d)))
}

// enrollStore makes the store a member's.
func (p *preparation) enrollStore() error {
	n := p.n
	if !p.state.Founds {
		return n.dir.Join(p.state.Founding)
	}
	if err := n.dir.Found(p.state.Founding); err != nil {
		return p.giveUpFounding(err)
	}
	// What the founder has counts as the entries up to the origin, so that all others copy it.
	r, err := n.dir.Open(nil)
	if err != nil {
		return err
	}
	ctx := context.WithoutCancel(n.running)
	if err = r.Apply(ctx, p.state.OriginIndex, nil); err == nil {
		_, err = r.Checkpoint(ctx)
	}
	if err := errors.Join(err, r.Close(ctx)); err != nil {
		return err
	}
	n.event(EventFounded, "node %d has founded the cluster %x with the nodes %s", n.o.Node, p.state.Founding, p.state.Members)
	p.state.Founds = false
	return n.saveState(p.state)
}
