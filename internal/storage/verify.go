package storage

import (
	"errors"
	"fmt"
)

// Severity is how bad a Finding is. Greater is worse.
type Severity uint8

const (
	// SeverityNote: normal, but worth knowing, such as a torn tail that recovery will cut, or a
	// file that does not belong to the log.
	SeverityNote Severity = iota
	// SeverityWarning: nothing is damaged, but there is a risk, such as a batch that a leader
	// should have refused, or whole batches after a torn one, which recovery would cut.
	SeverityWarning
	// SeverityDamage: files contradict themselves or each other.
	SeverityDamage
)

// String returns the name used in reports.
func (s Severity) String() string {
	switch s {
	case SeverityDamage:
		return "damage"
	case SeverityWarning:
		return "warning"
	default:
		return "note"
	}
}

// Kinds of findings.
const (
	FindingBatch       = "batch"        // framing, checksum or header of a batch
	FindingOffsets     = "offsets"      // batches or segments do not follow each other
	FindingEpochs      = "epochs"       // leader epochs, their file included
	FindingRecords     = "records"      // records inside a batch
	FindingTransaction = "transaction"  // markers, and batches that break a transaction
	FindingProducer    = "producer"     // sequences and epochs of producers
	FindingOffsetIndex = "offset index" // .index
	FindingTimeIndex   = "time index"   // .timeindex
	FindingTxnIndex    = "txn index"    // .txnindex
	FindingSnapshot    = "snapshot"     // producer snapshots
	FindingMemory      = "memory"       // journal and write buffer
	FindingTail        = "tail"         // bytes after the last whole batch
	FindingPoints      = "points"       // log start, recovery point, high watermark, log end
	FindingFile        = "file"         // other files of the directory
)

// Finding is one result of log.Verify.
type Finding struct {
	Severity Severity
	Kind     string // one of the Finding constants
	File     string
	Pos      int64 // byte position in File, -1: none
	Offset   int64 // log offset, -1: none
	Text     string
}

// VerifyOptions of log.Verify.
type VerifyOptions struct {
	// Compacted is set if the partition is or was compacted. Then its offsets may have gaps,
	// and its indexes and snapshots may refer to batches that are gone. Verify also detects
	// compaction itself if the batches show it.
	Compacted bool
	// LogStart reads the recorded log start again, for a directory that may be in use; nil:
	// the one that was read first applies.
	LogStart func() int64
	// FindingsMax is how many findings are kept; all are counted. 0: 1000.
	FindingsMax int
	// Progress is called with the number of bytes read since the last call; nil: it is not
	// called.
	Progress func(bytes int64)
}

// DefaultFindingsMax is the default of log.VerifyOptions.FindingsMax.
const DefaultFindingsMax = 1000

// VerifyReport is the result of log.Verify.
type VerifyReport struct {
	Partition TopicPartition
	Segments  int
	Batches   int64
	Records   int64 // without control records
	Bytes     int64 // of whole batches
	LogStart  int64
	LogEnd    int64
	Open      int // ongoing transactions, which have no marker yet
	Aborted   int // transactions with an ABORT marker
	Producers int // known at the log end
	Compacted bool

	Findings []Finding
	Damage   int // number of findings of each severity, including those that were not kept
	Warnings int
	Notes    int
}

// Err returns nil if there is no damage, otherwise a *CorruptionError with the first damage
// found.
func (r *VerifyReport) Err() error {
	if r.Damage == 0 {
		return nil
	}
	for _, f := range r.Findings {
		if f.Severity == SeverityDamage {
			return &CorruptionError{File: f.File, Pos: f.Pos, Offset: f.Offset, ReadableFrom: -1, Err: errors.New(f.Text)}
		}
	}
	return fmt.Errorf("%w: %d findings", ErrCorrupt, r.Damage)
}
