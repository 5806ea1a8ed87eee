package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// This file raises log starts. Recording one rewrites files that list all partitions of the store, so
// the logs of a pass go through these steps together:
//
//	choose   each log decides on its start, and becomes durable up to there
//	announce the store sees the records below the new starts for the last time
//	commit   a leader commits all starts, which readers see from then on
//	enter    each log enters points with its start
//	write    one rewrite of the files makes them durable
//	finish   readers see the start, and the segments below it are removed
//
// No log stays locked between two steps, because the journal may need its checkpoint.

// sharedCheckpoints are Checkpoints that can record the points of many logs with one write.
type sharedCheckpoints interface {
	Set(TopicPartition, Points)
	Write(ctx context.Context, marks bool) error
}

// noStart is the choice of a log that has nothing to do.
const noStart = -1

// startMove is the part of one log in a pass.
type startMove struct {
	log    *Log
	start  int64
	config *Config // by which retention has chosen the start; nil if retention has not
	cut    Event   // reported at the end, if its Count is not 0
	points Points  // that were entered

	generation *frontier.Generation // in which the start was chosen

	removed int // segments
	err     error
}

// errRewound ends a move whose start was chosen before Rewind or Reset removed the records below it. The pass then
// chooses again.
var errRewound = errors.New("log: the log was rewound during a deletion")

// isRewound reports whether the move must end with errRewound. The caller must hold maintainMu.
func (m *startMove) isRewound() bool {
	m.log.maintainMu.AssertHeld()
	return frontier.Target{Offset: m.start, Generation: m.generation}.IsTruncated()
}

// startPass raises the starts of some logs of one store.
type startPass struct {
	// each calls do for 0 to n-1, possibly in parallel. nil: there is one log.
	each func(n int, do func(i int))
	// choose returns the new start of the i-th log, or noStart. It is called with maintainMu held.
	choose func(i int, m *startMove) (int64, error)
}

// run runs the pass, and returns the outcome for each log.
func (p startPass) run(ctx context.Context, logs []*Log) []startMove {
	if p.each == nil {
		p.each = func(_ int, do func(int)) { do(0) }
	}
	all, waiting := make([]startMove, len(logs)), make([]int, len(logs))
	for i, l := range logs {
		all[i].log, waiting[i] = l, i
	}
	for limit := int64(1); len(waiting) > 0; limit *= 2 {
		var moves []*startMove
		moves, waiting = p.prepare(ctx, all, waiting, limit)
		afterDeletion := announceStarts(ctx, moves)
		p.complete(ctx, slices.DeleteFunc(moves, (*startMove).isOutdated))
		afterDeletion()
		for i := range all {
			if all[i].err == errRewound {
				all[i] = startMove{log: logs[i]}
				waiting = append(waiting, i)
			}
		}
	}
	for _, l := range logs {
		l.regainSpare()
	}
	return all
}

// prepare runs the first step for the logs at some places of all. That step takes space, and only the last
// one frees any. During a shortage it therefore stops after limit moves, and returns the places that are left.
func (p startPass) prepare(ctx context.Context, all []startMove, places []int, limit int64) (moves []*startMove, left []int) {
	var begun atomic.Int64
	var oneAtATime sync.Mutex
	skipped := make([]bool, len(places))
	p.each(len(places), func(k int) {
		m := &all[places[k]]
		m.err = ctx.Err() // A lock that is free would not notice the end of ctx.
		if m.err != nil {
			return
		}
		if w := m.log.o.Workers; w != nil && w.room.IsShort() {
			oneAtATime.Lock()
			defer oneAtATime.Unlock()
			if skipped[k] = begun.Load() >= limit; skipped[k] {
				return
			}
		}
		m.err = cleaning{m.log}.locked(ctx, func() (err error) {
			if m.start, err = p.choose(places[k], m); err != nil || m.start == noStart {
				return err
			}
			m.generation = m.log.front.Generation()
			begun.Add(1)
			return m.log.syncBelow(ctx, m.start)
		})
	})
	for k, i := range places {
		if m := &all[i]; skipped[k] {
			left = append(left, i)
		} else if m.err == nil && m.start != noStart {
			moves = append(moves, m)
		}
	}
	return moves, left
}

// announceStarts passes the starts that will rise to the store, and returns the function to call after the deletion. It
// leaves out the state topics, because the store may write to those meanwhile.
func announceStarts(ctx context.Context, moves []*startMove) (after func()) {
	starts := map[TopicPartition]int64{}
	for _, m := range moves {
		o := &m.log.o
		rises := m.start > m.log.front.LogStart() && !m.isOutdated()
		if rises && o.host.BeforeStarts != nil && !o.Partition.Internal() {
			starts[o.Partition] = m.start
		}
	}
	if len(starts) == 0 {
		return func() {}
	}
	return moves[0].log.o.host.BeforeStarts(ctx, starts)
}

// complete runs the other steps.
func (p startPass) complete(ctx context.Context, moves []*startMove) {
	commitStarts(moves)
	moves = slices.DeleteFunc(moves, func(m *startMove) bool { return m.err != nil })
	recordStarts(ctx, moves)
	moves = slices.DeleteFunc(moves, func(m *startMove) bool { return m.err != nil })
	p.eachOf(moves, func(m *startMove) { m.err = m.finish(ctx) })
}

