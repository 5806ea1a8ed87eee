package node

import "time"

// Heartbeats are small and have their own connection, so Raft keeps a leader whose entries reach no follower. A
// handover does not help, because the successor needs those entries. A leader whose commit index stands still
// therefore leaves Raft for some seconds, and the others elect one of themselves.
//
// A cluster that is merely slow looks the same for a while. So each node reports twice its longest recent wait as its
// patience, and a leader waits for the greatest patience of all. The lead then moves only until that is long enough.
// The cost is one election for each doubling in a cluster whose commits take longer than commitTimeout.
const (
	// patienceAfterCommit is how long a node keeps its patience after a commit has shown that the cluster is slow.
	patienceAfterCommit = time.Hour
	// patienceAfterGivingUp is how long it keeps it without that proof, beyond one wait of its successor.
	patienceAfterGivingUp = time.Minute
)

// commitWait is how long a leader has waited for a commit while the others could have done without it.
type commitWait struct {
	commit uint64
	waited time.Duration // It counts ticks, so a pause of the process is left out.

	patience     time.Duration
	patientUntil time.Time
}

// watchCommits runs at each tick of a node that takes part in Raft, and may make Raft rest.
func (l *loop) watchCommits() {
	w := &l.commitWait
	if l.now.After(w.patientUntil) {
		w.patience = 0
	}
	if l.commit != w.commit && 2*w.waited > commitTimeout {
		w.patience = max(w.patience, 2*w.waited)
		w.patientUntil = l.now.Add(patienceAfterCommit)
	}
	followers, limit := 0, max(commitTimeout, w.patience)
	for _, m := range l.state.Members.List {
		if g := l.replicaOf(m); g != nil && m.Voter && g.State == StateFollower {
			followers++
			limit = max(limit, g.Patience)
		}
	}
	isStuck := l.isLeader() && l.commit == w.commit && l.log.Tail() > l.commit
	if !isStuck || followers < l.state.Members.Majority() {
		w.commit, w.waited = l.commit, 0
		return
	}
	w.waited += tickInterval
	if w.waited <= limit {
		return
	}
	l.event(EventWaiting, "node %d gives up the lead, because it has committed nothing for %v although its followers answer; "+
		"check that its links pass large packets", l.o.Node, limit)
	*w = commitWait{commit: l.commit, patience: 2 * limit, patientUntil: l.now.Add(2*limit + patienceAfterGivingUp)}
	l.rest()
	l.resumeAt = l.now.Add(limit / 3) // Its log is the longest, so it would win the election.
	l.lacks = "the election of another leader"
}
