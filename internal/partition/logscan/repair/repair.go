// Package repair plans and makes the repair of a damaged partition. It visits the walk of package
// logscan: it keeps every valid batch at its offset, corrects what a checksum or the neighbours
// prove, and covers lost offsets with batches without records. What the walk cuts is left to
// recovery, unless valid batches would be lost.
package repair

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/verify"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// Partition is a partition at rest that is repaired.
type Partition struct {
	logscan.Source
	Now func() time.Time // names the directory with the copies
	// Unrecovered is set if the recovery point is one that a recovery has yet to reach. Then
	// segments below it may still end with unwritten space.
	Unrecovered bool
	sealed      int64 // with Unrecovered: segments that end below this offset do not
	// LostPower is set if the log had os durability when its machine stopped.
	LostPower bool
	// Remote is the part of the log that the store has uploaded; nil: it is not tiered.
	Remote Remote
	// Lock locks the partition from Prepare until Replace or Discard; nil: the caller has locked it.
	Lock  func() (unlock func() error, err error)
	start remoteStart
}

// plan is a RepairPlan with the changes of files that it needs.
type plan struct {
	storage.RepairPlan
	o        Partition
	segments []*repairedSegment
	removed  []string // files to remove, after a copy was saved
	names    []named  // segments to rename, and those between them
	metadata []byte   // the new partition.metadata; nil: it is not replaced
	epochs   []byte   // the new file of leader epochs; nil: it is not replaced
}

func (o Partition) newPlan() *plan {
	p := &plan{o: o}
	p.Partition = o.Partition
	storage.SetChanges(&p.RepairPlan, p)
	return p
}

// Plan reads the whole partition and decides how to repair it; log.PlanRepair describes that.
func (o Partition) Plan(ctx context.Context, ro storage.RepairOptions) (*storage.RepairPlan, error) {
	if p, err := o.PlanNames(ctx); p != nil || err != nil {
		return p, err
	}
	var survey func(batch.Batch)
	if o.Remote != nil {
		survey = o.Remote.Survey()
	}
	report, err := verify.Watch(ctx, o.Source, storage.VerifyOptions{Progress: ro.Progress}, survey)
	if err != nil {
		return nil, err
	}
	p := o.newPlan()
	p.LogStart, p.LogEnd, p.Batches, p.Bytes = report.LogStart, report.LogEnd, report.Batches, report.Bytes
	if o.Remote != nil {
		if o.start, err = o.compareRemote(ctx, report.LogEnd); err != nil {
			return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
		}
	}
	needed := report.Damage > 0 || errors.Is(ro.Refused, storage.ErrCorrupt) || o.start != (remoteStart{})
	if !needed {
		if needed, err = o.savesCut(&report); err != nil {
			return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
		}
	}
	if !needed && o.Remote != nil {
		if needed, err = o.Remote.Fillable(ctx); err != nil {
			return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
		}
	}
	if needed {
		if p, err = o.planSteps(ctx, ro, &report); err != nil {
			return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
		}
	}
	if report.Segments > 0 && !o.Gaps.OwnTier && o.Before(report.LogStart) == logscan.GapRemote {
		p.Steps = append(p.Steps, storage.RepairStep{Kind: storage.RepairLeave, File: o.Path(report.LogStart, segment.KindLog), First: report.LogStart, Next: report.LogStart, Producer: batch.NoProducer,
			Reason: fmt.Sprintf("the log starts at offset %d: what lies before this segment is in the remote store if the topic has tiered storage, else it is lost", o.Points.LogStart)})
	}
	return &p.RepairPlan, nil
}

// Salvage passes the batches that a repair would keep to ro.Watch, also if nothing is damaged.
func (o Partition) Salvage(ctx context.Context, ro storage.RepairOptions) error {
	report, err := verify.Partition(ctx, o.Source, storage.VerifyOptions{})
	if err == nil {
		err = o.prepareScan(ro, &report)
	}
	if err == nil {
		_, _, err = o.planOnce(ctx, &report, ro, nil)
	}
	return err
}

// prepareScan lays journal and write buffer over the files, and raises the recovery point above all that
// is known to have been on the device.
func (o *Partition) prepareScan(ro storage.RepairOptions, report *storage.VerifyReport) (err error) {
	o.Source, err = o.Overlay()
	if _, foreign := errors.AsType[*storage.ForeignWriterError](err); foreign { // the report has it
		o.Journaled = false
	} else if err != nil {
		return err
	}
	o.Pieces = nil
	// What the journal has or refers to was acknowledged, so damage in it does not end the log.
	if o.Acknowledged() > o.Points.RecoveryPoint && endsShort(report, ro) {
		o.sealed, o.Points.RecoveryPoint, o.Unrecovered = o.Points.RecoveryPoint, o.Acknowledged(), true
	}
	// A log is synced before it is uploaded.
	if o.Remote != nil && o.Remote.End() > o.Points.RecoveryPoint && (!o.Clean || o.start.short) {
		if !o.Clean && !o.Unrecovered {
			o.sealed, o.Unrecovered = o.Points.RecoveryPoint, true
		}
		o.Points.RecoveryPoint = o.Remote.End()
	}
	return nil
}

