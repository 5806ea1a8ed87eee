package node

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// proposal is an entry of the leading store.
type proposal struct {
	*outcome
	term  *term
	data  []byte
	share *raftlog.Share
	since time.Time
}

// proposals has the entries of the leading store that are not committed, each list in the order of the log.
type proposals struct {
	queued   []*proposal // Raft does not have them yet
	detached []*proposal // Raft has their entries without data; see attachProposals
	inFlight []*proposal
	bytes    int // of the data in flight
}

// proposedBytesMax limits the entries that are proposed together, and so the size of a message. Raft gets entries
// without their data, so its own limits do not apply. A single entry may exceed this.
const proposedBytesMax = 1 << 20

// How long a proposal may wait while a majority answers heartbeats.
const (
	commitTimeout = 10 * time.Second
	// copyCommitTimeout applies while a voter copies. The majority may need that voter, whose copy may
	// need this store, which sends none before its proposal is committed. Reopening the store
	// as a follower breaks that cycle.
	copyCommitTimeout = time.Second
)

// queueProposal takes a proposal, if the node still leads in the term of the store.
func (l *loop) queueProposal(p *proposal) {
	if l.term == p.term {
		l.proposals.queued = append(l.proposals.queued, p)
	} else {
		p.share.Release()
	}
}

// proposable returns the number of queued proposals that fit into the next write. Only a single entry may take
// the entries in flight above uncommittedBytesMax.
func (ps *proposals) proposable(uncommittedBytesMax int) (n int) {
	bytes := 0
	for _, p := range ps.queued {
		bytes += len(p.data)
		if n > 0 && bytes > proposedBytesMax || ps.bytes > 0 && ps.bytes+bytes > uncommittedBytesMax {
			break
		}
		n++
	}
	return n
}

// propose appends the queued proposals. Those that arrive while the log takes no further write share the next one.
// Raft must be drained, so that the term is known to be Raft's and the log has been given all earlier entries.
func (l *loop) propose() error {
	ps := &l.proposals
	for n := ps.proposable(l.o.queueBytes()); n > 0 && !l.flushes.isFull(); n = ps.proposable(l.o.queueBytes()) {
		for i, p := range ps.queued[:n] {
			if l.raft.Propose(nil) != nil {
				invariant.Check(i == 0, "Raft has refused a proposal directly after taking one")
				l.endTerm()
				return nil
			}
			p.index, p.since = l.log.Tail()+1+uint64(i), l.now
		}
		ps.detached = append(ps.detached, ps.queued[:n]...)
		ps.queued = slices.Delete(ps.queued, 0, n)
		if err := l.drain(); err != nil {
			return err
		}
	}
	return nil
}

// attachProposals puts the data of new proposals into their entries, which the messages share. Raft would
// have copied data that it was given.
// The cost is that only the transport's queue limits the bytes of the first transmission.
func (l *loop) attachProposals(entries []*pb.Entry) {
	ps := &l.proposals
	for i, p := range ps.detached {
		invariant.Check(len(entries) == len(ps.detached) && entries[i].GetIndex() == p.index &&
			entries[i].GetTerm() == p.term.number, "the new entries do not match the proposal of entry %d", p.index)
		entries[i].Data, l.shares[entries[i]] = p.data, p.share
		ps.inFlight, ps.bytes = append(ps.inFlight, p), ps.bytes+len(p.data)
	}
	ps.detached = slices.Delete(ps.detached, 0, len(ps.detached))
}

// answerProposals reports the committed proposals to the store, in order.
func (l *loop) answerProposals() {
	if l.term == nil {
		return
	}
	ps := &l.proposals
	n := 0
	for ; n < len(ps.inFlight) && ps.inFlight[n].index <= l.commit; n++ {
		ps.bytes -= len(ps.inFlight[n].data)
		ps.inFlight[n].finish(nil)
	}
	ps.inFlight = slices.Delete(ps.inFlight, 0, n)
	l.term.commit.Store(l.commit) // after the answers: see keeper.takeCommit
}

// drop forgets all proposals. Their callers see the end of the term.
func (ps *proposals) drop() {
	for _, p := range slices.Concat(ps.queued, ps.detached) {
		p.share.Release()
	}
	*ps = proposals{}
}

// endStalledTerm deposes the store if a proposal has waited too long. Unless watchCommits gives up the lead, the node
// promotes its store again once the entry is committed.
func (l *loop) endStalledTerm() {
	if len(l.proposals.inFlight) == 0 {
		return
	}
	isCopying := func(m MemberStatus) bool { return m.Voter && m.State == StateCopying }
	copies, waited := slices.ContainsFunc(l.Status().Members, isCopying), l.now.Sub(l.proposals.inFlight[0].since)
	if waited > commitTimeout || copies && waited > copyCommitTimeout {
		l.endTerm()
	}
}
