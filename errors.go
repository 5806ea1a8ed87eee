package oncelog

import (
	"github.com/oncelog/oncelog/internal/catalog"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/producerstate"
	"github.com/oncelog/oncelog/internal/quorum"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// Errors of a store. They are the same values as in the packages that return them, so errors.Is
// works with either name. Errors about the content of a batch are in package batch.
var (
	ErrClosed           = log.ErrClosed                         // the store or partition is closed, or the topic deleted
	ErrReadOnly         = log.ErrReadOnly                       // opened read-only
	ErrOwned            = log.ErrOwned                          // the store owns the log, which cannot be closed or frozen separately
	ErrLocked           = vfs.ErrLocked                         // another process has the directory open
	ErrNewerFormat      = catalog.ErrNewerFormat                // written by a newer version
	ErrManifest         = catalog.ErrManifest                   // the manifest is damaged
	ErrPartitionDir     = catalog.ErrPartitionDir               // the path is the directory of a partition; open its parent
	ErrUnknownPartition = catalog.ErrUnknownPartition           // no such topic or partition
	ErrPartitionMissing = catalog.ErrPartitionMissing           // the directory of a partition is missing
	ErrTopicExists      = catalog.ErrTopicExists                // a topic of that name exists
	ErrInvalidTopicName = topic.ErrInvalidName                  // the name is invalid in Kafka
	ErrInvalidConfig    = catalog.ErrInvalidConfig              // a topic configuration is invalid
	ErrInternalTopic    = catalog.ErrInternalTopic              // one of Kafka's own topics
	ErrUnexpectedEnd    = log.ErrUnexpectedEnd                  // see *UnexpectedEndError
	ErrOffsetOutOfRange = log.ErrOffsetOutOfRange               // see *OffsetError
	ErrOutcomeUnknown   = log.ErrOutcomeUnknown                 // the wait ended early: the batch may be stored or not, a change of topics made or not
	ErrTruncated        = log.ErrTruncated                      // a truncation removed the append while it waited
	ErrJournalMissing   = catalog.ErrJournalMissing             // the commit journal is missing
	ErrTailMissing      = catalog.ErrTailMissing                // the mapped file oncelog.tail is missing
	ErrJournalDamaged   = wal.ErrDamaged                        // the commit journal or rescue file is damaged in a part that was durable
	ErrLatched          = log.ErrLatched                        // an I/O error disabled appends; call Reopen
	ErrNoSpace          = log.ErrNoSpace                        // the device is full; try again later
	ErrRemote           = log.ErrRemote                         // see *log.RemoteError
	ErrCorrupt          = log.ErrCorrupt                        // see *CorruptionError
	ErrFault            = log.ErrFault                          // a file was cut or its device failed while its records were used in place; read again
	ErrBatchTooLarge    = log.ErrBatchTooLarge                  // larger than a segment may be
	ErrOutOfOrder       = producerstate.ErrOutOfOrderSequence   // a batch of the producer is missing before this one
	ErrDuplicate        = producerstate.ErrDuplicateSequence    // stored before, but too long ago to return its offset
	ErrFenced           = producerstate.ErrInvalidProducerEpoch // a newer instance of the producer has written
	ErrTxnState         = producerstate.ErrInvalidTxnState      // the batch does not fit the state of its transaction

	// ErrNotLeader: the store belongs to a node of a cluster that follows, or whose term has ended.
	// Nothing was written, unless the error is an ErrOutcomeUnknown too. Use the leader's store.
	ErrNotLeader = quorum.ErrNotLeader
	// ErrMember: the directory belongs to a member of a cluster. The text says what to do.
	ErrMember = datadir.ErrMember

	// ErrStateUnavailable: the partition with the state of a group or transactional id is
	// absent, unreadable or damaged; see *StateError.
	ErrStateUnavailable = topic.ErrStateUnavailable

	ErrCoordinatorFenced = producerstate.ErrCoordinatorFenced // the marker is from a coordinator that was replaced by a newer one
)
