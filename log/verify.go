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
	"github.com/oncelog/oncelog/log/storage"
)

// Severity is how bad a Finding is. Greater is worse.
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

// VerifyOptions of Verify.
//
// [storage.VerifyOptions] describes the fields: Compacted, LogStart, FindingsMax, Progress.
type VerifyOptions = storage.VerifyOptions

// DefaultFindingsMax is the default of VerifyOptions.FindingsMax.
const DefaultFindingsMax = storage.DefaultFindingsMax

// VerifyReport is the result of Verify.
//
// [storage.VerifyReport] describes the fields: Partition, Segments, Batches, Records, Bytes,
// LogStart, LogEnd, Open, Aborted, Producers, Compacted, Findings, Damage, Warnings, Notes.
type VerifyReport = storage.VerifyReport

// Verify reads everything in the directory of a partition and checks whether it is consistent:
// each batch with its checksum, its records and its neighbours; leader epochs with their file;
// the three indexes, the producer snapshots and the aborted transactions with a replay of the
// log; the recorded points with the log end. It writes nothing, takes no lock, and works on
// directories that are in use or were left by a crash. Idle producers do not expire.
//
// Of o it uses Config.Compact, and the options that describe the files: from FS to JournalEnd.
// An inconsistency below the recovery point is damage, or anywhere if o.Clean is set. Above it,
// it is a normal consequence of a crash and reported as a note, or as a warning if whole batches
// follow. The log end in the report is the one that Recover leaves.
//
// An error means that Verify could not finish: an error of the file system,
// batch.ErrLegacyMagic for a log in a format older than record batches, or the error of ctx.
// The report has what was found until then.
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

// Check does the same as Verify for an open log, up to its log end, and compares the state in
// memory with a replay. Appends wait only while the write buffer is written to the files;
// maintenance of the log waits until the end. It returns nil, the first damage as a
// *CorruptionError, or the error of ctx.
func (l *Log) Check(ctx context.Context) error {
	return l.finish(ctx, func() error { return l.check(ctx) })
}

func (l *Log) check(ctx context.Context) error {
	thaw := func() {}
	if l.o.Backing != nil { // write the write buffer to the files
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
