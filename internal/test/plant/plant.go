// Package plant names the seeded bugs, which prove that the tests find such errors, and activates one at a
// time. Their code is in the patches of internal/test/bugs, so only a build with that overlay has them. The
// build tag "plant" selects the tests that need such a build.
package plant

// Bug names a seeded bug.
type Bug string

const (
	None Bug = ""
	// AcknowledgedEarly: a flush does not sync the file.
	AcknowledgedEarly Bug = "acknowledged before the sync"
	// SnapshotAhead: a producer snapshot has appends from after its offset.
	SnapshotAhead Bug = "snapshot ahead of the log"
	// IndexBelieved: recovery starts at the last index entry, even above the recovery point.
	IndexBelieved Bug = "index believed over the log"
	// DuplicateEarly: a retry is answered before its original is durable.
	DuplicateEarly Bug = "duplicate acknowledged early"
	// NotCut: a truncation leaves the truncated batches in the file.
	NotCut Bug = "dead batches after a truncation"
	// NotRewritten: recovery takes what it reads from the page cache for durable.
	NotRewritten Bug = "recovered without writing again in place"
	// NameNotSynced: appends to a new segment are acknowledged before its directory entry is
	// durable.
	NameNotSynced Bug = "directory not synced before acknowledging"
	// TicketIgnored: the journal takes queued batches partition by partition, not in the order
	// of their publication.
	TicketIgnored Bug = "ticket ignored"
	// TornRun: recovery replays a run of the journal that is incomplete.
	TornRun Bug = "torn run replayed"
	// HalfReused: the journal reuses one of its halves before the batches in it are in the
	// segments.
	HalfReused Bug = "half reused before the segments are synced"
	// HeaderLazy: the journal reuses a half before its header says so.
	HeaderLazy Bug = "header written lazily"
	// PointAhead: a checkpoint returns a recovery point above what is in the journal.
	PointAhead Bug = "recovery point above the journaled frontier"
	// RunNotRewritten: recovery takes the last run of the journal, read from the page cache,
	// for durable.
	RunNotRewritten Bug = "last run not rewritten"
	// WatermarkEarly: readers at level fsync see batches that are published, but not flushed.
	WatermarkEarly Bug = "watermark before the flush"
	// AcknowledgedBefore: an append does not wait for its flush.
	AcknowledgedBefore Bug = "acknowledged before the flush"
	// NoFlush: the journal is never synced.
	NoFlush Bug = "no flush at all"
	// TruncationEarly: a truncation does not wait until it is recorded in the journal.
	TruncationEarly Bug = "truncation acknowledged before its frame"
	// LargeUnsynced: the journal refers to a large batch that is not synced.
	LargeUnsynced Bug = "large batch referred to unsynced"
	// AboveJournal: recovery keeps valid batches in a segment that the journal does not have.
	AboveJournal Bug = "valid bytes above the journal kept"
	// QueueDropped: when a latched log is opened again, its batches in the journal's queue are
	// dropped.
	QueueDropped Bug = "queue of a latched log dropped"
	// ForeignOverwritten: recovery overwrites what another program wrote where the journal has
	// a batch.
	ForeignOverwritten Bug = "another program's batch overwritten"
	// RoomIgnored: a run for which the journal had no space counts as written.
	RoomIgnored Bug = "run without room counted"
	// StartNotRecorded: records are deleted before the new log start is durable.
	StartNotRecorded Bug = "log start not recorded before removal"
	// CopyTorn: each partition of a copy ends where it is when it is copied, so they are of
	// different moments.
	CopyTorn Bug = "copied partitions of different moments"
	// ProducersAged: when a log is opened, producers that were idle by the wall clock are
	// forgotten.
	ProducersAged Bug = "producers expire by the wall clock at opening"
	// LeaderEpochKept: a power loss at level os begins no new leader epoch.
	LeaderEpochKept Bug = "leader epoch kept after a power loss"
	// GapsLived: a step of the wall clock counts as elapsed time.
	GapsLived Bug = "a step of the clock counts as age"
)

