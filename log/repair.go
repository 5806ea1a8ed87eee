package log

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/topic"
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
type RepairPlan struct {
	Partition    topic.Partition
	LogStart     int64
	LogEnd       int64
	Batches      int64 // number of batches that are kept
	Bytes        int64 // size of these batches
	Steps        []RepairStep
	Transactions []RepairTransaction

	o        Options
	segments []*repairedSegment
	removed  []string // files to remove, after a copy was saved
	names    []named  // segments to rename, and those between them
	metadata []byte   // the new partition.metadata; nil: it is not replaced
}

// Needed reports whether there is anything to repair.
func (p *RepairPlan) Needed() bool {
	return slices.ContainsFunc(p.Steps, func(s RepairStep) bool { return s.Kind != RepairLeave })
}

// Renames reports whether the plan only renames segments that have the wrong name. Afterwards
// the partition needs another plan.
func (p *RepairPlan) Renames() bool { return len(p.names) > 0 }

// LostBytes returns how many bytes of log the repair removes.
func (p *RepairPlan) LostBytes() (n int64) {
	for i := range p.Steps {
		n += p.Steps[i].Bytes
	}
	return n
}

// LostOffsets returns how many offsets have no records after the repair.
func (p *RepairPlan) LostOffsets() (n int64) {
	for i := range p.Steps {
		n += p.Steps[i].Next - p.Steps[i].First
	}
	return n
}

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
	o = o.withDefaults()
	if p, err := PlanNames(ctx, o); p != nil || err != nil {
		return p, err
	}
	report, err := Verify(ctx, o, VerifyOptions{Progress: ro.Progress})
	if err != nil {
		return nil, err
	}
	p, err := planRepair(ctx, o, ro, &report)
	if err == nil && report.Segments > 0 && o.tiered(report.LogStart) {
		p.Steps = append(p.Steps, RepairStep{Kind: RepairLeave, File: o.pathOf(report.LogStart, segment.KindLog), First: report.LogStart, Next: report.LogStart, Producer: batch.NoProducer,
			Reason: fmt.Sprintf("the log starts at offset %d: what lies before this segment is in the remote store if the topic has tiered storage, else it is lost", o.Points.LogStart)})
	}
	return p, err
}

// planRepair plans the repair of a partition that was verified.
func planRepair(ctx context.Context, o Options, ro RepairOptions, report *VerifyReport) (*RepairPlan, error) {
	if report.Damage == 0 && !errors.Is(ro.Refused, ErrCorrupt) && !cutsSound(&o, report) {
		return &RepairPlan{Partition: o.Partition, LogStart: report.LogStart, LogEnd: report.LogEnd, Batches: report.Batches, Bytes: report.Bytes}, nil
	}
	v := newVerifier(ctx, o, VerifyOptions{})
	if err := v.overlayPieces(); err != nil {
		return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
	}
	p, found, err := planOnce(ctx, v.o, report, ro, nil)
	if err == nil && len(found) > 0 {
		p, _, err = planOnce(ctx, v.o, report, ro, found)
	}
	if err != nil {
		return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
	}
	if !p.Needed() { // otherwise what contradicts the log now may match it afterwards
		p.rebuildFiles(report)
	}
	// Without a recovery point the unwritten end of a log counts as damage too.
	if !p.Needed() && report.Damage > 0 && (o.Clean || o.Points.RecoveryPoint < math.MaxInt64) {
		if len(p.Steps) > 0 {
			leave := p.Steps[0]
			return nil, fmt.Errorf("repair %s: %w", o.Partition, &CorruptionError{File: leave.File, Pos: leave.Pos, Offset: leave.First, ReadableFrom: -1, Err: errors.New(leave.Reason)})
		}
		return nil, fmt.Errorf("repair %s: no repair is possible: %w", o.Partition, report.Err())
	}
	return p, nil
}

// cutsSound reports whether recovery would cut valid batches because of damage before them.
func cutsSound(o *Options, report *VerifyReport) bool {
	return !o.Clean && !o.Journaled && slices.ContainsFunc(report.Findings, func(f Finding) bool {
		return f.Severity == SeverityWarning && (f.Kind == FindingTail || f.Kind == FindingOffsets)
	})
}

// planOnce scans the log once. commits has the missing COMMIT markers that an earlier scan
// found; found has those that this scan finds.
func planOnce(ctx context.Context, o Options, report *VerifyReport, ro RepairOptions, commits lostCommits) (p *RepairPlan, found lostCommits, err error) {
	p = &RepairPlan{Partition: o.Partition, o: o}
	s, err := newRepairScan(ctx, p, report, ro)
	if err != nil {
		return nil, nil, err
	}
	s.txns.commits = commits
	return p, s.txns.found, s.run()
}

// rebuildFiles plans the removal of other files that contradict the segments.
func (p *RepairPlan) rebuildFiles(report *VerifyReport) {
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
			p.remove(f.Text, f.File, p.o.pathOf(name.Offset, segment.KindOffsetIndex), p.o.pathOf(name.Offset, segment.KindTimeIndex))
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
func RestoreTopicID(ctx context.Context, o Options, reason string) (kept string, err error) {
	p := &RepairPlan{Partition: o.Partition, o: o.withDefaults()}
	p.metadata = checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: o.TopicID})
	p.remove(reason, filepath.Join(o.Dir, checkpoint.PartitionMetadataFile))
	return p.Apply(ctx)
}

// remove plans the removal of existing files that can be rebuilt. The reason is that of the
// first file.
func (p *RepairPlan) remove(reason string, paths ...string) {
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
