package offsets

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// Errors of this package. Appends also return those of package log: a fenced producer, a full
// device, an unknown outcome.
var (
	// ErrUnstable: an ongoing transaction has a pending offset for the partition. Try again
	// when it has ended.
	ErrUnstable = errors.New("oncelog: an offset of the partition is pending in a transaction")

	// ErrUnknownGroup: there are no records of the group.
	ErrUnknownGroup = errors.New("oncelog: unknown group")

	// ErrShareState: the group is a share group, whose progress is in __share_group_state.
	// That has to be deleted first.
	ErrShareState = errors.New("oncelog: the state of a share group lies in __share_group_state too; delete the group where that topic is")

	// ErrInvalidGroup: the name is too long for a record, empty in a transaction, or that of a share group.
	ErrInvalidGroup = errors.New("oncelog: invalid group")

	// ErrInvalidCommit: an offset that cannot be committed; see *CommitError.
	ErrInvalidCommit = errors.New("oncelog: invalid offset")

	// ErrMetadataTooLong: the text beside an offset is longer than
	// Options.MetadataBytesMax; see *CommitError.
	ErrMetadataTooLong = errors.New("oncelog: metadata too long")

	// ErrTopicRemains: groups still have offsets of a topic that was deleted.
	ErrTopicRemains = errors.New("oncelog: the offsets of a deleted topic of this name cannot be deleted now, and would apply to the new topic")

	// ErrDamaged: a part of the log of committed offsets cannot be read; see *DamageError.
	ErrDamaged = errors.New("oncelog: damaged log of committed offsets")
)

// CommitError reports an offset that cannot be committed. None of the offsets of the call was
// committed. It unwraps to ErrInvalidCommit or ErrMetadataTooLong.
type CommitError struct {
	Partition topic.Partition
	Reason    string
	Err       error
}

func (e *CommitError) Error() string {
	return fmt.Sprintf("%v: of %s: %s", e.Err, e.Partition, e.Reason)
}

func (e *CommitError) Unwrap() error { return e.Err }

// DamageError reports where the log of committed offsets cannot be read. All requests for
// groups of that partition return it, because any of them may have lost its newest offset. It
// unwraps to ErrDamaged, to topic.ErrStateUnavailable, and to the cause, which is a
// *log.CorruptionError if a batch is damaged.
type DamageError struct {
	Partition topic.Partition
	Offset    int64 // of the record; of a batch the offset expected there
	Err       error
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%v: %s at offset %d: %v; repair the partition", ErrDamaged, e.Partition, e.Offset, e.Err)
}

func (e *DamageError) Unwrap() []error { return []error{ErrDamaged, topic.ErrStateUnavailable, e.Err} }
