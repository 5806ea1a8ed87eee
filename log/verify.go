package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/ctxlock"
	"github.com/oncelog/oncelog/internal/logscan"
	"github.com/oncelog/oncelog/internal/segment"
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
// log; the recorded points with the log end. It writes
// nothing, takes no lock, and works on directories that are in use or were left by a crash.
// Idle producers do not expire.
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
	return verifyPartition(ctx, o.source(), vo)
}

// verifyPartition checks a partition at rest; log.Verify describes it.
func verifyPartition(ctx context.Context, s logscan.Source, o VerifyOptions) (VerifyReport, error) {
	v := newVerifier(ctx, s, o)
	if !s.Clean {
		v.walk.Gone = v.deletedMeanwhile
	}
	for _, step := range []func() error{v.overlay, v.list, v.readFiles, v.run} {
		if err := step(); err != nil {
			return v.report, fmt.Errorf("verify %s: %w", s.Partition, err)
		}
	}
	return v.report, nil
}

// verifyOpen checks the files of an open log up to its end, and compares its state in memory with
// a replay.
func verifyOpen(ctx context.Context, s logscan.Source, m verifyMemory) (VerifyReport, error) {
	v := newVerifier(ctx, s, VerifyOptions{})
	v.walk.Listing, v.epochs.entries, v.memory = m.Listing, m.Epochs, &m
	err := v.run()
	return v.report, err
}

// verifyMemory is the state of an open log at one moment.
type verifyMemory struct {
	Listing   *segment.Listing // segments with the sizes of their batches, and snapshots
	Epochs    []checkpoint.EpochEntry
	Producers []byte // a snapshot at End
	End       int64
}

// overlay makes the verifier read the log as it will be after recovery, which writes the contents
// of journal and write buffer to the segments.
func (v *verifier) overlay() (err error) {
	if v.src, err = v.src.Overlay(); v.foreign(err) {
		v.src.Pieces, v.src.Journaled = nil, false
		return nil
	}
	return err
}

// foreign reports whether an error is about another program that wrote to the log, and adds a
// finding.
func (v *verifier) foreign(err error) bool {
	other, ok := errors.AsType[*ForeignWriterError](err)
	if ok {
		v.addFinding(finding(SeverityDamage, FindingMemory, other.File, other.Pos, other.Offset,
			"another program wrote where oncelog keeps a batch that is not in its segment yet: "+other.Reason))
	}
	return ok
}

// list lists the directory. It tries again if files are removed meanwhile.
func (v *verifier) list() (err error) {
	const tries = 20
	for try := 1; ; try++ {
		v.walk.Listing, err = segment.List(v.src.FS, v.src.Dir)
		if v.src.Clean || try == tries || !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if _, e := v.src.FS.Stat(v.src.Dir); e != nil {
			return err
		}
	}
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
	if err := ctxlock.Lock(ctx, &l.maintainMu); err != nil {
		return err
	}
	defer l.maintainMu.Unlock()
	if l.closed.Load() {
		return ErrClosed
	}
	src := logscan.Source{FS: l.o.FS, Dir: l.o.Dir, Partition: l.o.Partition, Points: l.points(), Gaps: l.gaps.source.Gaps}
	src.Gaps.Compacted = src.Gaps.Compacted || l.config.Load().Compact
	if !l.gapless() {
		src.Gaps.Scope = logscan.GapsAnywhere
	}
	m := verifyMemory{Listing: segment.SnapshotsOnly(l.o.Dir, l.snapshots)}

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
	m.Producers, m.End, m.Epochs = l.table.AppendSnapshot(nil), l.logEnd.Load(), l.epochs.stored()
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
	report, err := verifyOpen(ctx, src, m)
	if err != nil {
		return fmt.Errorf("check %s: %w", src.Partition, err)
	}
	return report.Err()
}

// verifier is one run of Verify, and the Visitor of its walk. Not safe for concurrent use.
type verifier struct {
	ctx    context.Context
	src    logscan.Source
	vo     VerifyOptions
	report VerifyReport

	walk   logscan.Walk
	point  int64         // below this offset everything must be consistent
	memory *verifyMemory // nil: not an open log

	follow  follow
	indexes *indexCheck // of the current segment
	epochs  epochCheck
	records recordCheck
	replay  replay

	compacted bool      // known from the options, or detected
	excused   []Finding // findings that are damage unless the partition turns out to be compacted
	least     Severity  // when the report is full: all its findings are at least this severe
}

func newVerifier(ctx context.Context, s logscan.Source, o VerifyOptions) *verifier {
	if o.FindingsMax <= 0 {
		o.FindingsMax = DefaultFindingsMax
	}
	v := &verifier{ctx: ctx, src: s, vo: o, point: s.Durable(), compacted: o.Compacted || s.Gaps.Compacted}
	v.walk = logscan.Walk{Source: &v.src, Visitor: v}
	v.epochs.last = batch.None
	v.report.Partition = s.Partition
	return v
}

// run walks the segments and completes the report.
func (v *verifier) run() error {
	v.checkHead()
	v.start()
	end, err := v.walk.Run()
	if v.foreign(err) {
		end.Offset, v.follow.unsure = v.follow.next, true
	} else if err != nil {
		return err
	}
	v.reportCuts(end.Cuts)
	if err := v.replay.finish(v, end.Offset); err != nil {
		return err
	}
	v.conclude(&end)
	return nil
}

// severityAt returns the severity of an inconsistency at offset: damage below the recovery point,
// otherwise as given.
func (v *verifier) severityAt(offset int64, otherwise Severity) Severity {
	if offset < v.point {
		return SeverityDamage
	}
	return otherwise
}

// addFinding adds a finding.
func (v *verifier) addFinding(f Finding) {
	switch f.Severity {
	case SeverityDamage:
		v.report.Damage++
	case SeverityWarning:
		v.report.Warnings++
	default:
		v.report.Notes++
	}
	kept := v.report.Findings
	if len(kept) < v.vo.FindingsMax {
		v.report.Findings = append(kept, f)
		return
	}
	// Replace a less severe one, so that many notes do not hide damage.
	if f.Severity <= v.least {
		return
	}
	least := slices.IndexFunc(kept, func(k Finding) bool { return k.Severity < f.Severity })
	if least < 0 {
		v.least = f.Severity
		return
	}
	v.report.Findings = append(slices.Delete(kept, least, least+1), f)
}

// findUnlessCompacted adds a finding that is normal in a compacted partition.
func (v *verifier) findUnlessCompacted(f Finding) {
	if v.src.Gaps.None() {
		v.addFinding(f)
		return
	}
	if !v.compacted && len(v.excused) < v.vo.FindingsMax {
		v.excused = append(v.excused, f)
	}
}

// finding returns a Finding. pos and offset are -1 if they do not apply.
func finding(s Severity, kind, file string, pos, offset int64, text string) Finding {
	return Finding{Severity: s, Kind: kind, File: file, Pos: pos, Offset: offset, Text: text}
}
