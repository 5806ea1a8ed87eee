package node

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// Role is a store while it follows, or while it leads in one term. The node closes the store.
type Role struct {
	Store *oncelog.Store
	Leads bool
	Term  int32 // if Leads: the leader epoch of every partition
	// Context ends with the role, before the store begins to refuse or fail.
	Context context.Context
}

// State is what a node does with its store.
type State = protocol.State

// The states.
const (
	StateWaiting  = protocol.StateWaiting
	StateCopying  = protocol.StateCopying
	StateOpening  = protocol.StateOpening
	StateFollower = protocol.StateFollower
	StateLeader   = protocol.StateLeader
	StateClosing  = protocol.StateClosing
)

// Status is what a node knows of its cluster. It must not be changed.
type Status struct {
	Node     int32
	Leader   int32    // -1: none
	Founding [16]byte // zero until the node belongs to a cluster
	Term     int32
	Commit   uint64
	Applied  uint64
	Level    int
	Members  []MemberStatus // by number; before the node has joined, the nodes that it was started with
	// Standbys are not in Members, so that nothing counts them or waits for them by accident.
	Standbys []StandbyStatus

	Tolerates int    // how many more voters may fail; -1: no majority is in sync
	Full      bool   // data is refused, because disks are nearly full
	Waiting   string // for whom and why the node waits, or ""
	// Disagreements has a sentence for each clock of another node that differs from this node's, and for
	// each setting that deletes data and differs.
	Disagreements []string
	Stalled       bool // the loop has not run for 2 s, so the rest is at least that old

	FreeBytesMin int64 // that of Options
	LinkedBytes  int64 // of the removed segments that the Raft log keeps

	Elections   int64 // leaders that this node has seen
	Copies      int64 // that it has completed
	CopiedBytes int64 // that it has received in copies and healings
	Heals       int64 // partitions that it has healed

	at           time.Time // when the loop published it
	predecessors []protocol.Founding
	follows      protocol.Following // of a standby
	token        uint64             // see loop.soleToken
}

// StatusNow is Status for users of the node. Status is what the loop published last, however long ago that
// was. StatusNow takes its age into account; see Status.Stalled.
func (n *Node) StatusNow() *Status {
	s := n.status.Load()
	if age := n.tasks.now().Sub(s.at); age > contactTimeout && n.running.Err() == nil {
		return s.aged(age)
	}
	return s
}

// MemberStatus is what a node knows of a member, or of itself.
type MemberStatus struct {
	Node    int32
	Address string
	Replica uint64 // 0 until it has joined
	Voter   bool
	Alive   bool // it has answered within 2 s, and not hung up since
	InSync  bool // a sound voter that was caught up within 2 s

	// From its last greeting.
	State       State
	Last        uint64 // index of its last entry
	Applied     uint64
	Lag         uint64 // entries that the leader has applied, and it has not; without a leader see compareLogs
	lastTerm    uint64
	lagMin      uint64    // see lagOfCopy
	LastContact time.Time // zero: never
	Version     string
	LevelMax    int
	FreeBytes   int64 // -1: unknown
	Damaged     int   // partitions
	SlowCopy    bool  // it copies the store, and does not gain on the writes
	Info        []byte
	URL         string

	route string // the address at which it answers
}

// StandbyStatus is what a node knows of a standby, or a standby of itself.
type StandbyStatus struct {
	MemberStatus
	// CurrentAt is the time before which the standby has all that was acknowledged, by the clock of the node that
	// reports. It is zero if that is unknown.
	CurrentAt time.Time
	Problem   string // what is wrong and what to do, or ""
}

// Standby returns the status of a standby.
func (s *Status) Standby(node int32) (StandbyStatus, bool) {
	if i := slices.IndexFunc(s.Standbys, func(m StandbyStatus) bool { return m.Node == node }); i >= 0 {
		return s.Standbys[i], true
	}
	return StandbyStatus{}, false
}

// IsStandby reports whether this node is a standby.
func (s *Status) IsStandby() bool {
	_, found := s.Standby(s.Node)
	return found
}

// Member returns the status of a node that is no standby.
func (s *Status) Member(node int32) (MemberStatus, bool) {
	if i := slices.IndexFunc(s.Members, func(m MemberStatus) bool { return m.Node == node }); i >= 0 {
		return s.Members[i], true
	}
	return MemberStatus{}, false
}

// InSync reports whether this node is in sync.
func (s *Status) InSync() bool {
	m, _ := s.Member(s.Node)
	return m.InSync
}

// AllInSync reports whether all members are in sync.
func (s *Status) AllInSync() bool {
	return len(s.Members) > 0 && !slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return !m.InSync })
}

// compareLogs sets the lag of members without a leader: how far each log is behind the newest one of
// those that answer. A log that ends in an older term is behind however long it is.
func compareLogs(members []MemberStatus) {
	var term, last uint64
	for _, m := range members {
		if m.Alive && (m.lastTerm > term || m.lastTerm == term && m.Last > last) {
			term, last = m.lastTerm, m.Last
		}
	}
	for i := range members {
		m := &members[i]
		m.Lag = max(max(last, m.Last)-m.Last, m.lagMin)
		if m.lastTerm < term {
			m.Lag = max(m.Lag, 1)
		}
	}
}

// lagOfCopy returns how many entries a node is known to lack because it has not finished a copy. That remains
// known when the nodes that have those entries are gone.
func lagOfCopy(g *protocol.Greeting) uint64 {
	lag := max(g.Lacks, max(g.Needs, g.Last)-g.Last)
	if g.State == StateCopying {
		return max(lag, 1)
	}
	return lag
}
