package storage

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Names of the topics in which Kafka keeps the state of transactions and groups.
const (
	TransactionState = "__transaction_state"
	ConsumerOffsets  = "__consumer_offsets"
	ShareGroupState  = "__share_group_state"
)

// TierState is the name of the state topic that lists the segments in the bucket of a store.
const TierState = "__oncelog_tier"

// TopicPartition names a partition of a topic. It is comparable: use it as a map key.
type TopicPartition struct {
	Topic string
	Index int32
}

// String returns the name of the partition's directory: topic, "-", index.
func (p TopicPartition) String() string {
	return p.Topic + "-" + strconv.Itoa(int(p.Index))
}

// Compare orders partitions by topic, then by index.
func (p TopicPartition) Compare(q TopicPartition) int {
	if c := strings.Compare(p.Topic, q.Topic); c != 0 {
		return c
	}
	return int(p.Index) - int(q.Index)
}

// Internal reports whether the topic is a state topic, which only the store writes, such as
// __transaction_state or __consumer_offsets.
func (p TopicPartition) Internal() bool {
	return p.Topic == TransactionState || p.Topic == ConsumerOffsets || p.Topic == ShareGroupState || p.Topic == TierState
}

// TopicID is the id that a topic keeps for its whole life. Zero is none. It is comparable.
type TopicID [16]byte

// String returns the id as Kafka writes it: 22 characters of unpadded base64 with the URL
// alphabet.
func (t TopicID) String() string { return base64.RawURLEncoding.EncodeToString(t[:]) }

// Cleanup selects what may be removed from a topic. The zero value keeps everything; the
// kinds may be combined.
type Cleanup uint8

// Kinds of cleanup.
const (
	// CleanupDelete removes old segments, by age and size.
	CleanupDelete Cleanup = 1 << iota
	// CleanupCompact allows to remove records whose key has a newer one. Records of such a
	// topic need keys.
	CleanupCompact
)

// String returns the value of Kafka's cleanup.policy; "" keeps everything.
func (c Cleanup) String() string { return [...]string{"", "delete", "compact", "compact,delete"}[c&3] }

// EpochEntry says that the records from offset Start on were written under leader epoch
// Epoch, up to the Start of the next entry.
type EpochEntry struct {
	Epoch int32
	Start int64
}

// ErrInternalTopic reports a change of one of Kafka's own topics, which only transactions
// and groups write.
var ErrInternalTopic = errors.New("oncelog: internal topic")

// ErrStateUnavailable reports that the partition of __consumer_offsets or
// __transaction_state that knows a group or transactional id is absent, unreadable or
// damaged, so that nothing is known of the id; see *StateError.
var ErrStateUnavailable = errors.New("oncelog: what is known of the id is not available")

// StateError reports which partition of __consumer_offsets or __transaction_state is not
// available, and why. It unwraps to ErrStateUnavailable and to the cause.
type StateError struct {
	Topic     string // __consumer_offsets or __transaction_state
	Partition int32  // -1: which one holds the id is not known
	ID        string // the group or transactional id; "" if the error is about the partition
	Err       error  // the cause, with what to do
}

func (e *StateError) Error() string {
	where := e.Topic
	if e.Partition >= 0 {
		where = TopicPartition{Topic: e.Topic, Index: e.Partition}.String()
	}
	if e.ID == "" {
		return fmt.Sprintf("%s is not available: %v", where, e.Err)
	}
	return fmt.Sprintf("what %s knows of %q is not available: %v", where, e.ID, e.Err)
}

// Unwrap returns ErrStateUnavailable and the cause.
func (e *StateError) Unwrap() []error { return []error{ErrStateUnavailable, e.Err} }

// PeriodsPerRetention is the number of periods into which a compacted topic divides the age limit of its retention.
const PeriodsPerRetention = 8

// ExpiringSegmentAge returns the default age of the segments of a compacted topic that has an age limit. A small table
// never fills a segment, so with the usual default its rows would outlive their retention by a week.
func ExpiringSegmentAge(retention time.Duration) time.Duration {
	return max(retention/PeriodsPerRetention, time.Minute)
}
