package log

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/log/internal/snapshots"
)

// loader opens a log: Load builds its state in memory from a plan, and Recover changes the files
// as the plan says. Afterwards the log drops it. The log's maintainMu guards it.
type loader struct {
	log    *Log
	given  Options        // as the caller has passed them, with their defaults
	source logscan.Source // with the files as they are on the disk
	plan   *logscan.Plan
	pieces []wal.Piece // that have to be written into the segments,
	wrote  bool        // until this is set; then those that were written

	pointsFile *logdir.PointsFile // see Options.storedSource

	followed []*replayed // during the walk
	bad      []int64     // unusable producer snapshots, which Recover removes
	events   []Event     // reported when the log is open

	badIdleTimes bool // Recover removes their file
	isShed       bool // the last segment has lost its index files since Load

	isCut  bool     // cutFiles has run
	cutErr error    // its result
	result Recovery // so far

	pace       pace
	idle       bool // see checkIdle
	timesEnded bool // the log is idle, and its time index has the entry that closing adds
}

// opening is what a log remembers of the time when it was opened.
type opening struct {
	start, end int64 // of the log
	asLeft     bool  // Recover found all files as a clean stop leaves them; guarded by appendMu
	behind     bool  // Recover went at deferData
	unindexed  bool  // the log is new, and Recover has left its empty indexes to Close
}

// Load reads a log and decides what recovery has to do. It changes nothing on the disk. With Options.ReadOnly the
// log can be read at once, as it would be after recovery. Otherwise call Recover next. Most programs use Open, which
// does both and also maintains the log.
//
// The log stores its points in its directory, unless the caller keeps them and sets Options.Points, Options.Clean or
// Options.Checkpoints. A log from Load moves its recovery point only in Checkpoint, DeleteRecords, Retain and Close.
//
// Load returns a *CorruptionError for damage below the recovery point, batch.ErrLegacyMagic for a log in a format
// older than record batches, ErrInvalidOptions, and the errors of the file system.
func Load(o Options) (*Log, error) {
	if err := o.Config.validate(); err != nil {
		return nil, fmt.Errorf("load %s: %w: %w", o.name(), ErrInvalidOptions, err)
	}
	l, err := load(o)
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", o.name(), err)
	}
	return l, nil
}

// loadTries is how often a log is read whose writer keeps removing records meanwhile.
const loadTries = 20

// load is Load for valid options.
func load(o Options) (*Log, error) {
	o = o.withDefaults()
	for try := 1; ; try++ {
		source, file, err := o.storedSource()
		if err != nil {
			return nil, err
		}
		l, err := loadFrom(o, source, file)
		if try == loadTries || !o.isOvertaken(source.Points, err) {
			return l, err
		}
		if err == nil {
			_ = l.abandon() // Nothing was written.
		}
	}
}

// isOvertaken reports whether another process has removed parts of a read-only log since its points were read.
// They would then look like damage, or cause loadErr.
func (o *Options) isOvertaken(before Points, loadErr error) bool {
	if !o.ReadOnly || o.isInStore() {
		return false
	}
	if errors.Is(loadErr, io.EOF) || errors.Is(loadErr, io.ErrUnexpectedEOF) || errors.Is(loadErr, fs.ErrNotExist) {
		return true // A file was trimmed or removed after it was listed.
	}
	now, _, err := o.storedSource()
	return err == nil && (now.Points.LogStart > before.LogStart || now.Points.RecoveryPoint < before.RecoveryPoint)
}

func loadFrom(o Options, source logscan.Source, pointsFile *logdir.PointsFile) (*Log, error) {
	l := &Log{o: o, refusals: o.Refusals}
	l.o.Points = source.Points
	l.o.Clean = source.Clean
	l.config.Store(&l.o.Config)
	l.indexed = map[int64]int64{}
	l.advance.init(l)
	l.maintainMu.unlocked, l.flushMu.flushDetached = l.deliver, l.flushDetached
	l.sleepers.New, l.jobs = newSleeper, l.o.Workers.jobsOf(l)
	l.env = &segment.Environment{FS: l.o.FS, Dir: l.o.Dir, Files: l.o.Files, IndexIntervalBytes: l.o.Config.IndexIntervalBytes,
		SyncLog: l.syncIdle, Txns: l.rebuildTxns, Rebuilt: l.indexRebuilt, Buffered: l.o.Backing != nil, Topic: l.o.TopicID, Partition: l.o.Partition.Index}
	l.snapshots, l.removal.log = snapshots.In(l.env), l
	p := &loader{log: l, given: o, source: source, pointsFile: pointsFile}
	l.o.Pieces, l.o.References, l.o.entries = nil, nil, nil
	source.Pieces, source.References, source.Entries = nil, nil, nil
	l.gaps.source = source
	l.tier.log = l
	l.tier.on.Store(p.source.Gaps.OwnTier)
	if err := p.load(); err != nil {
		return nil, joinClose(err, l.view.Load())
	}
	if !l.o.ReadOnly {
		l.loader = p
		return l, nil
	}
	p.report()
	for _, d := range p.plan.Damage {
		l.gaps.damage = append(l.gaps.damage, &d.CorruptionError)
	}
	return l, nil
}

