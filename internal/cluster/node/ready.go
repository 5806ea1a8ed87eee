package node

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// startRaft starts Raft on what the node file and the log have, as after a crash.
func (l *loop) startRaft() error {
	if err := l.log.Settle(); err != nil {
		return err
	}
	if l.noteStart() { // After a failure, resume saves the state again.
		if err := l.save(); err != nil {
			return err
		}
	}
	base, _ := l.log.Bounds()
	l.commit = max(l.log.Progress().Applied, l.state.Members.Index, base.Index)
	l.proven = 0
	r, err := raft.NewRawNode(&raft.Config{
		ID: l.state.Replica, Storage: storage{l}, Applied: l.commit, Logger: silence{}, AsyncStorageWrites: true,
		ElectionTick: electionTicks, HeartbeatTick: 1, PreVote: true, CheckQuorum: true,
		StepDownOnRemoval: true, DisableProposalForwarding: true, ReadOnlyOption: raft.ReadOnlySafe,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256, MaxInflightBytes: uint64(l.o.cacheBytes()), MaxCommittedSizePerReady: uint64(l.o.queueBytes()),
	})
	if err != nil {
		return err
	}
	l.raft = r
	if err := l.drain(); err != nil {
		return err
	}
	if l.state.Members.IsSoleVoter(l.state.Replica) {
		return r.Campaign()
	}
	return nil
}

// rest ends Raft, and all that depends on what it has in memory.
func (l *loop) rest() {
	if err := l.dropResponses(); err != nil {
		l.stop(err)
	}
	l.observe(raft.SoftState{}, l.state.Term)
	l.raft, l.offer, l.suspect, l.outbox.delayed = nil, nil, nil, nil
	l.taken = nil
	l.endHandover(fmt.Errorf("%w: the node has stopped taking entries", ErrNoLeader))
}

// drain does all that Raft asks for.
func (l *loop) drain() error {
	for l.raft.HasReady() {
		if err := l.ready(l.raft.Ready()); err != nil {
			return err
		}
		for _, replica := range l.outbox.unreachable {
			l.raft.ReportUnreachable(replica)
		}
		l.outbox.unreachable = l.outbox.unreachable[:0]
	}
	l.outbox.loaded = 0
	return nil
}

// ready stores what Raft has decided. Votes and acknowledgements wait until that is durable, and other messages
// only until the term is. A leader sends before its own write, so that its followers write while it does.
func (l *loop) ready(rd raft.Ready) error {
	status := l.raft.BasicStatus()
	l.attachProposals(rd.Entries)
	l.observe(status.SoftState, status.GetTerm())
	// The log releases buffers when it is changed, so the messages take theirs before.
	early, late := l.encode(rd.Messages)
	if err := l.saveVote(status.GetTerm(), status.GetVote()); err != nil {
		drop(append(early, late...))
		return err
	}
	l.send(early)
	if err := l.store(rd, status.GetCommit()); err != nil {
		drop(late)
		return err
	}
	l.send(late)
	for _, m := range rd.Messages {
		switch m.GetType() {
		case pb.MsgStorageAppend:
			l.respond(m.Responses)
		case pb.MsgStorageApply:
			l.deliver(m.Responses)
		}
	}
	l.answerProposals()
	l.answerRead(rd.ReadStates)
	return nil
}

// saveVote saves the term and the vote if they have changed, after the writes in flight.
func (l *loop) saveVote(term, vote uint64) error {
	if term == l.state.Term && vote == l.state.Vote {
		return nil
	}
	if err := l.awaitFlushes(0); err != nil {
		return err
	}
	l.state.Term, l.state.Vote = term, vote
	return l.save()
}

// store writes the snapshot, the entries and the changes of members of a Ready. The write of the entries may
// still be in flight afterwards.
func (l *loop) store(rd raft.Ready, commit uint64) error {
	if !raft.IsEmptySnap(rd.Snapshot) {
		if err := l.awaitFlushes(0); err != nil {
			return err
		}
		if err := l.install(rd.Snapshot); err != nil {
			return err
		}
	}
	if len(rd.Entries) > 0 {
		// The commit index is stored with the entries. So after a crash Raft knows of every change
		// of members but the last, and does not campaign before it has applied them.
		if err := l.appendEntries(rd.Entries, raftlog.Progress{Commit: commit, Applied: l.commit}); err != nil {
			return err
		}
	}
	for _, e := range rd.CommittedEntries {
		l.pace.written.Add(int64(len(e.Data)))
		if e.GetType() == pb.EntryConfChange {
			if err := l.applyChange(e); err != nil {
				return err
			}
		}
		if l.commit = e.GetIndex(); l.proven != e.GetTerm() {
			l.proven = e.GetTerm()
			l.touch()
		}
	}
	return nil
}

// observe follows a change of the leader or the term.
func (l *loop) observe(soft raft.SoftState, term uint64) {
	if soft == l.soft && term == l.state.Term {
		return
	}
	if l.isLeader() {
		l.endTerm()
		l.lowSince = time.Time{}
		l.feeds = nil
		l.endChange(fmt.Errorf("%w: the lead was lost while the change was being committed; look at the status, and repeat it if it is missing", ErrNoLeader))
	}
	if l.reading != nil {
		l.reading.again = l.now
	}
	l.soft = soft
	l.observedAt = l.tasks.now()
	l.planRunoff()
	l.touch()
}

// mark stores the commit index while no entries arrive.
func (l *loop) mark() error {
	return l.log.Mark(raftlog.Progress{Commit: max(l.commit, l.log.Progress().Commit), Applied: l.commit})
}

