package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	tickInterval  = 100 * time.Millisecond
	electionTicks = 10
	greetTicks    = 2
	// noRoomPause is how long Raft rests after its log found no space.
	noRoomPause = 500 * time.Millisecond
	// logFullCopyPause is the time between two copies with which the store then tries to make space.
	logFullCopyPause = 5 * time.Second
	// backlogBytesMax limits the committed entries that a follower has not applied, and so the
	// time that it needs to take the lead.
	backlogBytesMax = 64 << 20
	// awayBacklogBytesMax is that limit while the store is opened or copied, since the cluster may
	// need this node for its majority meanwhile.
	awayBacklogBytesMax = 1 << 30
	// standbyBacklogMax is that limit for a standby, in entries. Each takes some memory.
	standbyBacklogMax = 1 << 22
	// termMax is the highest leader epoch.
	termMax = math.MaxInt32
)

// loop is the task that owns Raft, the Raft log and the node file.
type loop struct {
	*Node
	started time.Time
	now     time.Time // of the turn

	state    nodefile.State // as saved; before the node has a cluster, only Node and Replica are set
	plain    plainStore     // before the node has a cluster
	enrolled bool           // the directory is a member's
	leaving  bool           // Close was called

	preparation *preparation // that is running, or nil

	raft      *raft.RawNode // nil until the node has a cluster, and while it rests
	resumeAt  time.Time
	lacks     string    // why it rests
	logFullAt time.Time // see progress
	soft      raft.SoftState
	commit    uint64 // Raft has handed out the entries up to this one
	proven    uint64 // the term of that entry
	written   bool   // the log was written since the last tick

	shares   map[*pb.Entry]*raftlog.Share // of the entries that were stepped since the last drain
	outbox   outbox
	offer    *pb.Message // the snapshot for which the store is copied
	term     *term       // in which the store leads, or nil
	change   *outcome    // the change of members in flight, or nil
	reading  *read       // for which the leader was asked, or nil
	handover *handover
	refusal  refusal
	lowSince time.Time // since when the node leads with a nearly full disk; zero: it does not
	suspect  *suspect
	ranOff   bool // see planRunoff

	observedAt time.Time // when the leader or the term last changed
	handedBy   formerLeader

	taken *pb.Message // the last offer that Raft has got, until the leader is known to have the answer; may be nil

	takesEarly bool // see takeOfferEarly

	commitWait commitWait
	proposals  proposals
	flushes    flushes
	bulk       bulk
	contacts   contacts
	trust      trust
	erasure    erasure
	shedding   shedding
	gain       gain
	feeds      []*feed
	lag        lag
	compaction compaction
	start      protocol.Start // of this process; zero until it is the only voter
	report     report
	nextTick   time.Time
	ticks      int
}

// run runs the loop until the node stops, and returns the error of the last write.
func (l *loop) run() (err error) {
	var items []item
	for l.running.Err() == nil {
		l.now = l.tasks.now()
		items = l.inbox.take(items)
		for _, it := range items {
			l.guard(func() error { return l.handle(it) })
		}
		l.guard(l.turn)
		l.releaseShares()
		if l.finished() {
			break
		}
		l.tasks.wait(l.running, l.inbox.bell, l.due())
	}
	if l.running.Err() == nil && l.raft != nil {
		if err = l.dropResponses(); err == nil {
			err = errors.Join(l.mark(), l.saveLag())
		}
		if errors.Is(err, raftlog.ErrNoRoom) {
			err = nil // the next start learns the commit index from the leader
		}
	}
	l.stop(ErrClosed)
	l.inbox.close()
	l.rest()
	l.leaving = true
	l.publish()
	l.announce()
	if l.preparation != nil { // the next start repeats one that has failed
		l.tasks.wait(context.Background(), l.preparation.done, never)
	}
	return err
}

func (l *loop) handle(it item) error {
	if it.do != nil {
		it.do(l)
		return nil
	}
	defer it.share.Release()
	return l.step(it.message, it.share)
}

