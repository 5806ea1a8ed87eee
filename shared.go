package oncelog

import "github.com/oncelog/oncelog/log/storage"

// The types below are defined in package storage, which other packages share. Their comments
// repeat the fields.

// TopicPartition names a partition of a topic. It is comparable, and prints as
// "topic-index".
//
//	Topic string
//	Index int32
type TopicPartition = storage.TopicPartition

// TopicID is the id that a topic keeps for its whole life: TopicInfo.ID. It prints as
// Kafka writes it; zero is none.
type TopicID = storage.TopicID

// Cleanup selects what may be removed from a topic: CleanupDelete, CleanupCompact or
// both. The zero value keeps everything.
type Cleanup = storage.Cleanup

// Kinds of cleanup; they may be combined.
const (
	CleanupDelete  = storage.CleanupDelete  // old segments, by age and size
	CleanupCompact = storage.CleanupCompact // records whose key has a newer one; keys are required
)

// OffsetCommit is an offset to commit: the record that a group wants next in a partition.
// OffsetOf returns one.
//
//	Partition   TopicPartition
//	Offset      int64  // of the next record to read, at least 0
//	LeaderEpoch int32  // of the last record read; -1 (batch.None): not known
//	Metadata    string // any text of the application
//	// ExpireMs is when the offset may be forgotten, in ms since 1970, as old clients send
//	// it; 0: the store's retention of offsets applies. The leader epoch is not stored with
//	// it.
//	ExpireMs int64
//	// TopicID is the id of the topic that the records were read from, or zero for whichever topic has
//	// the name. If that topic has been deleted, the offset is refused, even if a new topic has its name.
//	TopicID TopicID
type OffsetCommit = storage.OffsetCommit

// OffsetCommitted is the offset that a group has committed for a partition.
//
//	Partition   TopicPartition
//	Offset      int64  // -1: none. 0 is an offset like any other
//	LeaderEpoch int32  // -1: not known
//	Metadata    string // that was committed with it
//	CommitMs    int64  // when, in ms since 1970, or when it was last renewed for a reader; -1 with none
//	// Err is oncelog.ErrUnstable where stable offsets were asked for and an ongoing
//	// transaction holds one. The other fields say none then.
//	Err error
type OffsetCommitted = storage.OffsetCommitted

// GroupInfo describes a consumer group.
//
//	Name         string
//	Kind         GroupKind
//	ProtocolType string // of a classic group: "consumer" of consumers
//	Generation   int32  // of a classic group; -1: none
//	StateMs      int64  // since when a classic group is in its state, in ms since 1970; -1: not known
//	Members      int    // with a record, whether they live or not; -1: the record cannot be read
//	Offsets      int    // committed
//	Pending      int    // in ongoing transactions
//	Transactions int    // ongoing ones that have written to the group
type GroupInfo = storage.Group

// GroupDescription is a consumer group with its offsets.
//
//	GroupInfo                   // embedded, as Group
//	Committed []OffsetCommitted // by partition
//	Pending   []OffsetPending   // by partition and producer id
type GroupDescription = storage.GroupDescription

// OffsetPending is an offset in an ongoing transaction: it is committed with it.
//
//	Partition  TopicPartition
//	ProducerID int64
//	Offset     int64
//	CommitMs   int64 // when it was sent, in ms since 1970
type OffsetPending = storage.OffsetPending

// GroupKind is the protocol of a consumer group. It prints as a word.
type GroupKind = storage.GroupKind

// Kinds of groups.
const (
	GroupSimple   = storage.GroupSimple   // offsets only
	GroupClassic  = storage.GroupClassic  // JoinGroup and SyncGroup
	GroupConsumer = storage.GroupConsumer // KIP-848
	GroupShare    = storage.GroupShare    // KIP-932
	GroupStreams  = storage.GroupStreams  // KIP-1071
)

// ProducerInfo is what a partition remembers of a producer.
//
//	Producer         batch.Producer
//	LastSequence     int32 // -1: no batch of this epoch, or of a coordinator
//	OffsetDelta      int32 // last offset minus first of the last batch
//	CoordinatorEpoch int32 // -1: no marker so far
//	Batches          int   // remembered: 0 to 5; of a snapshot 0 or 1
//	LastOffset       int64 // of the last batch; -1 if Batches is 0
//	LastTimestamp    int64 // ms since 1970, of the last batch or marker
//	TxnFirst         int64 // first offset of the ongoing transaction; -1: none
type ProducerInfo = storage.ProducerInfo

// OngoingTxn is a transaction that has begun in a partition and has no marker there yet.
//
//	Producer      batch.Producer
//	First         int64 // offset of its first batch
//	LastTimestamp int64 // ms since 1970, of its last batch
type OngoingTxn = storage.OngoingTxn

// EpochEntry is the first offset of a leader epoch.
//
//	Epoch int32
//	Start int64
type EpochEntry = storage.EpochEntry

// Guard allows a transactional batch to begin a transaction in a partition; zero is none.
// Store.Append handles it.
type Guard = storage.Guard