// Bugs that show only with a coordinator.
const (
	// MarkerEarly: markers are published before the decision.
	MarkerEarly Bug = "marker before Prepare"
	// MarkerLost: the last partition of a transaction gets no marker.
	MarkerLost Bug = "marker lost"
	// EpochKept: the end of a transaction of version 2 does not raise the producer's epoch.
	EpochKept Bug = "epoch not raised"
	// EndEarly: the end of a transaction is answered before the flush.
	EndEarly Bug = "answer before the flush"
	// LateMarker: a partition applies a delayed marker of an earlier transaction to the ongoing
	// one.
	LateMarker Bug = "a delayed duplicate marker ends the next transaction"
	// OffsetsEarly: an offset of a transaction is visible before the marker.
	OffsetsEarly Bug = "offsets visible before the marker"
	// WrongEnd: a delayed request to end a transaction gets the answer of a later transaction.
	WrongEnd Bug = "a duplicate end answered from the wrong transaction"
	// ListedLate: data does not wait for the record that lists its partition, where the journal
	// does not order them.
	ListedLate Bug = "data before the record that lists its partition"
	// DataUnsafe: a decision does not wait for the data that it commits, where the journal does
	// not order them.
	DataUnsafe Bug = "decision before its data"
	// DecisionUnsafe: markers do not wait for their decision, where the journal does not order
	// them.
	DecisionUnsafe Bug = "markers before their decision is safe"
	// MarkersUnsafe: a completion does not wait for the markers, where the journal does not
	// order them.
	MarkersUnsafe Bug = "completion before the markers are safe"
	// WallClock: timeouts of transactions are measured by the wall clock.
	WallClock Bug = "a step of the clock ends transactions"
	// AbsentEmpty: a partition of the transaction log that is missing counts as empty.
	AbsentEmpty Bug = "an absent transaction log taken for an empty one"
	// SupersededPending: an offset is written again although a transaction has a newer one
	// pending.
	SupersededPending Bug = "offset written again over a pending one"
	// OwnLevels: a commit is only as safe as its partitions, whatever the level of the store.
	OwnLevels Bug = "commit at the level of its partitions"
	// CallLevelIgnored: the stages of a commit that asks for level fsync are not ordered in a
	// store at level os.
	CallLevelIgnored Bug = "level of a commit ignored"
	// ResumedUnsafe: a commit that is completed after a crash does not wait for its markers in a
	// store at level os.
	ResumedUnsafe Bug = "resumed commit before its markers are safe"
	// CommitBlind: a decision commits whatever its producer has ongoing in a partition.
	CommitBlind Bug = "decision commits another transaction"
	// IdentityKept: ids keep their producer ids after the transaction log lost records.
	IdentityKept Bug = "identities kept after a power loss"
	// TornKept: transactions that may have lost records stay ongoing.
	TornKept Bug = "torn transaction stays ongoing"
	// SweepLate: torn transactions are aborted without regard to the epochs in their partitions,
	// and ids keep their producer ids.
	SweepLate Bug = "torn transaction fenced below its successor"
	// LevelForgotten: without a mapped file, a store counts as having had the level that it is
	// opened with.
	LevelForgotten Bug = "level before a power loss forgotten"
)

// Transactional has the bugs that show only with a coordinator.
var Transactional = []Bug{
	MarkerEarly, MarkerLost, EpochKept, EndEarly, LateMarker, OffsetsEarly, WrongEnd, ListedLate, DataUnsafe, DecisionUnsafe, MarkersUnsafe,
	SupersededPending, WallClock, AbsentEmpty,
	OwnLevels, CallLevelIgnored, ResumedUnsafe, CommitBlind, IdentityKept, TornKept, SweepLate, LevelForgotten,
}

