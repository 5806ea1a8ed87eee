package cluster

import (
	"math"
	"slices"
	"time"
)

// Status is what a node knows of its cluster. It is at most a fraction of a second old. While the disk
// of the node hangs, it has no leader and no node in sync, and Waiting says so.
type Status struct {
	Node    int32  // the node that reports this status
	Leader  int32  // -1: none
	Term    int32  // rises with each election; it is the leader epoch of all partitions
	Commit  uint64 // index of the last entry that is on a majority
	Level   int    // the feature level; see Node.Upgrade
	Members []MemberStatus
	// Standbys are not in Members, and count for nothing else in the status.
	Standbys []StandbyStatus

	Tolerates int    // how many more nodes may fail; -1: no majority is in sync
	Full      bool   // records are refused, because disks are nearly full
	Waiting   string // what the node is waiting for, or ""
	// Disagreements has a sentence for each other node whose clock differs from this node's by more than
	// 10 s, and for each option that decides what is deleted and has another value there.
	Disagreements []string
	// FreeBytesMin is Options.FreeBytesMin, or its default. Only the free space above it takes records.
	FreeBytesMin int64
	// LinkedBytes is the size of the removed segments that this node still keeps, because its Raft log refers to them.
	LinkedBytes int64

	// Counted since Open.
	Elections   int64 // leaders that the node has seen
	Copies      int64 // of the store that it has received
	Heals       int64 // damaged partitions that it has repaired
	CopiedBytes int64 // received for both
}

// MemberStatus is what a node knows of another node, or of itself.
type MemberStatus struct {
	Node    int32
	Address string
	Voter   bool // false while it joins
	Alive   bool // it has answered within 2 s
	InSync  bool // it votes, has no damage, and was caught up within 2 s

	// As of the last contact.
	LastContact time.Time // zero: none
	State       string    // leader, follower, opening, copying, waiting, closing, or unknown
	Last        uint64    // index of its last entry
	Lag         uint64    // entries that it has not applied yet; without a leader, that it lacks of the newest log
	Version     string    // of oncelog
	URL         string    // its Options.URL without a trailing slash; "": it has published none
	LevelMax    int       // the highest feature level that it supports
	FreeBytes   int64     // on its disk; -1: unknown
	Damaged     int       // partitions that wait to be healed
	SlowCopy    bool      // it copies the store, and has not gained on the current writes for 15 s
}

// StandbyStatus is what a node knows of a standby, or a standby of itself.
type StandbyStatus struct {
	Node    int32
	Address string
	Version string // of oncelog, at the last contact
	// Lag is never too low: a failover has all that was acknowledged more than so long ago. It is LagUnknown until the
	// standby has been current once since its start.
	Lag     time.Duration
	Problem string // why a failover would fail or lose more than a minute, and what to do; "": there is none
}

// LagUnknown is the lag of a standby that may lack any record.
const LagUnknown time.Duration = math.MaxInt64

// Status returns the status of the cluster, with the nodes sorted by number.
func (n *Node) Status() Status {
	s := n.node().StatusNow()
	status := Status{Node: s.Node, Leader: s.Leader, Term: s.Term, Commit: s.Commit, Level: s.Level, Tolerates: s.Tolerates, Full: s.Full,
		Waiting: s.Waiting, Disagreements: slices.Clone(s.Disagreements), Elections: s.Elections, Copies: s.Copies, Heals: s.Heals, CopiedBytes: s.CopiedBytes}
	status.FreeBytesMin = s.FreeBytesMin
	status.LinkedBytes = s.LinkedBytes
	for _, m := range s.Members {
		status.Members = append(status.Members, MemberStatus{Node: m.Node, Address: m.Address, Voter: m.Voter, Alive: m.Alive, InSync: m.InSync,
			LastContact: m.LastContact, State: m.State.String(), Last: m.Last, Lag: m.Lag, Version: m.Version, LevelMax: m.LevelMax,
			FreeBytes: m.FreeBytes, Damaged: m.Damaged, SlowCopy: m.SlowCopy, URL: m.URL})
	}
	for _, m := range s.Standbys {
		lag := LagUnknown
		if !m.CurrentAt.IsZero() {
			lag = time.Since(m.CurrentAt)
		}
		status.Standbys = append(status.Standbys, StandbyStatus{Node: m.Node, Address: m.Address, Version: m.Version, Lag: lag, Problem: m.Problem})
	}
	return status
}

// IsStandby reports whether the node that reports the status is a standby.
func (s Status) IsStandby() bool {
	return slices.ContainsFunc(s.Standbys, func(m StandbyStatus) bool { return m.Node == s.Node })
}

// InSync reports whether the node that reports the status is in sync.
func (s Status) InSync() bool {
	return slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return m.Node == s.Node && m.InSync })
}

// AllInSync reports whether all nodes are in sync, apart from standbys.
func (s Status) AllInSync() bool {
	return len(s.Members) > 0 && !slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return !m.InSync })
}
