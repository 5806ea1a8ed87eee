package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/ctxlock"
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
// log; the recorded points with the log end. It does not rely on the checks of Load. It writes
// nothing, takes no lock, and works on directories that are in use or were left by a crash.
// Idle producers do not expire.
//
// Of o it uses FS, Dir, Partition, Config.Compact, OwnOnly, Clean, Points, and the parts of the
// log in journal and write buffer: Pieces, Journaled, JournalEnd. An inconsistency below the
// recovery point is damage, or anywhere if o.Clean is set. Above it, it is a normal consequence
// of a crash and reported as a note, or as a warning if whole batches follow.
//
// An error means that Verify could not finish: an error of the file system,
// batch.ErrLegacyMagic for a log in a format older than record batches, or the error of ctx.
// The report has what was found until then.
func Verify(ctx context.Context, o Options, vo VerifyOptions) (VerifyReport, error) {
	o = o.withDefaults()
	v := newVerifier(ctx, o, vo)
	if err := v.overlayPieces(); err != nil {
		return v.report, fmt.Errorf("verify %s: %w", o.Partition, err)
	}
	listing, err := v.list()
	if err != nil {
		return v.report, fmt.Errorf("verify %s: %w", o.Partition, err)
	}
	v.segments, v.snapshotPath = listing.Segments, listing.SnapshotPath
	v.replay.pending = listing.Snapshots
	if err := v.readFiles(); err != nil {
		return v.report, fmt.Errorf("verify %s: %w", o.Partition, err)
	}
	if err := v.run(); err != nil {
		return v.report, fmt.Errorf("verify %s: %w", o.Partition, err)
	}
	v.checkJournaled()
	for _, f := range o.orphans(listing, v.report.LogStart, v.report.LogEnd) {
		v.addFinding(Finding{Severity: SeverityDamage, Kind: FindingOffsets, File: f.Paths[segment.KindLog], Offset: f.Base, Text: errOrphan.Error()})
	}
	return v.report, nil
}

// list lists the directory. It tries again if files are removed meanwhile.
func (v *verifier) list() (*segment.Listing, error) {
	const tries = 20
	for try := 1; ; try++ {
		l, err := segment.List(v.o.FS, v.o.Dir)
		if v.o.Clean || try == tries || !errors.Is(err, fs.ErrNotExist) {
			return l, err
		}
		if _, e := v.o.FS.Stat(v.o.Dir); e != nil {
			return l, err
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
	o := l.o
	o.Clean, o.Points = false, l.points()
	v := newVerifier(ctx, o, VerifyOptions{Compacted: l.config.Load().Compact})

	l.appendMu.Lock()
	for i, s := range l.view.Load().segments {
		f := segment.SegmentFiles{Base: s.Base, Size: s.Size()}
		for k := segment.KindLog; k < segment.KindSnapshot; k++ {
			f.Paths[k] = s.Path(k)
		}
		if i < len(l.view.Load().segments)-1 && s.Unsealed() {
			v.point = min(v.point, s.Base) // its indexes are not written yet
		}
		v.segments = append(v.segments, f)
	}
	v.memory, v.memoryEnd = l.table.AppendSnapshot(nil), l.logEnd.Load()
	v.epochs.entries = l.epochs.stored()
	l.appendMu.Unlock()
	thaw()

	for i := range v.segments {
		f := &v.segments[i]
		for k := segment.KindOffsetIndex; k < segment.KindSnapshot; k++ {
			if _, err := o.FS.Stat(f.Paths[k]); errors.Is(err, fs.ErrNotExist) {
				f.Paths[k] = ""
			}
		}
	}
	v.replay.pending = l.snapshots
	v.snapshotPath = segment.SnapshotsOnly(o.Dir, l.snapshots).SnapshotPath
	if err := v.run(); err != nil {
		return fmt.Errorf("check %s: %w", o.Partition, err)
	}
	return v.report.Err()
}

// verifier is one run of Verify. Not safe for concurrent use.
type verifier struct {
	ctx    context.Context
	o      Options
	vo     VerifyOptions
	report VerifyReport

	// What is checked.
	segments     []segment.SegmentFiles
	snapshotPath func(offset int64) string
	kept         []int64 // see keptOffsets
	point        int64   // below this offset everything must be consistent
	memory       []byte  // of an open log: a snapshot of its producer state at memoryEnd
	memoryEnd    int64   // -1: not an open log

	follow  follow
	epochs  epochCheck
	records recordCheck
	replay  replay

	compacted bool      // known from the options, or detected
	excused   []Finding // findings that are damage unless the partition turns out to be compacted
	least     Severity  // when the report is full: all its findings are at least this severe
}

func newVerifier(ctx context.Context, o Options, vo VerifyOptions) *verifier {
	vo.FindingsMax = orDefaultInt(vo.FindingsMax, DefaultFindingsMax)
	v := &verifier{ctx: ctx, o: o, vo: vo, memoryEnd: -1}
	v.epochs.last = batch.None
	v.report.Partition = o.Partition
	v.compacted = vo.Compacted || o.Config.Compact || o.Partition.Internal()
	v.point = o.Points.RecoveryPoint
	if o.Clean {
		v.point = math.MaxInt64
	}
	return v
}

func orDefaultInt(n, otherwise int) int {
	if n <= 0 {
		return otherwise
	}
	return n
}

// run scans the segments and completes the report.
func (v *verifier) run() error {
	v.checkHead()
	v.start()
	for i := range v.segments {
		stop, err := v.segment(i)
		if err != nil {
			return err
		}
		if stop {
			break
		}
	}
	if err := v.replay.finish(v); err != nil {
		return err
	}
	v.conclude()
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
	if v.o.OwnOnly {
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
