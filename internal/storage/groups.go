package storage

// OffsetCommit is an offset to commit: the record that a group wants next in a partition.
type OffsetCommit struct {
	Partition   TopicPartition
	Offset      int64  // of the next record to read, at least 0 unless a Kafka client has committed it
	LeaderEpoch int32  // of the last record read; -1 (batch.None): not known
	Metadata    string // any text of the application
	// ExpireMs is when the offset may be forgotten, in ms since 1970, as old clients send
	// it; 0: the store's retention of offsets applies. The leader epoch is not stored with
	// it.
	ExpireMs int64
	// TopicID is the id of the topic that the records were read from, or zero for whichever topic has
	// the name. If that topic has been deleted, the offset is refused, even if a new topic has its name.
	TopicID TopicID
}

// OffsetCommitted is the offset that a group has committed for a partition.
type OffsetCommitted struct {
	Partition   TopicPartition
	Offset      int64  // -1: none, as is any negative offset of a Kafka client. 0 is an offset like any other
	LeaderEpoch int32  // -1: not known
	Metadata    string // that was committed with it
	CommitMs    int64  // when, in ms since 1970, or when it was last renewed for a reader; -1 with none
	// Err is oncelog.ErrUnstable where stable offsets were asked for and an ongoing
	// transaction holds one. The other fields say none then.
	Err error
}

// Group describes a consumer group.
type Group struct {
	Name         string
	Kind         GroupKind
	ProtocolType string // of a classic group: "consumer" of consumers
	Generation   int32  // of a classic group; -1: none
	StateMs      int64  // since when a classic group is in its state, in ms since 1970; -1: not known
	Members      int    // with a record, whether they live or not; -1: the record cannot be read
	Offsets      int    // committed
	Pending      int    // in ongoing transactions
	Transactions int    // ongoing ones that have written to the group
}

// GroupRecord is a record of a group or of one of its members, as Kafka's group coordinators
// write them: everything in __consumer_offsets that is no offset.
type GroupRecord struct {
	Key   []byte // the type of the record, the group, and mostly the member
	Value []byte // nil: the record is deleted
}

// GroupDescription is a consumer group with its offsets.
type GroupDescription struct {
	Group
	Committed []OffsetCommitted // by partition
	Pending   []OffsetPending   // by partition and producer id
}

// OffsetPending is an offset in an ongoing transaction: it is committed with it.
type OffsetPending struct {
	Partition  TopicPartition
	ProducerID int64
	Offset     int64
	CommitMs   int64 // when it was sent, in ms since 1970
}

// GroupKind is the protocol of a consumer group.
type GroupKind uint8

// Kinds of groups.
const (
	GroupSimple   GroupKind = iota // offsets only
	GroupClassic                   // JoinGroup and SyncGroup
	GroupConsumer                  // KIP-848
	GroupShare                     // KIP-932
	GroupStreams                   // KIP-1071
)

// String returns the kind in a word.
func (k GroupKind) String() string {
	names := [...]string{"simple", "classic", "consumer", "share", "streams"}
	if int(k) < len(names) {
		return names[k]
	}
	return "unknown"
}
