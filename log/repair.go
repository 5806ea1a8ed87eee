package log

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/logscan"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/log/storage"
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
// Bytes, Steps, Transactions, Work.
type RepairPlan = storage.RepairPlan

// PreparedRepair is a repair of one partition that only has to rename and remove files.
//
// [storage.PreparedRepair] describes the methods and the fields: Kept, Work.
type PreparedRepair = storage.PreparedRepair

// RepairOptions of PlanRepair.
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
// Errors: those of Verify; ErrCorrupt if the recovery point is impossible.
func PlanRepair(ctx context.Context, o Options, ro RepairOptions) (*RepairPlan, error) {
	return o.repaired().Plan(ctx, ro)
}

// PlanNames plans to rename segment files that have each other's names. It returns nil if there
// are none. Other damage can be found only with the right names, so this is done first, before
// anything writes to a segment by its name.
func PlanNames(ctx context.Context, o Options) (*RepairPlan, error) {
	return o.repaired().PlanNames(ctx)
}

// RestoreTopicID writes o.TopicID to the partition.metadata of a partition. It returns the
// directory with a copy of the old file.
func RestoreTopicID(ctx context.Context, o Options, reason string) (kept string, err error) {
	return o.repaired().RestoreTopicID(ctx, reason)
}

// SettlePieces writes the parts of a log that are in the journal and the write buffer to its
// segments and syncs them. That is the first step of recovery. If it is interrupted, it can be
// repeated.
func SettlePieces(o Options) error { return o.repaired().Settle() }

// Vouch prepares a log for a recovery point at its end. Indexes below the recovery point are
// trusted, so Vouch removes those that may be older than their segment. They are rebuilt when
// the log is opened.
func Vouch(o Options) error { return o.repaired().Vouch() }

func (o Options) repaired() repairPartition {
	return repairPartition{Source: o.source(), Now: o.withDefaults().Now}
}

// repairPartition is a partition at rest that is repaired.
type repairPartition struct {
	logscan.Source
	Now func() time.Time // names the directory with the copies
}

// repairPlan is a RepairPlan with the changes of files that it needs.
type repairPlan struct {
	RepairPlan
	o        repairPartition
	segments []*repairedSegment
	removed  []string // files to remove, after a copy was saved
	names    []named  // segments to rename, and those between them
	metadata []byte   // the new partition.metadata; nil: it is not replaced
}

func (o repairPartition) newPlan() *repairPlan {
	p := &repairPlan{o: o}
	p.Partition, p.Work = o.Partition, p
	return p
}

// Plan reads the whole partition and decides how to repair it; log.PlanRepair describes that.
func (o repairPartition) Plan(ctx context.Context, ro RepairOptions) (*RepairPlan, error) {
	if p, err := o.PlanNames(ctx); p != nil || err != nil {
		return p, err
	}
	report, err := verifyPartition(ctx, o.Source, VerifyOptions{Progress: ro.Progress})
	if err != nil {
		return nil, err
	}
	p := o.newPlan()
	p.LogStart, p.LogEnd, p.Batches, p.Bytes = report.LogStart, report.LogEnd, report.Batches, report.Bytes
	if report.Damage > 0 || errors.Is(ro.Refused, ErrCorrupt) || cutsSound(&o.Source, &report) {
		if p, err = o.planSteps(ctx, ro, &report); err != nil {
			return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
		}
	}
	if report.Segments > 0 && o.Before(report.LogStart) == logscan.GapRemote {
		p.Steps = append(p.Steps, RepairStep{Kind: RepairLeave, File: o.Path(report.LogStart, segment.KindLog), First: report.LogStart, Next: report.LogStart, Producer: batch.NoProducer,
			Reason: fmt.Sprintf("the log starts at offset %d: what lies before this segment is in the remote store if the topic has tiered storage, else it is lost", o.Points.LogStart)})
	}
	return &p.RepairPlan, nil
}

