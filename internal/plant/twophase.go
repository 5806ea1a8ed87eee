package plant

// Bugs of two-phase commit.
const (
	// PreparedTimesOut: the transaction timeout aborts a prepared transaction.
	PreparedTimesOut Bug = "prepared transaction times out"
	// PreparedTorn: startup after a power loss aborts a prepared transaction like an ongoing one.
	PreparedTorn Bug = "prepared transaction aborted at startup"
	// PrepareUnflushed: Prepare returns before its record is on the disk.
	PrepareUnflushed Bug = "Prepare not flushed"
	// PreparedDataUnsafe: the record of Prepare does not wait for the data, where the journal does
	// not order them.
	PreparedDataUnsafe Bug = "prepared before its data"
	// PreparedCommitUnsafe: the commit of a prepared transaction is only as durable as the store.
	PreparedCommitUnsafe Bug = "commit of a prepared transaction not flushed"
	// PreparedTakenOver: a producer without two-phase commit aborts a prepared transaction.
	PreparedTakenOver Bug = "prepared transaction taken over"
	// ResolveBlind: Resolve commits the prepared transaction although it is given the id of the one before.
	ResolveBlind Bug = "Resolve commits the wrong id"
	// CommittedForgotten: an abort removes the id of the last committed transaction.
	CommittedForgotten Bug = "last committed id forgotten"
	// CommittedExpires: an unused transactional id expires with the id of its last committed transaction.
	CommittedExpires Bug = "last committed id expires"
	// PreparedIDRepeats: a prepared id depends only on the producer id and the epoch.
	PreparedIDRepeats Bug = "prepared id repeats"
)

// TwoPhase lists these bugs.
var TwoPhase = []Bug{
	PreparedTimesOut, PreparedTorn, PrepareUnflushed, PreparedDataUnsafe, PreparedCommitUnsafe, PreparedTakenOver,
	ResolveBlind, CommittedForgotten, CommittedExpires, PreparedIDRepeats,
}
