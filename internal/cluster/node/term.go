package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// term is the time in which one store leads: the replica.Quorum of that store.
type term struct {
	// Set by bind.
	n      *Node
	number uint64
	ctx    context.Context // ends before a proposal fails
	end    context.CancelFunc
	// servesFrom is when no earlier leader can have a lease any more.
	servesFrom time.Time

	// commit is the commit index. All entries up to it were applied by the store, or came from it.
	commit atomic.Uint64
	// resigned is set when the store has lost its role, which can be a while before ctx ends.
	resigned atomic.Bool
}

func (t *term) Buffer(size int) []byte { return bufpool.Get(size + raftlog.SumBytes).B[:0] }

func (t *term) Propose(entry []byte) (wait func() (index uint64, err error), err error) {
	if len(entry) == 0 || len(entry) > replica.EntryBytesMax {
		return nil, fmt.Errorf("an entry of %d bytes, want 1 to %d", len(entry), replica.EntryBytesMax)
	}
	data := raftlog.AppendSum(entry)
	p := &proposal{outcome: newOutcome(), term: t, data: data, share: raftlog.NewShare(&bufpool.Buffer{B: data})}
	t.n.inbox.post(func(l *loop) { l.queueProposal(p) })
	return p.wait, nil
}

// wait returns the index of the entry once it is committed.
func (p *proposal) wait() (index uint64, err error) {
	if !p.term.n.tasks.wait(p.term.ctx, p.done, never) {
		return 0, errDeposed
	}
	return p.index, nil
}

func (t *term) Confirm(ctx context.Context) error {
	ctx, cancel := both(ctx, t.ctx)
	defer cancel()
	for {
		err := t.n.Confirm(ctx)
		switch {
		case t.ctx.Err() != nil, t.resigned.Load() && errors.Is(err, ErrNoLeader):
			return errDeposed
		case ctx.Err() != nil || !errors.Is(err, ErrNoLeader): // a leader without a majority steps down
			return err
		}
	}
}

// mayLead reports whether a store should be promoted. Votes can arrive before the greetings that show a
// clock to be behind, and what the store stamps with such a clock would expire early.
func (l *loop) mayLead() bool {
	return l.leads() && l.report.knowsTime && !l.state.Members.Forming && l.handover == nil && !l.leaving && l.hasAskedStandbys()
}

// bind returns the term for a store that has applied the whole log, or nil. An earlier store of this
// node may have led in the same term: all that it proposed is in that log.
func (l *loop) bind(applied uint64) *term {
	if !l.mayLead() || l.term != nil || applied < l.log.Tail() {
		return nil
	}
	l.term = &term{n: l.Node, number: l.state.Term, servesFrom: l.endOfLeases()}
	l.term.ctx, l.term.end = context.WithCancel(l.running)
	l.term.commit.Store(l.commit)
	return l.term
}

// formerLeader is a leader that has handed the lead to this node.
type formerLeader struct {
	term    uint64
	knownAt time.Time // It was elected before then.
}

// endOfLeases returns when the leases of all earlier leaders have ended; see quorum.LeaseTime. A leader that hands the lead
// over has stopped serving before, so only the leases from before its own election count then.
func (l *loop) endOfLeases() time.Time {
	electedAt := l.observedAt
	if by := l.handedBy; !by.knownAt.IsZero() && by.term+1 == l.state.Term {
		electedAt = by.knownAt
	}
	return electedAt.Add(quorum.LeaseWait)
}

// endTerm ends the role of the leading store, and fails its proposals.
func (l *loop) endTerm() {
	if l.term != nil {
		l.term.end()
		l.term = nil
		l.proposals.drop()
		l.keeper.ring()
		l.announce()
	}
}