// turn does what is due after the items of the inbox.
func (l *loop) turn() error {
	if err := l.finishPreparation(); err != nil {
		return err
	}
	if l.state.Retired && l.preparation == nil {
		return errors.Join(errRetired, l.trySave())
	}
	if err := l.finishFlushes(); err != nil {
		return err
	}
	if !l.now.Before(l.nextTick) {
		l.nextTick = l.now.Add(tickInterval) // ticks that a pause has missed are left out
		if err := l.tick(); err != nil {
			return err
		}
	}
	if l.raft != nil {
		l.takeOffer()
		l.campaignIfDue()
		l.moveHandover()
		l.askToRead()
		if err := l.drain(); err != nil {
			return err
		}
		if err := l.propose(); err != nil {
			return err
		}
		l.sendDelayed()
		l.feedStandbys()
	}
	if l.report.due {
		l.publish()
	}
	l.showProgress()
	return nil
}

func (l *loop) tick() error {
	l.touch()
	if l.ticks++; l.ticks%greetTicks == 1 {
		l.report.greet = true
	}
	l.watchCopy()
	if l.preparation != nil {
		return nil
	}
	if err := l.checkPlace(); err != nil || l.state.Founding == (protocol.Founding{}) {
		return err
	}
	if err := l.shed(); err != nil {
		return err
	}
	if l.raft == nil {
		if l.now.Before(l.resumeAt) {
			return nil
		}
		return l.resume()
	}
	if !l.leaving || l.isLeader() {
		l.tickRaft()
	}
	l.forgetLostLeader()
	if err := l.drain(); err != nil {
		return err
	}
	l.watchCommits()
	if l.raft == nil {
		return nil
	}
	if l.isLeader() {
		l.watchFollowers()
		l.endStalledTerm()
		l.yieldIfUnsound()
		l.adjustMembers()
	}
	if err := errors.Join(l.endStoreAhead(), l.dismiss(), l.watchStalls()); err != nil {
		return err
	}
	l.compactForVote()
	if err := errors.Join(l.followStarts(), l.sampleLag()); err != nil {
		return err
	}
	if err := l.beginErasure(); err != nil {
		return err
	}
	if err := l.trim(); err != nil {
		return err
	}
	if !l.written && len(l.flushes.inFlight) == 0 {
		if err := l.mark(); !errors.Is(err, raftlog.ErrNoRoom) {
			return err
		}
	}
	l.written = false
	return nil
}

// due returns when the loop has something to do, unless its inbox has before.
func (l *loop) due() time.Time {
	due := l.nextTick
	if l.suspect != nil && l.suspect.campaignAt.Before(due) {
		due = l.suspect.campaignAt
	}
	if len(l.outbox.delayed) > 0 && l.outbox.sendAt.Before(due) {
		due = l.outbox.sendAt
	}
	return due
}

// guard calls do and handles its error. Raft reports an error of its storage, or a broken promise of
// another node, by a panic.
func (l *loop) guard(do func() error) {
	if l.running.Err() != nil {
		return
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case runtime.Error:
			panic(p)
		case error:
			l.fail(p)
		default:
			l.fail(fmt.Errorf("raft: %v", p))
		}
	}()
	l.fail(do())
}

// fail continues after an error if the node can, and stops it otherwise.
func (l *loop) fail(err error) {
	if errors.Is(err, raftlog.ErrDamaged) || errors.Is(err, errReplaced) {
		err = l.dropReplica(err)
	}
	switch {
	case err == nil:
	case errors.Is(err, errRepairing):
		l.restForRepair()
	case errors.Is(err, raftlog.ErrNoFile) && l.running.Err() != nil: // The stop has ended the wait, and not the disk.
		l.rest()
	case errors.Is(err, raftlog.ErrNoRoom):
		if vfs.IsFull(vfs.SyncCause(err)) {
			l.ranFull.Store(true)
		}
		l.rest()
		l.resumeAt = l.tasks.now().Add(noRoomPause)
		late := errors.Is(err, raftlog.ErrNoFile)
		if s := l.Status(); !late && l.now.Sub(l.logFullAt) >= logFullCopyPause && slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return m.Alive && m.Applied > s.Applied }) {
			l.logFullAt = l.now
		}
		if l.lacks = "space on its disk"; vfs.IsOutOfFiles(err) {
			l.lacks = "a free file descriptor; raise its limit of open files"
		} else if late {
			l.lacks = "a new file for its Raft log; check its disk"
		}
		l.warn(EventFull, fmt.Sprintf("node %d takes no entries until it has %s", l.o.Node, l.lacks))
		if err := l.trim(); err != nil {
			l.stop(err)
		}
	default:
		l.stop(err)
	}
}

