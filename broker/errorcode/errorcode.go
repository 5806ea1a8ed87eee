// Package errorcode translates the store's errors into the error codes of Kafka's protocol, for programs that
// serve Kafka clients. [Of] returns the code for an error. A client accepts only certain codes in each kind of
// response, so pass that code through [For] before you send it.
package errorcode

import (
	"context"
	"errors"
	"io/fs"
	"syscall"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// Code is an error code of Kafka's protocol.
type Code = int16

// The codes that a broker returns, with Kafka's names.
const (
	Unknown                     Code = -1
	None                        Code = 0
	OffsetOutOfRange            Code = 1
	CorruptMessage              Code = 2
	UnknownTopicOrPartition     Code = 3
	LeaderNotAvailable          Code = 5
	NotLeaderOrFollower         Code = 6
	RequestTimedOut             Code = 7
	MessageTooLarge             Code = 10
	OffsetMetadataTooLarge      Code = 12
	CoordinatorLoadInProgress   Code = 14
	CoordinatorNotAvailable     Code = 15
	NotCoordinator              Code = 16
	InvalidTopic                Code = 17
	RecordListTooLarge          Code = 18
	NotEnoughReplicas           Code = 19
	InvalidRequiredAcks         Code = 21
	IllegalGeneration           Code = 22
	InconsistentGroupProtocol   Code = 23
	InvalidGroupID              Code = 24
	UnknownMemberID             Code = 25
	InvalidSessionTimeout       Code = 26
	RebalanceInProgress         Code = 27
	InvalidCommitOffsetSize     Code = 28
	TopicDenied                 Code = 29
	GroupDenied                 Code = 30
	ClusterDenied               Code = 31
	InvalidTimestamp            Code = 32
	UnsupportedSASLMechanism    Code = 33
	IllegalSASLState            Code = 34
	UnsupportedVersion          Code = 35
	TopicAlreadyExists          Code = 36
	InvalidPartitions           Code = 37
	InvalidReplicationFactor    Code = 38
	InvalidReplicaAssignment    Code = 39
	InvalidConfig               Code = 40
	NotController               Code = 41
	InvalidRequest              Code = 42
	UnsupportedForMessageFormat Code = 43
	PolicyViolation             Code = 44
	OutOfOrderSequence          Code = 45
	InvalidProducerEpoch        Code = 47
	InvalidTxnState             Code = 48
	InvalidProducerIDMapping    Code = 49
	InvalidTransactionTimeout   Code = 50
	ConcurrentTransactions      Code = 51
	CoordinatorFenced           Code = 52
	TransactionalIDDenied       Code = 53
	SecurityDisabled            Code = 54
	OperationNotAttempted       Code = 55
	StorageError                Code = 56
	LogDirNotFound              Code = 57
	SASLAuthenticationFailed    Code = 58
	NonEmptyGroup               Code = 68
	GroupIDNotFound             Code = 69
	FetchSessionIDNotFound      Code = 70
	InvalidFetchSessionEpoch    Code = 71
	TopicDeletionDisabled       Code = 73
	FencedLeaderEpoch           Code = 74
	UnknownLeaderEpoch          Code = 75
	UnsupportedCompression      Code = 76
	OffsetNotAvailable          Code = 78
	MemberIDRequired            Code = 79
	PreferredLeaderNotAvailable Code = 80
	GroupMaxSizeReached         Code = 81
	FencedInstanceID            Code = 82
	ElectionNotNeeded           Code = 84
	NoReassignmentInProgress    Code = 85
	GroupSubscribedToTopic      Code = 86
	InvalidRecord               Code = 87
	UnstableOffsetCommit        Code = 88
	ThrottlingQuotaExceeded     Code = 89
	ProducerFenced              Code = 90
	ResourceNotFound            Code = 91
	DuplicateResource           Code = 92
	UnacceptableCredential      Code = 93
	InvalidUpdateVersion        Code = 95
	UnknownTopicID              Code = 100
	InconsistentTopicID         Code = 103
	InconsistentClusterID       Code = 104
	TransactionalIDNotFound     Code = 105
	FetchSessionTopicIDError    Code = 106
	FencedMemberEpoch           Code = 110
	UnreleasedInstanceID        Code = 111
	UnsupportedAssignor         Code = 112
	StaleMemberEpoch            Code = 113
	MismatchedEndpointType      Code = 114
	UnsupportedEndpointType     Code = 115
	TransactionAbortable        Code = 120
	InvalidRecordState          Code = 121
	ShareSessionNotFound        Code = 122
	InvalidShareSessionEpoch    Code = 123
	DuplicateVoter              Code = 126
	VoterNotFound               Code = 127
	InvalidRegularExpression    Code = 128
	RebootstrapRequired         Code = 129
	ShareSessionLimitReached    Code = 133
)

// table is searched in order, because an error can wrap another one that is further down.
var table = []struct {
	err  error
	code Code
}{
	// Transactions and producers.
	{txn.ErrProducerFenced, ProducerFenced},
	{txn.ErrNotInTransaction, TransactionAbortable},
	{txn.ErrTooManyPartitions, TransactionAbortable},
	{txn.ErrConcurrent, ConcurrentTransactions},
	{txn.ErrInvalidState, InvalidTxnState},
	{txn.ErrPrepared, InvalidTxnState},
	{txn.ErrInvalidIDMapping, InvalidProducerIDMapping},
	{txn.ErrInvalidTimeout, InvalidTransactionTimeout},
	{txn.ErrUnknownID, TransactionalIDNotFound},
	{txn.ErrPartitionGone, UnknownTopicOrPartition},
	{txn.ErrInvalidRequest, InvalidRequest},
	{oncelog.ErrNoTransactionalID, TransactionalIDDenied},
	{oncelog.ErrDuplicate, OutOfOrderSequence},
	{oncelog.ErrOutOfOrder, OutOfOrderSequence},
	{oncelog.ErrFenced, InvalidProducerEpoch},
	{oncelog.ErrTxnState, InvalidTxnState},
	{oncelog.ErrCoordinatorFenced, CoordinatorFenced},
	{oncelog.ErrTooManyProducers, CoordinatorNotAvailable},

	// Committed offsets. Another broker may have the partition with the state of a group.
	{oncelog.ErrStateUnavailable, CoordinatorNotAvailable},
	{oncelog.ErrUnstable, UnstableOffsetCommit},
	{oncelog.ErrUnknownGroup, GroupIDNotFound},
	{oncelog.ErrInvalidGroup, InvalidGroupID},
	{oncelog.ErrInvalidCommit, InvalidCommitOffsetSize},
	{oncelog.ErrMetadataTooLong, OffsetMetadataTooLarge},

	// Batches.
	{batch.ErrUnsupportedCodec, UnsupportedCompression},
	{batch.ErrInvalidTimestamp, InvalidTimestamp},
	{batch.ErrTooLarge, MessageTooLarge},
	{batch.ErrDecompressedTooLarge, MessageTooLarge},
	{batch.ErrLegacyMagic, UnsupportedForMessageFormat},
	{batch.ErrInvalidRecord, InvalidRecord},
	{batch.ErrShort, CorruptMessage},
	{batch.ErrCorrupt, CorruptMessage},

	// Logs and topics.
	{log.ErrBatchTooLarge, RecordListTooLarge},
	{log.ErrOffsetOutOfRange, OffsetOutOfRange},
	{log.ErrNotDeletable, PolicyViolation},
	{oncelog.ErrUnknownPartition, UnknownTopicOrPartition},
	{oncelog.ErrInvalidTopicName, InvalidTopic},
	{oncelog.ErrInternalTopic, InvalidTopic},
	{oncelog.ErrTopicExists, TopicAlreadyExists},
	{oncelog.ErrInvalidConfig, InvalidConfig},

	// Temporary errors, and those that need an operator. If the outcome is unknown, the
	// client repeats the request, and the repetition has no further effect.
	{log.ErrOutcomeUnknown, RequestTimedOut},
	{oncelog.ErrNotLeader, NotLeaderOrFollower},
	{txn.ErrUnavailable, CoordinatorNotAvailable},
	{oncelog.ErrTierUnavailable, StorageError},
	{log.ErrNoSpace, StorageError},
	{log.ErrLatched, StorageError},
	{log.ErrCorrupt, StorageError},
	{log.ErrReadOnly, StorageError},
	{log.ErrClosed, StorageError},
	{context.Canceled, RequestTimedOut},
	{context.DeadlineExceeded, RequestTimedOut},
}

// Of returns Kafka's error code for an error of the store or its coordinator. It returns None for nil,
// StorageError for other errors of the file system, and Unknown for an error that it does not know.
func Of(err error) Code {
	if err == nil {
		return None
	}
	for _, row := range table {
		if errors.Is(err, row.err) {
			return row.code
		}
	}
	_, ofFile := errors.AsType[*fs.PathError](err)
	if _, ofSystem := errors.AsType[syscall.Errno](err); ofFile || ofSystem { // such as a failed read
		return StorageError
	}
	return Unknown
}

// Older returns InvalidProducerEpoch if c is ProducerFenced, and otherwise c. Use it for the responses
// in which clients do not expect ProducerFenced: Produce, InitProducerId up to version 3, and
// AddPartitionsToTxn, AddOffsetsToTxn and EndTxn up to version 1.
func Older(c Code) Code {
	if c == ProducerFenced {
		return InvalidProducerEpoch
	}
	return c
}