// Bugs of group coordinators.
const (
	// OwnedAssumed: a heartbeat that does not say what a member has counts as having given up
	// what it must.
	OwnedAssumed Bug = "partitions assumed to be given up"
	// RevokingFree: a partition goes to its next member before the former one has given it up.
	RevokingFree Bug = "partitions free before they are given up"
	// EpochRestarted: a group that changes its type begins at epoch 0 again.
	EpochRestarted Bug = "epoch restarted with the type of a group"
	// SyncForgotten: a rebalance does not answer the SyncGroups that are parked.
	SyncForgotten Bug = "parked SyncGroup forgotten"
	// TimersForgotten: members have no session timers after a restart.
	TimersForgotten Bug = "no timers after a restart"
	// RefusedKept: a step is not undone if its records cannot be appended.
	RefusedKept Bug = "refused step kept"
	// TopicsKept: topics that a refused step has compared are not compared again.
	TopicsKept Bug = "topics compared by a refused step"
	// FormerJoins: a member that was removed joins again with what others have by now.
	FormerJoins Bug = "removed member joins with its partitions"
	// StrangerCommits: offsets of a member are not checked against its epoch.
	StrangerCommits Bug = "commit of a removed member"
)

// Grouped are these.
var Grouped = []Bug{
	OwnedAssumed, RevokingFree, EpochRestarted, SyncForgotten, TimersForgotten, RefusedKept, TopicsKept, FormerJoins, StrangerCommits,
}

// Bugs in the answers of the broker, which a comparison with Kafka finds.
const (
	// TxnRuleRefused: an access rule for a transactional id is refused.
	TxnRuleRefused Bug = "rule for a transactional id refused"
	// BooleanCase: "False" is no value of a boolean configuration.
	BooleanCase Bug = "booleans in lower case only"
	// NameOverID: Metadata takes an empty name beside a topic id for the name of the topic.
	NameOverID Bug = "empty name preferred to the topic id"
)

// Answers are these.
var Answers = []Bug{TxnRuleRefused, BooleanCase, NameOverID}

// Bugs of a member of a cluster.
const (
	// TailKept: after an unclean stop a partition keeps the valid batches above its recovery point.
	TailKept Bug = "uncommitted batches kept"
	// CommitAssumed: a run counts as durable although its commit failed.
	CommitAssumed Bug = "failed commit acknowledged"
	// ChangeReplayed: replay applies a change that the manifest has already.
	ChangeReplayed Bug = "change applied twice"
	// AppliedAhead: the applied index is recorded without a checkpoint of the partitions.
	AppliedAhead Bug = "applied index ahead of the data"
	// StartLocal: a leader raises a log start without an entry.
	StartLocal Bug = "log start not replicated"
	// GapApplied: a follower applies batches that begin after its log end.
	GapApplied Bug = "batches applied behind a gap"
	// ThinnedCopied: a copy continues a partition with batches from which its source has removed tombstones.
	ThinnedCopied Bug = "compacted batches appended to an old copy"
)

// Bugs of the cleaner.
const (
	// AbortedSupersedes: a record of an aborted transaction counts as the newest of its key.
	AbortedSupersedes Bug = "record lost whose newer one was aborted"
	// TombstoneEarly: a tombstone is removed by the first cleaning.
	TombstoneEarly Bug = "tombstone gone too early"
	// MarkerBeforeData: a marker expires although its transaction has batches.
	MarkerBeforeData Bug = "marker gone before its data"
	// LastBatchDropped: the last batch of a producer is removed with its records.
	LastBatchDropped Bug = "last sequence forgotten"
	// CleanedGapRefused: a log that was cleaned counts as gapless when its topic is not compacted any more.
	CleanedGapRefused Bug = "gap of the cleaner taken for damage"
	// LostSegmentCompacted: a missing segment of a log that only oncelog cleaned counts as compacted.
	LostSegmentCompacted Bug = "missing segment taken for a gap of the cleaner"
	// CleanedUnsynced: a cleaned segment replaces others without being synced.
	CleanedUnsynced Bug = "cleaned segment not synced"
	// CleanedAhead: the cleaner does not wait until what it relies on is below the recovery point.
	CleanedAhead Bug = "cleaned above the recovery point"
	// SwapUnordered: old segments are removed before the swap is durable.
	SwapUnordered Bug = "old segments removed before the swap is durable"
)