func (p *loader) report() {
	for _, e := range p.events {
		p.log.event(e)
	}
}

func (p *loader) load() error {
	l := p.log
	over, err := p.source.Overlay()
	if err != nil {
		return err
	}
	// Until Recover has written the pieces, all reads see them in their places.
	l.o.FS, l.env.FS, p.pieces = over.FS, over.FS, over.Pieces
	options := logscan.PlanOptions{IndexIntervalBytes: l.o.Config.IndexIntervalBytes, ReadAround: l.o.ReadAround}
	if !l.o.Clean { // otherwise there is a snapshot at the end
		options.Follower = p
	}
	if !l.o.ReadOnly { // otherwise another process may change the bytes after their check
		options.Windows = l.o.Files
	}
	if p.plan, err = logscan.NewPlan(&over, options); err != nil {
		return err
	}
	if err := p.checkCommitted(); err != nil {
		return err
	}
	if err := p.checkStart(); err != nil {
		return err
	}
	if l.o.ReadOnly {
		l.env.Listed = p.plan.Listing
	}
	start, end := p.plan.Start, p.plan.Offset
	if f := &p.plan.Epochs; f.Err != nil && !errors.Is(f.Err, fs.ErrNotExist) {
		p.events = append(p.events, Event{Kind: EventIndexRebuilt, File: f.Path, Err: f.Err})
	}
	for _, x := range p.plan.Rebuilt {
		p.events = append(p.events, Event{Kind: EventIndexRebuilt, File: x.File, From: x.Base, Err: x.Err})
	}
	if p.plan.PointBeyond {
		p.events = append(p.events, Event{Kind: EventPointBeyondEnd, From: end, To: l.o.Points.RecoveryPoint})
	}
	if err := p.openSegments(); err != nil {
		return err
	}
	l.front.SetStart(start)
	if err := p.loadEpochs(over.Gaps.Settled); err != nil {
		return err
	}
	if err := p.loadProducers(); err != nil {
		return err
	}
	p.restoreIdleTimes()
	if (l.o.Clean || over.Gaps.Settled) && !over.Gaps.None() {
		l.gaps.source.Gaps.Kept, l.gaps.source.Gaps.Settled = logscan.KeptOffsets(l.table), true
	}
	l.opening = opening{start: start, end: end}
	l.swaps.rewritten.Store(min(over.Gaps.Rewritten, end))
	l.startFrontiers(end)
	return nil
}

// checkStart returns an error if recovery would delete all records because of a log start that the log has never
// reached. A read-only log gets the error too, because readers would otherwise take it for empty.
func (p *loader) checkStart() error {
	o, plan := &p.log.o, p.plan
	isReplica := o.Replicated || o.role != nil
	hasBytes := func(f segment.SegmentFiles) bool { return f.Size > 0 }
	if !plan.Emptied || isReplica || !p.source.IsStartUnreached() || !slices.ContainsFunc(plan.Listing.Segments, hasBytes) {
		return nil
	}
	return &CorruptionError{File: o.Dir, Pos: -1, Offset: plan.Start, ReadableFrom: -1, Err: logscan.ErrStartBeyondEnd}
}

// openSegments builds the list of segments for readers.
func (p *loader) openSegments() error {
	l, v, open := p.log, &view{}, segment.ContinueLater // Recover replaces these segments
	if l.o.ReadOnly {                                   // another process may remove the files
		open = segment.Continue
	}
	for _, f := range p.plan.Sealed {
		v.segments = append(v.segments, segment.OpenSealed(l.env, f))
	}
	for _, w := range p.plan.Walked {
		s, err := open(l.env, w.Files, w.Indexer, w.Txns, w.End.Pos, l.o.Config.SegmentBytes, false)
		if err != nil {
			return joinClose(err, v)
		}
		v.segments = append(v.segments, s)
	}
	for _, s := range v.segments {
		s.Outcomes.Store(&unknownOutcomes)
	}
	l.view.Store(v)
	return nil
}

func (l *Log) indexRebuilt(file string, cause error) {
	l.metrics.indexFallbacks.Add(1)
	l.event(Event{Kind: EventIndexRebuilt, File: file, Err: cause})
	l.scheduleIndexes()
}

// startFrontiers sets the frontiers of a loaded log. All of it is visible, unless the log is
// replicated.
func (l *Log) startFrontiers(end int64) {
	l.front.Init(ruleFor(l.level(), l.o.Replicated), l.loadedHighWatermark(end), end, firstUndecided(l.table))
	l.syncedOffset.Store(end)
	l.recoveryPoint = end
	l.recorded.Store(min(end, l.o.Points.RecoveryPoint))
	l.markRecorded = l.front.HighWatermark()
	l.markOffered = l.markRecorded
}

// loadedHighWatermark returns the initial high watermark of a log that ends at end.
func (l *Log) loadedHighWatermark(end int64) int64 {
	if l.o.Replicated {
		return min(max(l.o.Points.HighWatermark, l.front.LogStart()), end)
	}
	return end
}