// isOutdated reports whether the limits of retention have changed since it chose the start, which can
// be long ago in a large store.
func (m *startMove) isOutdated() bool {
	if m.config == nil {
		return false
	}
	age, bytes := m.config.retention()
	ageNow, bytesNow := m.log.config.Load().retention()
	return age != ageNow || bytes != bytesNow
}

func (p startPass) eachOf(moves []*startMove, do func(*startMove)) {
	if len(moves) > 0 {
		p.each(len(moves), func(i int) { do(moves[i]) })
	}
}

// commitStarts commits the starts that rise, if the logs are those of a cluster node.
func commitStarts(moves []*startMove) {
	if len(moves) == 0 || moves[0].log.o.role == nil {
		return
	}
	var rising []*startMove
	var starts []quorum.LogStart
	for _, m := range moves {
		if o := &m.log.o; m.start > m.log.front.LogStart() {
			rising = append(rising, m)
			starts = append(starts, quorum.LogStart{Key: wal.Key{Topic: o.host.TopicID, Partition: o.Partition.Index}, Offset: m.start})
		}
	}
	if len(rising) == 0 {
		return
	}
	err := rising[0].log.o.role.RaiseStarts(starts, func() {
		for _, m := range rising {
			m.log.maintainMu.Lock()
			m.log.removal.show(m.start)
			m.log.maintainMu.Unlock()
		}
	})
	for _, m := range rising {
		m.err = err
	}
}

// recordStarts makes the starts durable in the checkpoint files.
func recordStarts(ctx context.Context, moves []*startMove) {
	if len(moves) == 0 {
		return
	}
	shared, _ := moves[0].log.o.host.Checkpoints.(sharedCheckpoints)
	if len(moves) == 1 {
		shared = nil
	}
	var entered []*startMove
	for _, m := range moves {
		m.err = cleaning{m.log}.locked(ctx, func() error { return m.enter(ctx, shared) })
		if m.err == nil {
			entered = append(entered, m)
		}
	}
	if shared == nil {
		return
	}
	if err := shared.Write(ctx, false); err != nil {
		for _, m := range entered {
			m.log.maintainMu.Lock()
			if m.err = m.withdraw(vfs.NoSpace(err)); !m.log.life.is(stageClosed) {
				shared.Set(m.log.o.Partition, m.log.points())
			}
			m.log.maintainMu.Unlock()
		}
	}
}

// enter enters points with the new start. If shared is nil, it also writes them. The caller must hold
// maintainMu.
func (m *startMove) enter(ctx context.Context, shared sharedCheckpoints) error {
	m.log.maintainMu.AssertHeld()
	l := m.log
	if m.isRewound() {
		return errRewound
	}
	l.removal.entered = append(l.removal.entered, m.start)
	m.points = l.points()
	if shared != nil {
		shared.Set(l.o.Partition, m.points)
		return nil
	}
	if err := l.withSpare(func() error { return l.record(ctx, m.points) }); err != nil {
		return m.withdraw(err)
	}
	return nil
}

// withdraw takes the start out of later points, and returns the error for its cause. The caller must
// hold maintainMu.
func (m *startMove) withdraw(cause error) error {
	m.log.maintainMu.AssertHeld()
	m.log.removal.forget(m.start)
	return fmt.Errorf("record the log start %d: %w", m.start, cause)
}

// finish shows the start, which is durable, and removes the segments below it.
func (m *startMove) finish(ctx context.Context) error {
	l := m.log
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if m.isRewound() { // Only Reset can have done that, and it has forgotten the start.
		return errRewound
	}
	l.removal.forget(m.start)
	l.removal.show(m.start)
	if m.cut.Count > 0 {
		l.event(m.cut)
	}
	if err := l.writable(); err != nil {
		return err
	}
	if m.config != nil && ctx.Err() != nil { // the store is closing, and the next one removes the segments
		return ctx.Err()
	}
	if l.checkpoints() != nil {
		l.markRecorded, l.markOffered = max(l.markRecorded, m.points.HighWatermark), max(l.markOffered, m.points.HighWatermark)
		l.recorded.Store(max(l.recorded.Load(), min(m.points.RecoveryPoint, l.recoveryPoint)))
	}
	l.removal.finished = max(l.removal.finished, m.start)
	l.epochs.TruncateStart(m.start)
	// Without the points, only the leader epochs show that the segments below are not lost. Earlier releases do not
	// read a log's own points, but that is no reason to leave a disk full.
	if l.o.host.Checkpoints == nil && l.needsCheckpointFor(m.start) {
		err := l.epochs.Write(l.o.FS, l.o.Dir)
		mayWait := l.alone.points != nil && vfs.IsShortage(err)
		if err != nil && !mayWait {
			return fmt.Errorf("write the leader epochs from %d on: %w", m.start, err)
		}
	}
	before := len(l.view.Load().segments)
	err := l.removal.below(m.start)
	m.removed = max(before-len(l.view.Load().segments), 0)
	if err == nil && m.removed > 0 && !l.o.isInStore() && m.start == l.front.LogEnd() {
		return l.releasePrepared()
	}
	return err
}

