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
	"github.com/oncelog/oncelog/internal/topic"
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

// Finding is one result of Verify.
type Finding struct {
	Severity Severity
	Kind     string // one of the Finding constants
	File     string
	Pos      int64 // byte position in File, -1: none
	Offset   int64 // log offset, -1: none
	Text     string
}

// VerifyOptions of Verify.
type VerifyOptions struct {
	// Compacted is set if the partition is or was compacted. Then its offsets may have gaps,
	// and its indexes and snapshots may refer to batches that are gone. Verify also detects
	// compaction itself if the batches show it.
	Compacted bool
	// LogStart reads the recorded log start again, for a directory that may be in use; nil:
	// that in Options.Points is used.
	LogStart func() int64
	// FindingsMax is how many findings are kept; all are counted. 0: 1000.
	FindingsMax int
	// Progress is called with the number of bytes read since the last call; nil: it is not
	// called.
	Progress func(bytes int64)
}

// DefaultFindingsMax is the default of VerifyOptions.FindingsMax.
const DefaultFindingsMax = 1000

// VerifyReport is the result of Verify.
type VerifyReport struct {
	Partition topic.Partition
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