// trim gives up the entries that neither the store nor, within limits, another member needs.
func (l *loop) trim() error {
	_, h := l.shared()
	upTo, spare := h.checkpoint, l.o.CheckpointBytes+l.o.LogFileBytes
	if h.free >= 0 { // Files that are only kept for reuse must not make the disk count as full.
		spare = min(spare, max(h.free-l.o.FreeBytesMin, l.o.LogFileBytes))
	}
	if l.isLow(h.free) || l.raft == nil {
		spare = l.o.LogFileBytes
	} else {
		upTo = min(upTo, max(l.dispensable(h.free), l.erasable()))
	}
	if l.shedding.isActive { // The store needs the space, and the log may have given up more than the store has.
		base, _ := l.log.Bounds()
		upTo = max(upTo, base.Index)
		spare = min(raftlog.SmallFileBytes, l.o.LogFileBytes)
	}
	return l.log.Trim(upTo, spare)
}

// catchUpWaitMax is how long the log waits for a running member that gets no further, as during one round of a copy.
// It limits the memory for the entries, and the space that a stuck member takes. Longer rounds shrink; see pacer.
const catchUpWaitMax = 10 * time.Minute

// dispensable returns the index up to which the other members need no entries, or must do without them. The log keeps
// Options.KeepBytes for any member. A member that is catching up would need one copy after the other if a round took
// longer than that lasts, so for it the log may grow until it is as large as the free space that is left. A standby takes
// the new entries during its copy, and gets no such space.
func (l *loop) dispensable(free int64) uint64 {
	catchingUp := l.neededBy(func(m protocol.Member, x *contact) bool {
		runs := l.now.Sub(x.heard) < roundGap && (x.err == nil || x.said.State == StateCopying) // A busy disk may delay its greetings.
		return runs && !m.Standby && l.now.Sub(x.movedAt) < catchUpWaitMax && !l.isLow(x.said.FreeBytes)
	})
	if free >= 0 {
		catchingUp = max(catchingUp, l.log.Within(free-l.o.FreeBytesMin))
	}
	all := l.neededBy(func(protocol.Member, *contact) bool { return true })
	return max(all, min(catchingUp, l.log.Within(l.o.KeepBytes)))
}

// storage is the node file and the log as Raft reads them.
type storage struct{ l *loop }

func (s storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	l := s.l
	commit := max(l.commit, l.log.Progress().Commit)
	return &pb.HardState{Term: new(l.state.Term), Vote: new(l.state.Vote), Commit: &commit}, confState(l.state.Members), nil
}

// Entries gives up old entries that cannot be read: a member that needs them gets a copy.
func (s storage) Entries(lo, hi, bytesMax uint64) ([]*pb.Entry, error) {
	if s.l.isForStandbysOnly(lo) {
		n := min(hi-lo, uint64(len(placeholders)))
		return placeholders[:n:n], nil
	}
	entries, err := s.l.log.Entries(lo, hi, bytesMax)
	damage, isDamaged := errors.AsType[*raftlog.EntryError](err)
	if isDamaged && s.l.awaitsRepair(damage) {
		return nil, errRepairing
	}
	if isDamaged && s.l.discard(damage) || errors.Is(err, raftlog.ErrTrimmed) {
		return nil, raft.ErrCompacted
	}
	for _, e := range entries {
		s.l.outbox.loaded += len(e.Data)
	}
	return entries, err
}

// discard gives up a damaged entry and all before it, and reports whether that is safe.
// The node keeps its replica id. A copy can replace committed entries, whereas a leader that gave up its id could
// leave a lagging node without any majority.
func (l *loop) discard(damage *raftlog.EntryError) bool {
	if damage.Index > l.commit {
		return false
	}
	l.log.Discard(damage.Index)
	// A trimmed entry protects no segment, and may return after a crash. The store finds damage in its segments itself.
	_, h := l.shared()
	mayBeTrimmed := damage.Index <= h.checkpoint && len(damage.Segments) > 0 && damage.Err == nil
	if !mayBeTrimmed {
		l.event(EventDamage, "%v; a copy of the store replaces the entries up to it", damage)
	}
	return true
}

func (s storage) Term(index uint64) (uint64, error) {
	if term, ok := s.l.log.Term(index); ok {
		return term, nil
	}
	if base, _ := s.l.log.Bounds(); index < base.Index {
		return 0, raft.ErrCompacted
	}
	return 0, raft.ErrUnavailable
}

func (s storage) FirstIndex() (uint64, error) {
	base, _ := s.l.log.Bounds()
	return base.Index + 1, nil
}

func (s storage) LastIndex() (uint64, error) {
	_, last := s.l.log.Bounds()
	return last.Index, nil
}

// Snapshot has only the members. The node that gets it copies a store.
func (s storage) Snapshot() (*pb.Snapshot, error) {
	l := s.l
	term, _ := l.log.Term(l.commit)
	return &pb.Snapshot{Data: encodeMembers(l.state.Members), Metadata: &pb.SnapshotMetadata{Index: new(l.commit), Term: &term}}, nil
}

// silence is Raft's logger. The node has events of its own.
type silence struct{}

func (silence) Debug(...any)                   {}
func (silence) Debugf(string, ...any)          {}
func (silence) Info(...any)                    {}
func (silence) Infof(string, ...any)           {}
func (silence) Warning(...any)                 {}
func (silence) Warningf(string, ...any)        {}
func (silence) Error(...any)                   {}
func (silence) Errorf(string, ...any)          {}
func (silence) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (silence) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (silence) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (silence) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