// planSteps plans the repair of a partition in which something was found.
func (o repairPartition) planSteps(ctx context.Context, ro RepairOptions, report *VerifyReport) (_ *repairPlan, err error) {
	o.Source, err = o.Overlay()
	if _, foreign := errors.AsType[*ForeignWriterError](err); foreign { // the report has it
		o.Journaled = false
	} else if err != nil {
		return nil, err
	}
	o.Pieces = nil
	p, found, err := o.planOnce(ctx, report, ro, nil)
	if err == nil && len(found) > 0 {
		p, _, err = o.planOnce(ctx, report, ro, found)
	}
	if err != nil {
		return nil, err
	}
	if !p.Needed() { // otherwise what contradicts the log now may match it afterwards
		p.rebuildFiles(report)
	}
	// Without a recovery point the unwritten end of a log counts as damage too.
	if !p.Needed() && report.Damage > 0 && (o.Clean || o.Points.RecoveryPoint < math.MaxInt64) {
		if len(p.Steps) > 0 {
			leave := p.Steps[0]
			return nil, &CorruptionError{File: leave.File, Pos: leave.Pos, Offset: leave.First, ReadableFrom: -1, Err: errors.New(leave.Reason)}
		}
		return nil, fmt.Errorf("no repair is possible: %w", report.Err())
	}
	return p, nil
}

// cutsSound reports whether recovery would cut valid batches because of damage before them.
func cutsSound(o *logscan.Source, report *VerifyReport) bool {
	return !o.Clean && !o.Journaled && slices.ContainsFunc(report.Findings, func(f Finding) bool {
		return f.Severity == SeverityWarning && (f.Kind == FindingTail || f.Kind == FindingOffsets)
	})
}

// planOnce scans the log once. commits has the missing COMMIT markers that an earlier scan
// found; found has those that this scan finds.
func (o repairPartition) planOnce(ctx context.Context, report *VerifyReport, ro RepairOptions, commits lostCommits) (p *repairPlan, found lostCommits, err error) {
	p = o.newPlan()
	s, err := newRepairScan(ctx, p, report, ro)
	if err != nil {
		return nil, nil, err
	}
	s.txns.commits = commits
	return p, s.txns.found, s.run()
}

// rebuildFiles plans the removal of other files that contradict the segments.
func (p *repairPlan) rebuildFiles(report *VerifyReport) {
	for _, f := range report.Findings {
		if f.Severity != SeverityDamage {
			continue
		}
		base := filepath.Base(f.File)
		name, ours := segment.ParseName(base)
		switch {
		case ours && name.Kind == segment.KindTxnIndex:
			// Remove all three: the transaction index is rebuilt only if the others are
			// missing. Otherwise its absence means that nothing was aborted.
			p.remove(f.Text, f.File, p.o.Path(name.Offset, segment.KindOffsetIndex), p.o.Path(name.Offset, segment.KindTimeIndex))
		case ours && name.Kind != segment.KindLog, base == EpochsName && f.Kind == FindingEpochs:
			p.remove(f.Text, f.File)
		case base == checkpoint.PartitionMetadataFile:
			p.remove(f.Text, f.File)
			// If the topic has no id, the first half is zero. Kafka creates the file if it is
			// missing.
			if id := p.o.TopicID; [8]byte(id[:8]) != ([8]byte{}) {
				p.metadata = checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: id})
			}
		}
	}
}

// RestoreTopicID writes o.TopicID to the partition.metadata of a partition. It returns the
// directory with a copy of the old file.
func (o repairPartition) RestoreTopicID(ctx context.Context, reason string) (kept string, err error) {
	p := o.newPlan()
	p.metadata = checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: o.TopicID})
	p.remove(reason, filepath.Join(o.Dir, checkpoint.PartitionMetadataFile))
	return p.Apply(ctx)
}

// remove plans the removal of existing files that can be rebuilt. The reason is that of the
// first file.
func (p *repairPlan) remove(reason string, paths ...string) {
	n := len(p.removed)
	for _, path := range paths {
		if _, err := p.o.FS.Stat(path); err == nil && !slices.Contains(p.removed, path) {
			p.removed = append(p.removed, path)
		}
	}
	if len(p.removed) > n {
		p.Steps = append(p.Steps, RepairStep{Kind: RepairRebuild, File: paths[0], Producer: batch.NoProducer, Reason: reason})
	}
}
