package grouprecord

import (
	"errors"
	"reflect"

	"github.com/oncelog/oncelog/internal/storage"
)

// Type is the number at the start of a key, which Kafka calls CoordinatorRecordType.
type Type int16

// The types that other packages refer to by name.
const (
	TypeLegacyOffset Type = 0
	TypeOffset       Type = 1
	TypeClassic      Type = 2

	// The types of consumer groups (KIP-848).
	TypeConsumerGroup       Type = 3
	TypeConsumerPartitions  Type = 4 // written by Kafka up to 4.0
	TypeConsumerMember      Type = 5
	TypeConsumerTargetEpoch Type = 6
	TypeConsumerTarget      Type = 7
	TypeConsumerAssignment  Type = 8
	TypeConsumerRegex       Type = 16

	// The types of share groups (KIP-932).
	TypeShareMember      Type = 10
	TypeShareGroup       Type = 11
	TypeShareTargetEpoch Type = 12
	TypeShareTarget      Type = 13
	TypeShareAssignment  Type = 14

	// TypeShareState lists the partitions for which __share_group_state has state of a share group.
	TypeShareState Type = 15
)

// Errors for records that a newer version of Kafka wrote.
var (
	ErrUnknownType    = errors.New("record type is unknown to this program")
	ErrUnknownVersion = errors.New("version of the value is unknown to this program")
)

// role is the part that a record plays in its group. The roles are declared in the order in which
// Kafka writes the tombstones of a group, so that the group stays valid if the last ones are lost.
type role uint8

const (
	roleAssignment role = iota + 1 // the current assignment of a member
	roleTarget                     // the target assignment of a member
	roleTargetEpoch
	roleMember
	roleRegex
	roleTopics
	roleEpoch
	roleClassic
)

// description describes one record type.
type description struct {
	name  string // of Kafka's schema
	kind  storage.GroupKind
	role  role
	value any // the zero value of its struct in schemas.go, or nil
}

const (
	consumer = storage.GroupConsumer
	share    = storage.GroupShare
	streams  = storage.GroupStreams
)

// descriptions has all known types. Only early releases of their protocols wrote types 9 and 18.
var descriptions = [...]description{
	0:  {name: "LegacyOffsetCommit"},
	1:  {name: "OffsetCommit"},
	2:  {"GroupMetadata", storage.GroupClassic, roleClassic, nil},
	3:  {"ConsumerGroupMetadata", consumer, roleEpoch, ConsumerGroup{}},
	4:  {"ConsumerGroupPartitionMetadata", consumer, roleTopics, GroupPartitions{}},
	5:  {"ConsumerGroupMemberMetadata", consumer, roleMember, ConsumerMember{}},
	6:  {"ConsumerGroupTargetAssignmentMetadata", consumer, roleTargetEpoch, TargetEpoch{}},
	7:  {"ConsumerGroupTargetAssignmentMember", consumer, roleTarget, Target{}},
	8:  {"ConsumerGroupCurrentMemberAssignment", consumer, roleAssignment, ConsumerAssignment{}},
	9:  {"ShareGroupPartitionMetadata", share, roleTopics, GroupPartitions{}},
	10: {"ShareGroupMemberMetadata", share, roleMember, ShareMember{}},
	11: {"ShareGroupMetadata", share, roleEpoch, GroupEpoch{}},
	12: {"ShareGroupTargetAssignmentMetadata", share, roleTargetEpoch, TargetEpoch{}},
	13: {"ShareGroupTargetAssignmentMember", share, roleTarget, Target{}},
	14: {"ShareGroupCurrentMemberAssignment", share, roleAssignment, ShareAssignment{}},
	15: {"ShareGroupStatePartitionMetadata", share, roleTopics, ShareState{}},
	16: {"ConsumerGroupRegularExpression", consumer, roleRegex, ResolvedRegex{}},
	17: {"StreamsGroupMetadata", streams, roleEpoch, GroupEpoch{}},
	18: {"StreamsGroupPartitionMetadata", streams, roleTopics, GroupPartitions{}},
	19: {"StreamsGroupMemberMetadata", streams, roleMember, StreamsMember{}},
	20: {"StreamsGroupTargetAssignmentMetadata", streams, roleTargetEpoch, TargetEpoch{}},
	21: {"StreamsGroupTargetAssignmentMember", streams, roleTarget, StreamsTarget{}},
	22: {"StreamsGroupCurrentMemberAssignment", streams, roleAssignment, StreamsAssignment{}},
	23: {"StreamsGroupTopology", streams, roleTopics, Topology{}},
}

// describe returns the description of t, or the zero value if t is unknown.
func (t Type) describe() description {
	if !t.Known() {
		return description{}
	}
	return descriptions[t]
}

// Known reports whether this package has the schema of t. Newer versions of Kafka add types.
func (t Type) Known() bool { return t >= 0 && int(t) < len(descriptions) }

// Name returns Kafka's name of the type, or "" if t is unknown.
func (t Type) Name() string { return t.describe().name }

// Kind returns the kind of group that has records of type t. It is GroupSimple for offsets and for
// unknown types.
func (t Type) Kind() storage.GroupKind { return t.describe().kind }

// IsOffset reports whether records of type t hold a committed offset.
func (t Type) IsOffset() bool { return t == TypeOffset || t == TypeLegacyOffset }

// IsMember reports whether t is the type that defines a member. Each member has one such record.
func (t Type) IsMember() bool { return t.describe().role == roleMember }

// HasName reports whether a member id or a regular expression follows the group in the key.
func (t Type) HasName() bool {
	r := t.describe().role
	return r == roleAssignment || r == roleTarget || r == roleMember || r == roleRegex
}

// DeletionOrder returns the position of t among the tombstones that delete a group. Unknown types
// share the first position.
func (t Type) DeletionOrder() int { return int(max(t.describe().role, roleAssignment)) }

// VersionMax returns the newest version of the value that this package reads.
func (t Type) VersionMax() int16 {
	if t.IsOffset() || t == TypeClassic {
		return flexibleVersion
	}
	return 0
}

// schema returns the struct type of the value, or nil if ReadValue does not read t.
func (t Type) schema() reflect.Type { return reflect.TypeOf(t.describe().value) }
