package log

import (
	"context"
	"errors"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/logscan/repair"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// RepairKind is the kind of a RepairStep.
type RepairKind = storage.RepairKind

// Kinds of RepairStep; package storage describes them.
const (
	RepairRestore = storage.RepairRestore
	RepairCut     = storage.RepairCut
	RepairSkip    = storage.RepairSkip
	RepairRebuild = storage.RepairRebuild
	RepairLeave   = storage.RepairLeave
	RepairBucket  = storage.RepairBucket
)

// RepairStep is the repair of one damaged place.
//
// [storage.RepairStep] describes the fields: Kind, File, Pos, Bytes, Batches, First, Next,
// Producer, Reason.
type RepairStep = storage.RepairStep

// Outcomes of a transaction; package storage describes them.
const (
	OutcomeCommitted = storage.OutcomeCommitted
	OutcomeAborted   = storage.OutcomeAborted
	OutcomeOngoing   = storage.OutcomeOngoing
)

// RepairTransaction is a transaction that loses, or may lose, records or its marker.
//
// [storage.RepairTransaction] describes the fields: Producer, First, Certain, Outcome, Marker.
type RepairTransaction = storage.RepairTransaction

// RepairPlan describes the repair of one partition and what is left afterwards.
//
// Its method Needed reports whether there is anything to repair, and LostBytes and LostOffsets return how much data
// the repair loses. Apply(ctx) repairs the partition, and returns the directory with copies of the files that it
// replaced. Prepare(ctx) does only the part that needs disk space. [storage.RepairPlan] describes the fields:
// Partition, LogStart, LogEnd, Batches, Bytes, Steps, Transactions.
type RepairPlan = storage.RepairPlan

// PreparedRepair is a repair of one partition whose new files are already written, so that it only has to rename and
// remove files.
//
// Call its method Replace or Discard. Its field Kept is the directory with the copies.
type PreparedRepair = storage.PreparedRepair

// RepairOptions configures PlanRepair.
//
// [storage.RepairOptions] describes the fields: Refused, Progress, Watch.
type RepairOptions = storage.RepairOptions

// RepairWatch receives the batches that a repair keeps, in order, and is notified wherever data between them is lost.
type RepairWatch = storage.RepairWatch

// PlanRepair reads a whole partition and decides how to repair it. It writes nothing.
//
// All valid batches keep their offsets. The repair fills the offsets of lost records with empty batches, as
// compaction does, so that neither oncelog nor Kafka finds a gap in the offsets. After a crash, recovery would cut
// the log at the first damage above the recovery point. The repair keeps the valid batches there too, unless the
// store's journal determines the log end. A torn tail is left to recovery.
//
// Applying the plan locks the directory. It returns ErrLocked if the log is open for writing, or has changed
// since the plan was made.
//
// PlanRepair returns the errors of Verify, and ErrCorrupt if the recorded recovery point is impossible.
func PlanRepair(ctx context.Context, o Options, ro RepairOptions) (*RepairPlan, error) {
	p, err := o.repaired()
	if err != nil {
		return nil, err
	}
	return p.Plan(ctx, ro)
}

// repaired describes the log for a repair. Outside a store, the repair locks the directory when it changes files.
func (o Options) repaired() (repair.Partition, error) {
	source, _, err := o.storedSource()
	p := repair.Partition{Source: source, Now: o.withDefaults().Now}
	if err != nil || o.isInStore() {
		return p, err
	}
	o.FS = source.FS
	planned, listErr := segment.List(o.FS, o.Dir) // The repair reports this error itself.
	p.Lock = func() (func() error, error) {
		lock, err := o.lockDir()
		if err != nil {
			return nil, err
		}
		if listErr == nil {
			err = o.checkAsPlanned(o.FS, source.Points, planned)
		}
		if err != nil {
			return nil, errors.Join(err, lock.Release())
		}
		return sync.OnceValue(lock.Release), nil
	}
	return p, nil
}