// planSteps plans the repair of a partition in which something was found.
func (o Partition) planSteps(ctx context.Context, ro storage.RepairOptions, report *storage.VerifyReport) (*plan, error) {
	if err := o.prepareScan(ro, report); err != nil {
		return nil, err
	}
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
			return nil, &storage.CorruptionError{File: leave.File, Pos: leave.Pos, Offset: leave.First, ReadableFrom: -1, Err: errors.New(leave.Reason)}
		}
		if !p.raisePoint() && !p.lowerWatermark() {
			return nil, fmt.Errorf("no repair is possible: %w", report.Err())
		}
	}
	return p, nil
}

// raisePoint plans the recovery of a cleanly closed log whose batches are all valid, and continue after its recovery
// point. It reports whether this is such a log. The point is then an old one, and the recovery that follows every
// repair moves it to the log end. No batch changes.
func (p *plan) raisePoint() bool {
	point := p.o.Points.RecoveryPoint
	if !p.o.Clean || point <= 0 || point >= p.LogEnd {
		return false
	}
	reason := fmt.Sprintf("the log ends at offset %d, and %s has the old end %d: all batches are kept", p.LogEnd, checkpoint.RecoveryPointFile, point)
	p.Steps = append(p.Steps, storage.RepairStep{Kind: storage.RepairRebuild, File: p.o.Dir, Producer: batch.NoProducer, Reason: reason})
	return true
}

// lowerWatermark is like raisePoint, for a cleanly closed log that ends at its recovery point and before its recorded
// high watermark. That entry is then damaged, or it is an old one of a deleted topic with the same name.
func (p *plan) lowerWatermark() bool {
	points := p.o.Points
	if !p.o.Clean || points.RecoveryPoint != p.LogEnd || points.HighWatermark <= p.LogEnd {
		return false
	}
	reason := fmt.Sprintf("the log ends at its recovery point %d, and %s has the wrong end %d: all batches are kept",
		p.LogEnd, checkpoint.HighWatermarkFile, points.HighWatermark)
	p.Steps = append(p.Steps, storage.RepairStep{Kind: storage.RepairRebuild, File: p.o.Dir, Producer: batch.NoProducer, Reason: reason})
	return true
}

// cutsSound reports whether recovery would cut valid batches because of damage before them.
func cutsSound(o *logscan.Source, report *storage.VerifyReport) bool {
	return !o.Clean && !o.Journaled && slices.ContainsFunc(report.Findings, func(f storage.Finding) bool {
		return f.Severity == storage.SeverityWarning && (f.Kind == storage.FindingTail || f.Kind == storage.FindingOffsets)
	})
}

// endsShort reports whether the log may end before offsets that were on the device.
func endsShort(report *storage.VerifyReport, ro storage.RepairOptions) bool {
	return errors.Is(ro.Refused, storage.ErrCorrupt) || slices.ContainsFunc(report.Findings, func(f storage.Finding) bool {
		return f.Severity == storage.SeverityDamage && f.Kind == storage.FindingPoints
	})
}

// planOnce scans the log once. commits has the missing COMMIT markers that an earlier scan
// found; found has those that this scan finds.
func (o Partition) planOnce(ctx context.Context, report *storage.VerifyReport, ro storage.RepairOptions, commits lostCommits) (p *plan, found lostCommits, err error) {
	p = o.newPlan()
	s, err := newScan(ctx, p, report, ro)
	if err != nil {
		return nil, nil, err
	}
	s.txns.commits = commits
	return p, s.txns.found, s.run()
}

// rebuildFiles plans the removal of other files that contradict the segments.
func (p *plan) rebuildFiles(report *storage.VerifyReport) {
	for _, f := range report.Findings {
		if f.Severity != storage.SeverityDamage {
			continue
		}
		base := filepath.Base(f.File)
		name, ours := segment.ParseName(base)
		switch {
		case ours && name.Kind == segment.KindTxnIndex:
			// Remove all three: the transaction index is rebuilt only if the others are
			// missing. Otherwise its absence means that nothing was aborted.
			p.remove(f.Text, f.File, p.o.Path(name.Offset, segment.KindOffsetIndex), p.o.Path(name.Offset, segment.KindTimeIndex))
		case ours && name.Kind != segment.KindLog, base == checkpoint.LeaderEpochFile && f.Kind == storage.FindingEpochs:
			p.remove(f.Text, f.File)
		case f.Kind == storage.FindingSnapshot && f.File == p.o.Dir && p.o.Remote != nil:
			// A log that continues after its uploads has no snapshot until recovery has written one.
			p.Steps = append(p.Steps, storage.RepairStep{Kind: storage.RepairRebuild, File: f.File, Producer: batch.NoProducer, Reason: f.Text})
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
func (o Partition) RestoreTopicID(ctx context.Context, reason string) (kept string, err error) {
	p := o.newPlan()
	p.metadata = checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: o.TopicID})
	p.remove(reason, filepath.Join(o.Dir, checkpoint.PartitionMetadataFile))
	return p.Apply(ctx)
}

// remove plans the removal of existing files that can be rebuilt. The reason is that of the
// first file.
func (p *plan) remove(reason string, paths ...string) {
	n := len(p.removed)
	for _, path := range paths {
		if _, err := p.o.FS.Stat(path); err == nil && !slices.Contains(p.removed, path) {
			p.removed = append(p.removed, path)
		}
	}
	if len(p.removed) > n {
		p.Steps = append(p.Steps, storage.RepairStep{Kind: storage.RepairRebuild, File: paths[0], Producer: batch.NoProducer, Reason: reason})
	}
}
