package plant

// Bugs that show only in a cluster of nodes.
const (
	// RaftLogUnsynced: a node acknowledges entries that are not on its device.
	RaftLogUnsynced Bug = "Raft log not synced"
	// RotTakenForTear: a damaged write in the Raft log is cut with all after it, like a torn one.
	RotTakenForTear Bug = "damage in the Raft log taken for a torn write"
	// HoleTakenForDamage: a write in the Raft log counts as proof of those that were in flight with it.
	HoleTakenForDamage Bug = "torn overlapping write in the Raft log taken for damage"
	// StaleWriteJoined: the Raft log continues in a file that has whole writes beyond a torn one.
	StaleWriteJoined Bug = "stale write joined to the Raft log"
	// OnlyLastRewritten: of the unproven writes in the Raft log, startup makes only the last one durable.
	OnlyLastRewritten Bug = "unproven writes in the Raft log not rewritten"
	// AnsweredOutOfOrder: a node acknowledges a write of the Raft log while an earlier one is in flight.
	AnsweredOutOfOrder Bug = "write of the Raft log acknowledged out of order"
	// FillingSkipped: a segment loses bytes of which the Raft log has only an outline.
	FillingSkipped Bug = "Raft log not filled"
	// OutlineAheadOfSegment: the Raft log refers to bytes that their segment has not synced.
	OutlineAheadOfSegment Bug = "segment of an outlined entry not synced"
	// CommittedAlone: a proposal is answered when the leader alone has it.
	CommittedAlone Bug = "acknowledged without a majority"
	// TermIgnored: a proposal that waits while the term ends is answered as committed.
	TermIgnored Bug = "proposal answered in a later term"
	// ReadUnconfirmed: a leader confirms a read without asking a majority.
	ReadUnconfirmed Bug = "read confirmed by the leader alone"
	// ReplicaReused: a wiped node takes the Raft id that it had.
	ReplicaReused Bug = "Raft id kept after a wipe"
	// PromotedEarly: a store leads before it has applied all committed entries.
	PromotedEarly Bug = "promoted before the log is applied"
	// MembersUnsaved: a change of the members is not written into the node file.
	MembersUnsaved Bug = "change of members not saved"
	// CopySkipped: a node takes a snapshot of Raft without copying the store.
	CopySkipped Bug = "snapshot taken without a copy"
	// CopyUnrecorded: a node takes partitions from another one without recording its goal and its earlier state.
	CopyUnrecorded Bug = "copy without a rollback point"
	// PlaceholdersSent: the entries that a standby wants become placeholders also for a voter, and their marks are ignored.
	PlaceholdersSent Bug = "placeholders sent to a voter"
	// StandbyDropsPoint: a standby gives up its rollback point when its disk is full.
	StandbyDropsPoint Bug = "standby gives up its rollback point"
	// SetBackFollowed: a standby follows every start of a sole voter.
	SetBackFollowed Bug = "standby follows a voter that was set back"
	// SuccessorUnfenced: a failover keeps the transaction log and the members of groups.
	SuccessorUnfenced Bug = "successor without fencing"
	// AnyGreetingRetires: a node retires for the greeting of a successor at any address.
	AnyGreetingRetires Bug = "retired by a rehearsal"
	// LeadsUnasked: a voter leads before it has greeted its standbys.
	LeadsUnasked Bug = "old voter leads before it asks"
	// LagFromLog: a sample of the lag counts once the Raft log has its index.
	LagFromLog Bug = "lag lowered by entries behind a copy"
)

// Clustered lists the bugs that random histories of clusters must find. The others need several
// faults in a certain order, and single stories find them.
var Clustered = []Bug{
	RaftLogUnsynced, CommittedAlone, TermIgnored, PromotedEarly, CopySkipped, CommitAssumed, AppliedAhead,
	FillingSkipped, OutlineAheadOfSegment,
}
