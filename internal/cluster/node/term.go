package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/replica"
)

// term is the time in which one store leads: the replica.Quorum of that store.
type term struct {
	// Set by bind.
	n      *Node
	number uint64
	ctx    context.Context // ends before a proposal fails
	end    context.CancelFunc

	// commit is the commit index. All entries up to it were applied by the store, or came from it.
	commit atomic.Uint64
}

// proposal is an entry of the leading store.
type proposal struct {
	*outcome
	term  *term
	data  []byte
	share *raftlog.Share
	since time.Time
}

// How long a proposal may wait while a majority answers heartbeats.
const (
	commitTimeout = 10 * time.Second
	// copyCommitTimeout applies while a voter copies. The majority may need that voter, whose copy may
	// need this store, which sends none before its proposal is committed. As a follower's it does.
	copyCommitTimeout = time.Second
)

func (t *term) Buffer(size int) []byte { return bufpool.Get(size + raftlog.SumBytes).B[:0] }

func (t *term) Commit(entry []byte) (index uint64, err error) {
	if len(entry) == 0 || len(entry) > replica.EntryBytesMax {
		return 0, fmt.Errorf("an entry of %d bytes, want 1 to %d", len(entry), replica.EntryBytesMax)
	}
	data := raftlog.AppendSum(entry)
	p := &proposal{outcome: newOutcome(), term: t, data: data, share: raftlog.NewShare(&bufpool.Buffer{B: data})}
	t.n.inbox.post(func(l *loop) { l.guard(func() error { return l.propose(p) }) })
	if !t.n.tasks.wait(t.ctx, p.done, never) {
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
		case t.ctx.Err() != nil:
			return errDeposed
		case ctx.Err() != nil || !errors.Is(err, ErrNoLeader): // a leader without a majority steps down
			return err
		}
	}
}

// mayLead reports whether a store should be promoted. Votes can arrive before the greetings that show a
// clock to be behind, and what the store stamps with such a clock would expire early.
func (l *loop) mayLead() bool {
	return l.leads() && l.report.knowsTime && !l.state.Members.Forming && l.handover == nil && !l.leaving
}

// bind returns the term for a store that has applied the whole log, or nil. An earlier store of this
// node may have led in the same term: all that it proposed is in that log.
func (l *loop) bind(applied uint64) *term {
	_, last := l.log.Bounds()
	if !l.mayLead() || l.term != nil || applied < last.Index && !(plant.Enabled && plant.Is(plant.PromotedEarly)) {
		return nil
	}
	l.term = &term{n: l.Node, number: l.state.Term}
	l.term.ctx, l.term.end = context.WithCancel(l.running)
	l.term.commit.Store(l.commit)
	return l.term
}

// endTerm ends the role of the leading store, and fails its proposal.
func (l *loop) endTerm() {
	if l.term != nil {
		l.term.end()
		l.term, l.proposal = nil, nil
		l.keeper.ring()
		l.announce()
	}
}

// propose appends an entry, if the node still leads in the term of the store.
func (l *loop) propose(p *proposal) error {
	defer p.share.Release()
	if l.term != p.term {
		return nil
	}
	// Afterwards the term is known to be Raft's, and the log has all earlier entries.
	if err := l.drain(); err != nil || l.term != p.term {
		return err
	}
	invariant.Check(l.proposal == nil, "two entries of data are in flight")
	if l.raft.Propose(nil) != nil {
		l.endTerm()
		return nil
	}
	_, last := l.log.Bounds()
	p.index, p.since, l.proposal = last.Index+1, l.now, p
	return l.drain()
}

// endStalledTerm deposes the store if its proposal has waited too long. The node stays Raft's leader,
// and promotes its store again once the entry is committed.
func (l *loop) endStalledTerm() {
	if l.proposal == nil {
		return
	}
	copies := slices.ContainsFunc(l.Status().Members, func(m MemberStatus) bool { return m.Voter && m.State == StateCopying })
	if waited := l.now.Sub(l.proposal.since); waited > commitTimeout || copies && waited > copyCommitTimeout {
		l.endTerm()
	}
}

// attachProposal puts the data of a proposal into its entry, which the messages share. Raft would
// have copied data that it was given.
func (l *loop) attachProposal(entries []*pb.Entry) {
	p := l.proposal
	if p == nil || p.data == nil {
		return
	}
	invariant.Check(len(entries) == 1 && entries[0].GetIndex() == p.index && entries[0].GetTerm() == p.term.number,
		"the entries after a proposal are not entry %d alone", p.index)
	entries[0].Data, p.data = p.data, nil
	l.shares[entries[0]] = p.share.Hold()
}

func (l *loop) answerProposal() {
	if l.term == nil {
		return
	}
	if p := l.proposal; p != nil && (p.index <= l.commit || plant.Enabled && plant.Is(plant.CommittedAlone)) {
		l.proposal = nil
		p.finish(nil)
	}
	l.term.commit.Store(l.commit) // after the answer: see keeper.takeCommit
}