// deleteBelow chooses the start for DeleteRecords.
func (m *startMove) deleteBelow(offset int64, superseded bool) (int64, error) {
	l := m.log
	if c := l.config.Load(); c.Compact && !c.Delete && !superseded {
		return noStart, ErrNotDeletable
	}
	f := l.Frontiers()
	if offset == -1 {
		offset = f.HighWatermark
	}
	if offset < 0 || offset > f.HighWatermark {
		return noStart, &OffsetError{Requested: offset, LogStart: f.LogStart, LogEnd: f.HighWatermark}
	}
	if offset <= f.LogStart {
		return noStart, nil
	}
	m.cut = Event{Kind: EventTransactionCut, To: offset}
	for _, t := range l.Ongoing() {
		if t.First >= offset || superseded {
			break
		}
		if m.cut.Count++; m.cut.Count == 1 {
			m.cut.From = t.First
		}
	}
	return offset, l.rollIfMostlyDeleted(offset)
}

// retain chooses the start for Retain.
func (m *startMove) retain() (int64, error) {
	l := m.log
	if l.remote(l.view.Load().segments) {
		return noStart, nil // only the owner of the remote store knows the age and size of what it has
	}
	m.config = l.config.Load()
	age, bytes := m.config.retention()
	start, all, err := l.retained(age, bytes)
	if err != nil {
		return noStart, err
	}
	if all {
		// All segments are removed, and the log continues in a new one. Check the size
		// and age again only if records were appended meanwhile, because sealing has
		// changed the time of the file. On a full disk the roll or the sealing can fail, and
		// removing the segments is what makes room for them.
		if err := l.rollForRetention(); err != nil && !errors.Is(err, ErrNoSpace) {
			return noStart, err
		}
		if segments := l.view.Load().segments; segments[len(segments)-1].Base != start {
			if start, _, err = l.retained(age, bytes); err != nil {
				return noStart, err
			}
		}
	}
	if start > l.front.LogStart() {
		return start, nil
	}
	return l.removal.unfinished(), nil
}

// sweep chooses the present start, if it is not recorded yet or has whole segments below it.
func (m *startMove) sweep() (int64, error) {
	l := m.log
	if f := l.Frontiers(); f.LogStart == f.LogEnd && l.removal.isPending() { // so that the last segment can go too
		if err := l.rollForRetention(); err != nil && !errors.Is(err, ErrNoSpace) {
			return noStart, err
		}
	}
	return l.removal.unfinished(), nil
}

// DeleteAll does the same as Log.DeleteRecords for logs of one store, with one offset for each. each
// calls do for 0 to n-1, and may do so in parallel. It returns an error or nil for each log.
func (inside) DeleteAll(ctx context.Context, logs []*Log, offsets []int64, each func(n int, do func(i int))) []error {
	return errorsOf(startPass{each, func(i int, m *startMove) (int64, error) { return m.deleteBelow(offsets[i], false) }}.run(ctx, logs))
}

// RetainAll is to Log.Retain what DeleteAll is to Log.DeleteRecords.
func (inside) RetainAll(ctx context.Context, logs []*Log, each func(n int, do func(i int))) []error {
	return errorsOf(startPass{each, func(_ int, m *startMove) (int64, error) { return m.retain() }}.run(ctx, logs))
}

// SweepAll records the present starts of logs and removes the segments below them, as DeleteAll does.
// With secure it also moves the recorded recovery points beyond first segments that have deleted
// records, so that replacing those needs no further rewrite of the checkpoint files.
func (inside) SweepAll(ctx context.Context, logs []*Log, secure bool, each func(n int, do func(i int))) []error {
	return errorsOf(startPass{each, func(_ int, m *startMove) (int64, error) {
		l := m.log
		chosen, err := m.sweep()
		start, segments := l.front.LogStart(), l.view.Load().segments
		if secure && len(segments) > 1 && segments[0].Base < start && l.recorded.Load() < segments[1].Base {
			chosen = start
		}
		return chosen, err
	}}.run(ctx, logs))
}

func errorsOf(moves []startMove) []error {
	errs := make([]error, len(moves))
	for i := range moves {
		errs[i] = moves[i].err
	}
	return errs
}

// ApplyStart raises the log start to a committed one, and touches no file: the Raft log has the entry
// until a checkpoint has recorded the start. SweepAll removes the segments. The journal must have been
// flushed. fits is false if the log ends before the start.
func (in inside) ApplyStart(ctx context.Context, start int64) (fits bool, err error) {
	l := in.Of
	if err := wait.Lock(ctx, &l.maintainMu); err != nil {
		return true, err
	}
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil {
		return true, err
	}
	if end := l.front.HighWatermark(); start > end {
		return false, fmt.Errorf("%w: log start %d, the log ends at %d", ErrUnexpectedOffset, start, end)
	}
	l.removal.show(start)
	return true, nil
}
