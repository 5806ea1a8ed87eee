package log

import (
	"context"
	"errors"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/repair"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log/storage"
)

// KeptPrefix is the start of the name of the directory, inside that of a partition, in which a
// repair saves what it replaces or removes. The time in ms follows.
const KeptPrefix = logscan.KeptPrefix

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
// [storage.RepairPlan] describes the methods and the fields: Partition, LogStart, LogEnd, Batches,
// Bytes, Steps, Transactions.
type RepairPlan = storage.RepairPlan

// PreparedRepair is a repair of one partition that only has to rename and remove files.
//
// [storage.PreparedRepair] describes the methods and the field Kept.
type PreparedRepair = storage.PreparedRepair

// RepairOptions configures PlanRepair.
//
// [storage.RepairOptions] describes the fields: Refused, Progress, Watch.
type RepairOptions = storage.RepairOptions

// RepairWatch receives the batches that a repair keeps, in order, and where data between them
// is lost.
type RepairWatch = storage.RepairWatch

// PlanRepair reads a whole partition and decides how to repair it. It writes nothing.
//
// All valid batches keep their offsets. Offsets that lose their records are covered by batches
// without records, as compaction does, so that the offsets have no gap, neither here nor in
// Kafka. After a crash this also applies above the recovery point, where recovery would cut the
// log at the first damage, unless the journal determines the log end. A torn tail is left to
// recovery.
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

// PlanNames returns a plan that renames segment files whose names have been swapped, or nil if there are none.
// Apply it before PlanRepair and before anything else writes to a segment, because other damage can be found
// only if the names are right.
func PlanNames(ctx context.Context, o Options) (*RepairPlan, error) {
	p, err := o.repaired()
	if err != nil {
		return nil, err
	}
	return p.PlanNames(ctx)
}

// RestoreTopicID writes o.TopicID to the partition.metadata of a partition. It returns the
// directory with a copy of the old file.
//
// Deprecated: only a store needs this.
func RestoreTopicID(ctx context.Context, o Options, reason string) (kept string, err error) {
	p, err := o.repaired()
	if err != nil {
		return "", err
	}
	return p.RestoreTopicID(ctx, reason)
}

// SettlePieces writes the parts of a log that are in the journal and the write buffer to its
// segments and syncs them. That is the first step of recovery. If it is interrupted, it can be
// repeated.
//
// Deprecated: only a store needs this.
func SettlePieces(o Options) error { return o.changeAtRest(repair.Partition.Settle) }

// Vouch prepares a log for a recovery point at its end. Indexes below the recovery point are
// trusted, so Vouch removes those that may be older than their segment. They are rebuilt when
// the log is opened.
//
// Deprecated: only a store needs this.
func Vouch(o Options) error { return o.changeAtRest(repair.Partition.Vouch) }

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

// changeAtRest calls change with the directory locked.
func (o Options) changeAtRest(change func(repair.Partition) error) error {
	p, err := o.repaired()
	if err != nil {
		return err
	}
	if p.Lock == nil {
		return change(p)
	}
	unlock, err := p.Lock()
	if err != nil {
		return err
	}
	return errors.Join(change(p), unlock())
}
