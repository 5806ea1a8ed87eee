package groups

import (
	"errors"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/share"
)

// Transient errors of the coordinator. Clients retry after them.
var (
	errStopped     = refusal.New(errorcode.CoordinatorNotAvailable, "the broker stops")
	errGroupMemory = refusal.AtLimit(refusal.Groups, errorcode.CoordinatorNotAvailable,
		"groups use all the memory that they may; delete groups, or raise queued.max.request.bytes")
)

// Code returns the code for an error of a request about groups or committed offsets. Clients
// expect the codes of a log only from Produce and Fetch, and give up after them elsewhere. So
// any failure to read or write the store is reported as an unavailable coordinator.
func Code(err error) int16 {
	switch {
	case errors.Is(err, oncelog.ErrShareState), errors.Is(err, share.ErrGroupType):
		return errorcode.GroupIDNotFound // Kafka's code for a group of another type
	case errors.Is(err, share.ErrInUse):
		return errorcode.NonEmptyGroup
	case errors.Is(err, share.ErrInvalidGroup):
		return errorcode.InvalidGroupID
	case errors.Is(err, share.ErrInvalidOffset):
		return errorcode.InvalidRequest
	}
	switch code := refusal.CodeOf(err); code {
	case errorcode.MessageTooLarge, errorcode.RecordListTooLarge:
		return errorcode.Unknown // as Kafka; repeating the request would not help
	case errorcode.StorageError, errorcode.RequestTimedOut, errorcode.CorruptMessage, errorcode.OffsetOutOfRange,
		errorcode.Unknown:
		return errorcode.CoordinatorNotAvailable
	default:
		return code
	}
}

// MemberCode is Code for the requests of members. They name no partition, so an unknown one is
// that of the group.
func MemberCode(err error) membership.Code {
	if code := Code(err); code != errorcode.UnknownTopicOrPartition {
		return membership.Code(code)
	}
	return membership.CoordinatorNotAvailable
}