// step passes a message of another node to Raft.
func (l *loop) step(m *pb.Message, share *raftlog.Share) error {
	if l.raft == nil || m.GetTo() != l.state.Replica { // it is for an earlier life of the directory
		return nil
	}
	switch m.GetType() {
	case pb.MsgHeartbeat:
		if _, last := l.log.Bounds(); m.GetCommit() > last.Index && m.GetTerm() >= l.state.Term {
			return fmt.Errorf("%w: it ends at entry %d, but has acknowledged entry %d", raftlog.ErrDamaged, last.Index, m.GetCommit())
		}
		if m.GetCommit() >= l.taken.GetSnapshot().GetMetadata().GetIndex() { // The leader sends no more than was acknowledged.
			l.taken = nil
		}
	case pb.MsgApp:
		if len(m.Entries) > 0 && l.isBehind() {
			return nil // the leader sends it again
		}
		for _, e := range m.Entries {
			l.shares[e] = share.Hold()
		}
	case pb.MsgSnap:
		if err := l.awaitFlushes(0); err != nil || l.holdBack(m) {
			return err
		}
	case pb.MsgReadIndex:
		// A sole voter would answer before it knows what is committed. A leader that has stepped down since
		// the last drain would forward the question, possibly to the node that has asked it.
		if !l.leads() || l.raft.BasicStatus().RaftState != raft.StateLeader {
			return nil
		}
	case pb.MsgTimeoutNow:
		if l.leaving {
			return nil
		}
		if m.GetTerm() == l.state.Term && m.GetFrom() == l.soft.Lead {
			l.handedBy = formerLeader{l.state.Term, l.observedAt}
		}
	}
	_ = l.raft.Step(m) // it refuses the answers of replicas that were removed
	if l.suspect != nil && l.suspect.replica == m.GetFrom() {
		_ = l.raft.ForgetLeader() // it cannot fail
	}
	// A follower that was paused answers many heartbeats at once, and Raft reads entries for each answer.
	if l.outbox.loaded >= l.o.queueBytes() {
		return l.drain()
	}
	return nil
}

// isBehind reports whether the store has too much to apply.
func (l *loop) isBehind() bool {
	_, h := l.shared()
	backlog := l.log.Volume(h.applied, l.commit)
	switch {
	case h.state == StateFollower:
		return backlog > backlogBytesMax
	case l.isStandby() && h.free >= 0: // The entries that wait for its copy get half of the free space.
		base, _ := l.log.Bounds()
		return backlog > h.free || l.commit > max(h.applied, base.Index)+standbyBacklogMax
	}
	return backlog > awayBacklogBytesMax
}

// releaseShares releases the buffers of this turn, and the entries that no one will read soon.
func (l *loop) releaseShares() {
	for e, share := range l.shares {
		share.Release()
		delete(l.shares, e)
	}
	needed := l.commit
	if _, h := l.shared(); l.term == nil {
		needed = min(needed, h.applied)
	} else {
		l.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			if l.wasCaughtUp(id) {
				needed = min(needed, p.Match)
			}
		})
	}
	l.log.Evict(needed, l.o.cacheBytes())
}

// isLeader reports whether the node was Raft's leader at the last drain.
func (l *loop) isLeader() bool { return l.soft.RaftState == raft.StateLeader }

// leads reports whether it also knew then what is committed.
func (l *loop) leads() bool { return l.isLeader() && l.proven == l.state.Term }

// showProgress wakes the keeper if it has something to do.
func (l *loop) showProgress() {
	p := progress{member: l.enrolled, commit: l.commit, offer: l.offer.GetSnapshot().GetMetadata().GetIndex(),
		elected: l.isLeader(), mayLead: l.mayLead(), yield: l.handover != nil, full: l.Status().Full, logFullAt: l.logFullAt, erases: l.erasure.upTo,
		standby: l.isStandby()}
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.progress
	if l.progress = p; l.term != nil {
		old.commit = p.commit // a leading store has the entries
	}
	if p != old {
		l.keeper.ring()
		l.moved.Notify()
	}
}

// leave begins Close.
func (l *loop) leave() {
	if l.leaving {
		return
	}
	l.leaving = true
	if to, found := l.successor(); found && l.handover == nil {
		l.beginHandover(to, EventRole, "it stops")
	}
	l.showProgress()
	l.stopKeeping()
	l.touch()
}

// finished reports whether Close is waiting for nothing but the loop.
func (l *loop) finished() bool {
	if !l.leaving || l.handover != nil {
		return false
	}
	_, h := l.shared()
	return h.workers == 0
}