// Cleaning are these.
var Cleaning = []Bug{
	AbortedSupersedes, TombstoneEarly, MarkerBeforeData, LastBatchDropped, CleanedGapRefused, LostSegmentCompacted,
	CleanedUnsynced, CleanedAhead, SwapUnordered,
}

// Bugs of the cleaner that show only after hours. The stories of package clustersim find them.
const (
	// CommitMarkersKept: the marker of a commit stays for TombstoneAge.
	CommitMarkersKept Bug = "markers of commits kept like tombstones"
	// RowsNeverExpire: the cleaner merges segments of all ages although the topic has retention.
	RowsNeverExpire Bug = "old segment merged with the newest"
)

// HandOverLost: the journal's lock is released without a check for goroutines that failed to
// take it, unless something was flushed. Only package stress, which runs in real time, finds
// it.
const HandOverLost Bug = "hand-over of the journal's lock lost"

// StaleSlot: all uses of a slot of the mapped write buffer have the same generation. Few
// histories of a whole store show it. Those of package tail do.
const StaleSlot Bug = "stale slot replayed"

// PieceOverGap: a write-back joins two chunks of a write buffer into one write, although an
// append between them went directly to the segment.
const PieceOverGap Bug = "write-back joins chunks over a gap"

// GapPassed: a reader continues after a missing segment without an error.
const GapPassed Bug = "missing segment passed over"

// PlaceIgnored: the offsets in a batch are trusted in whatever segment it is.
const PlaceIgnored Bug = "misplaced segment believed"

// Bugs of a recovery that serves first and syncs behind.
const (
	// BehindDurable: what recovery has checked counts as durable before it is synced.
	BehindDurable Bug = "backlog durable at the opening"
	// BehindNotRewritten: it is synced without being written again.
	BehindNotRewritten Bug = "backlog synced and not written again"
)

// Bugs in writing a large portion of a journal run directly into its segment.
const (
	// PortionUnsynced: the journal refers to a portion before its segment is synced.
	PortionUnsynced Bug = "portion referred to before its segment is synced"
	// PortionNameUnsynced: the journal refers to a portion in a segment whose name is not durable.
	PortionNameUnsynced Bug = "portion referred to before its directory is synced"
	// PortionFailureIgnored: the journal refers to a portion whose write or sync has failed.
	PortionFailureIgnored Bug = "failed portion referred to"
)

// Portions has those bugs.
var Portions = []Bug{PortionUnsynced, PortionNameUnsynced, PortionFailureIgnored}

// All has the bugs that show without a coordinator.
var All = []Bug{
	AcknowledgedEarly, SnapshotAhead, IndexBelieved, DuplicateEarly,
	NotCut, NotRewritten, NameNotSynced, StartNotRecorded,
	TicketIgnored, TornRun, HalfReused, HeaderLazy, PointAhead, RunNotRewritten,
	WatermarkEarly, AcknowledgedBefore, NoFlush, TruncationEarly, LargeUnsynced, AboveJournal, QueueDropped, ForeignOverwritten,
	CopyTorn, RoomIgnored, GapPassed, PlaceIgnored,
	ProducersAged, GapsLived, LeaderEpochKept,
	BehindDurable, BehindNotRewritten,
}

// Bugs that the check of a benchmark's workload must find.
const (
	// SendDropped: Producer.Send returns no error for a record that it drops.
	SendDropped Bug = "record dropped by Send"
	// SendRepeated: Txn.Send adds a record twice.
	SendRepeated Bug = "record repeated in a transaction"
)
