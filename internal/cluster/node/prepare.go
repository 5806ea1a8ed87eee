package node

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// preparation is the task that creates and deletes files before Raft can start: the node file, those that
// make the store a member's, and those of a new log. It works on copies of the loop's fields, which the loop
// reads again once it is done.
type preparation struct {
	*outcome
	n        *Node
	state    nodefile.State
	enrolled bool // until then the task saves the node file, and the loop does not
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
		if err := l.log.Close(); err != nil {
			return err
		}
	}
	p := &preparation{outcome: newOutcome(), n: l.Node, state: l.state, enrolled: l.enrolled}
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

// enrollStore makes the store a member's.
func (p *preparation) enrollStore() error {
	n := p.n
	if !p.state.Founds {
		return n.dir.Join(p.state.Founding)
	}
	if err := n.dir.Found(p.state.Founding); err != nil {
		if survey, _ := n.dir.Survey(); !survey.Member { // it stays a plain store
			err = errors.Join(err, n.dir.FS().Remove(nodeFile(n.dir)), n.dir.FS().SyncDir(n.dir.Path()))
		}
		return err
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
