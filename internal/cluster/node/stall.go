package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/overlap"
)

// A disk that hangs blocks the loop or the keeper, and a blocked task cannot report that. So each of
// them is judged by the age of its last progress.
const (
	// probeInterval is how long the loop goes without a write before it tests the disk.
	probeInterval = 2 * time.Second
	// lagMax is how long a follower's store may take to apply a committed entry.
	lagMax = 3 * time.Second
	// leaderLagFirst is how long a leader's store may apply nothing before another node takes over.
	leaderLagFirst = 5 * time.Second
)

// If all disks are slow, another leader would do no better. So a node allows for the time that a sync takes on its own
// disk. Fast followers go by theirs, and so replace a leader whose syncs outlast their election timeout. A leader
// that is less slow keeps the lead, and warns.
const (
	// slowSync is the time of a sync from which the usual election timeout is too short. Below it, a longer
	// timeout would only delay a failover.
	slowSync = 400 * time.Millisecond
	// electionSyncs is the election timeout of a slow disk, in syncs. An election needs the saved votes of two nodes.
	electionSyncs = 8
	// storeSyncs is how many syncs a store may need for one step, such as its promotion.
	storeSyncs = 12
)

// A leader warns of its disk when the slow syncs outnumber the fast ones by enough. A single pause of the disk delays
// all writes in flight, so that must be more than their number.
const (
	warnedSync  = 100 * time.Millisecond
	warnedSyncs = 2 * overlap.DepthMax
)

// stalls is what the loop remembers in order to detect a disk or a store that hangs.
type stalls struct {
	wroteAt    time.Time // when the loop last wrote to the disk
	appendedAt time.Time // when it last wrote entries
	reportedAt time.Time // when the store last reported appends that have waited for long

	syncTime time.Duration // of the last write of the Raft log or the node file
	tickedAt time.Time     // when Raft last got a tick

	slowSyncs int       // rises with each sync of at least warnedSync and falls with the others, from 0 to warnedSyncs
	warnedAt  time.Time // when the node last warned of them

	goal   uint64    // an entry that the store had not applied at goalAt
	goalAt time.Time // when goal was the commit index

	applied  uint64
	movedAt  time.Time     // when the store last applied an entry, or had all of them
	patience time.Duration // added to leaderLagFirst
}

// aged returns the status of a node whose loop has not run for some time. The node does not know who
// leads or who is in sync any more.
func (s *Status) aged(age time.Duration) *Status {
	old := *s
	old.Leader, old.Tolerates, old.Stalled, old.Members = -1, -1, true, slices.Clone(s.Members)
	for i := range old.Members {
		old.Members[i].InSync = false
	}
	old.Waiting = fmt.Sprintf("node %d has been blocked for %v: its disk hangs, or its process was paused; what it shows of the other nodes is that old",
		s.Node, age.Round(time.Second))
	old.Standbys = slices.Clone(s.Standbys)
	for i := range old.Standbys {
		old.Standbys[i].Problem = old.Waiting
	}
	return &old
}

// noteSync records the time of a write of the Raft log or the node file, and warns if the disk holds up a leader.
func (l *loop) noteSync(took time.Duration) {
	s := &l.report.stalls
	s.syncTime = took
	l.syncTimes.Add(took)
	if took < warnedSync {
		s.slowSyncs = max(s.slowSyncs-1, 0)
		return
	}
	s.slowSyncs = min(s.slowSyncs+1, warnedSyncs)
	if s.slowSyncs == warnedSyncs && l.isLeader() && l.now.Sub(s.warnedAt) >= repeatInterval {
		s.warnedAt = l.now
		l.event(EventDiskSlow, "node %d leads, and every write waits for its disk, which takes %v for a sync; "+
			"check that disk, or move the lead to a node with a faster one with `oncelog cluster lead`", l.o.Node, took.Round(time.Millisecond))
	}
}

// tickRaft advances the clock of Raft, which runs more slowly on a slow disk.
func (l *loop) tickRaft() {
	s := &l.report.stalls
	if s.syncTime >= slowSync && l.now.Sub(s.tickedAt).Abs() < s.syncTime*electionSyncs/electionTicks {
		return
	}
	s.tickedAt = l.now
	l.raft.Tick()
}

// watchStalls runs at each tick of a node that takes part in Raft.
func (l *loop) watchStalls() error {
	s := &l.report.stalls
	if l.written || s.wroteAt.IsZero() {
		s.wroteAt, s.appendedAt = l.now, l.now
	}
	_, h := l.shared()
	if h.applied >= s.goal {
		s.goal, s.goalAt = l.commit, l.now
	}
	if h.applied >= l.commit || h.applied != s.applied || !l.isLeader() {
		s.applied, s.movedAt = h.applied, l.now
	}
	if h.state == StateLeader && h.applied >= l.commit {
		s.patience = 0
	}
	allowance := storeSyncs * s.syncTime
	// Appends that wait while no entry is proposed do not wait for the other nodes.
	blocked := l.term != nil && len(l.proposals.inFlight) == 0 &&
		l.now.Sub(s.reportedAt) < leaderLagFirst && l.now.Sub(s.appendedAt) > probeInterval+allowance
	if blocked || l.now.Sub(s.movedAt) > leaderLagFirst+s.patience+allowance {
		l.replaceStuckLeader()
	}
	return l.probeDisk()
}

// noteStalls returns a handler of the store's events that passes stalls to the loop, and all events to next.
func noteStalls(box *inbox, next func(oncelog.Event)) func(oncelog.Event) {
	return func(e oncelog.Event) {
		if e.Kind == oncelog.EventStalled && e.WaitsFor != oncelog.WaitsForMarker {
			box.post((*loop).noteStall)
		}
		if next != nil {
			next(e)
		}
	}
}

// ReportStall reports an append that has been blocked in the store for several seconds. The store reports
// only appends that wait for another goroutine, not those that are blocked in the file system.
func (n *Node) ReportStall() { n.inbox.post((*loop).noteStall) }

func (l *loop) noteStall() { l.report.stalls.reportedAt = l.now }

// isLagging reports whether the store has failed to apply a committed entry within lagMax.
func (l *loop) isLagging(h holding) bool {
	s := &l.report.stalls
	return h.applied < s.goal && l.now.Sub(s.goalAt) > lagMax
}

// replaceStuckLeader hands the lead over without waiting for the store to resign. A promotion that is
// merely slow gets twice the time at the next attempt, so that some node completes it.
func (l *loop) replaceStuckLeader() {
	to, found := l.successor()
	if !found || l.handover != nil {
		return
	}
	s := &l.report.stalls
	s.patience += leaderLagFirst + s.patience
	l.endTerm()
	l.beginHandover(to, EventStoreFailed, "its store makes no progress; check its disk")
}

// probeDisk rewrites the node file if the loop has written nothing for a while. A request can block in
// the store before it reaches the Raft log, and the loop would then keep the lead for a disk that hangs.
// With the probe the loop blocks too, and the other nodes elect a new leader.
func (l *loop) probeDisk() error {
	s := &l.report.stalls
	if l.now.Sub(s.wroteAt) < probeInterval {
		return nil
	}
	err := l.trySave() // a full disk responds
	s.wroteAt = l.tasks.now()
	return err
}
