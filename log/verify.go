package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/verify"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// Severity is the seriousness of a Finding. Greater values are more serious.
type Severity = storage.Severity

// Severities; package storage describes them.
const (
	SeverityNote    = storage.SeverityNote
	SeverityWarning = storage.SeverityWarning
	SeverityDamage  = storage.SeverityDamage
)

// Kinds of findings; package storage describes them.
const (
	FindingBatch       = storage.FindingBatch
	FindingOffsets     = storage.FindingOffsets
	FindingEpochs      = storage.FindingEpochs
	FindingRecords     = storage.FindingRecords
	FindingTransaction = storage.FindingTransaction
	FindingProducer    = storage.FindingProducer
	FindingOffsetIndex = storage.FindingOffsetIndex
	FindingTimeIndex   = storage.FindingTimeIndex
	FindingTxnIndex    = storage.FindingTxnIndex
	FindingSnapshot    = storage.FindingSnapshot
	FindingMemory      = storage.FindingMemory
	FindingTail        = storage.FindingTail
	FindingPoints      = storage.FindingPoints
	FindingFile        = storage.FindingFile
)

// Finding is one result of Verify.
//
// [storage.Finding] describes the fields: Severity, Kind, File, Pos, Offset, Text.
type Finding = storage.Finding

// VerifyOptions configures Verify.
//
// [storage.VerifyOptions] describes the fields: Compacted, LogStart, FindingsMax, Progress.
type VerifyOptions = storage.VerifyOptions

// DefaultFindingsMax is the default of VerifyOptions.FindingsMax.
const DefaultFindingsMax = storage.DefaultFindingsMax

// VerifyReport is the result of Verify. Its method Err returns an error if there is damage.
//
// [storage.VerifyReport] describes the fields: Partition, Segments, Batches, Records, Bytes,
// LogStart, LogEnd, Open, Aborted, Producers, Compacted, Findings, Damage, Warnings, Notes.
type VerifyReport = storage.VerifyReport

// Verify reads all files of the log in o.Dir, and checks that they are consistent. It writes nothing and takes
// no lock, so it also works on a directory that is in use or was left by a crash. It checks:
//   - The checksum and the records of each batch, and its offsets against those of its neighbors.
//   - The leader epochs of the batches against the file of leader epochs.
//   - The three indexes and the producer snapshots against a replay of the log, in which no producer expires.
//   - The recorded offsets of Points, such as the recovery point, against the log end.
//
// An inconsistency below the recovery point is damage. In a log that was closed cleanly, every inconsistency is
// damage. Otherwise, an inconsistency above the recovery point is a normal result of a crash, and is reported as a
// note, or as a warning if whole batches follow. The log end in the report is the one that recovery would leave.
//
// Set Options.Dir, and Config.Compact for a compacted log. Verify also uses FS and Partition.
//
// An error means that Verify could not finish, and the report has what it found until then. The error is that
// of ctx or of the file system, ErrInvalidOptions if Dir is missing, or batch.ErrLegacyMagic for a log in a
// format older than record batches.
func Verify(ctx context.Context, o Options, vo VerifyOptions) (VerifyReport, error) {
	source, _, err := o.storedSource()
	if err != nil {
		return VerifyReport{}, err
	}
	if vo.LogStart == nil && !o.keepsPoints() { // The log's writer may delete records meanwhile.
		vo.LogStart = func() int64 {
			now, _, _ := o.storedSource() // If the points cannot be read, the earlier start applies.
			return max(now.Points.LogStart, source.Points.LogStart)
		}
	}
	return verify.Partition(ctx, source, vo)
}

// Check does the same as Verify for an open log, and also compares the log's state in memory with the state that a
// replay of its batches produces. Appends wait only while the write buffer is written to the files, but checkpoints
// and retention wait until Check returns. It returns the first damage as a *CorruptionError, or another error if it
// could not finish.
func (l *Log) Check(ctx context.Context) error {
	return l.finish(ctx, func() error { return l.check(ctx) })
}

func (l *Log) check(ctx context.Context) error {
	thaw := func() {}
	if l.o.host.Backing != nil { // write the write buffer to the files
		if err := l.freeze(ctx); err != nil {
			return err
		}
		thaw = sync.OnceFunc(l.thaw)
		defer thaw()
		if err := errors.Join(l.Sync(ctx), l.writeBack(true)); err != nil {
			return err
		}
	}
	if err := wait.Lock(ctx, &l.maintainMu); err != nil {
		return err
	}
	defer l.maintainMu.Unlock()
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	src := logscan.Source{FS: l.o.FS, Dir: l.o.Dir, Partition: l.o.Partition, Points: l.points(), Gaps: l.gaps.source.Gaps}
	src.Gaps.Compacted = src.Gaps.Compacted || l.config.Load().Compact
	if !l.gapless() {
		src.Gaps.Scope = logscan.GapsAnywhere
	}
	m := verify.Memory{Listing: l.snapshots.Listing()}

	l.appendMu.Lock()
	for i, s := range l.view.Load().segments {
		f := segment.SegmentFiles{Base: s.Base, Size: s.Size()}
		for k := segment.KindLog; k < segment.KindSnapshot; k++ {
			f.Paths[k] = s.Path(k)
		}
		if i < len(l.view.Load().segments)-1 && s.Unsealed() {
			src.Points.RecoveryPoint = min(src.Points.RecoveryPoint, s.Base) // its indexes are not written yet
		}
		m.Listing.Segments = append(m.Listing.Segments, f)
	}
	m.Producers, m.End, m.Epochs = l.table.AppendSnapshot(nil), l.front.LogEnd(), l.epochs.Stored()
	l.appendMu.Unlock()
	thaw()

	for i := range m.Listing.Segments {
		f := &m.Listing.Segments[i]
		for k := segment.KindOffsetIndex; k < segment.KindSnapshot; k++ {
			if _, err := src.FS.Stat(f.Paths[k]); errors.Is(err, fs.ErrNotExist) {
				f.Paths[k] = ""
			}
		}
	}
	report, err := verify.Running(ctx, src, m)
	if err != nil {
		return fmt.Errorf("check %s: %w", l.o.name(), err)
	}
	return report.Err()
}
