package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Producers returns the state of every producer that the log remembers, in no particular order. Appends wait
// meanwhile, so it is meant for tools.
func (l *Log) Producers() []ProducerInfo {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Collect(l.table.All())
}

// Producer returns the state of the producer with this id. It returns false if the log does not know the id.
func (l *Log) Producer(id int64) (ProducerInfo, bool) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table.Info(id)
}

// Ongoing returns the ongoing transactions, ordered by their first offsets. Appends wait meanwhile, which can
// take milliseconds if there are very many.
func (l *Log) Ongoing() []OngoingTxn {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Collect(l.table.Ongoing())
}

// FirstOngoing returns the ongoing transaction with the lowest first offset, which limits the
// last stable offset, or false if there is none. Its cost does not depend on the number of
// transactions.
func (in inside) FirstOngoing() (first OngoingTxn, open bool) {
	in.Of.appendMu.Lock()
	defer in.Of.appendMu.Unlock()
	for t := range in.Of.table.Ongoing() {
		return t, true
	}
	return first, false
}

// Guard returns the value for AppendOptions.Guard, which a transaction's first batch in this log needs. Get the
// guard, have the coordinator confirm that the partition belongs to the transaction, and then append. Any
// transactional batch or marker of the producer invalidates the guard, so the append fails if the transaction
// has ended in between. To have the partition confirmed, call txn.Coordinator.Enlist if tv2 is set, and
// txn.Coordinator.Verify otherwise.
//
// needed is false if the transaction is already ongoing in this log. Set tv2 for a producer that uses version 2
// of Kafka's transaction protocol.
func (l *Log) Guard(p batch.Producer, baseSequence int32, tv2 bool) (g Guard, needed bool, err error) {
	if err := l.writable(); err != nil {
		return 0, false, err
	}
	now := l.steady()
	l.appendMu.Lock()
	if l.table.HasRoomFor(p.ID) {
		g, needed = l.table.Verify(p, baseSequence, tv2, now)
	} else {
		l.rememberOverLimitLocked(p, baseSequence)
		err = producerstate.ErrTooManyProducers
	}
	l.appendMu.Unlock()
	return g, needed, err
}

// ExpireProducers removes the state of the producers that have been idle for longer than
// Config.ProducerExpiration, and returns their number. A log from Open does this in the background. It works in
// small steps, so that appends wait only briefly.
func (l *Log) ExpireProducers() int {
	idle := l.config.Load().ProducerExpiration
	total := l.removeProducers(idle, l.o.host.Clock.SteadyAgo(idle), expiring)
	if total > 0 {
		l.event(Event{Kind: EventProducersExpired, Count: total})
	}
	return total
}

// LimitProducers makes the producers of the log count for the limit of its store, until the log is closed.
func (in inside) LimitProducers(limit *producerstate.Limit) {
	l := in.Of
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if !l.life.is(stageClosed) {
		l.table.SetLimit(limit)
		l.idle.limit.Store(limit)
	}
}

// ForgetProducers removes the producers that cannot retry a batch and have been idle for a time. before is
// Clock.SteadyAgo of that time. It returns their number.
func (in inside) ForgetProducers(idle time.Duration, before int64) int {
	return in.Of.removeProducers(idle, before, forgetting)
}

// ShedProducers removes the producers that have ended or expired, if the log collects producers. A store calls it after
// StopAppends, because its run may have been too short for ExpireProducers.
func (in inside) ShedProducers(hasEnded func(id int64) bool) {
	l := in.Of
	if !l.collectsProducers() {
		return
	}
	l.ExpireProducers()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.forgotten += l.table.ForgetEnded(hasEnded)
}

// ExpireRefusals forgets the refused batches that will not be sent again, and returns the number of the others.
func (in inside) ExpireRefusals() int {
	l := in.Of
	now := l.steady()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.refusals.Expire(now)
}

// producerRemoval is a way to remove idle producers from a table.
type producerRemoval struct {
	restored func(t *producerstate.Table, idle int64, n int) int           // those that were last seen in an earlier run
	others   func(t *producerstate.Table, now, olderThan int64, n int) int // all others
}

var (
	expiring   = producerRemoval{(*producerstate.Table).ExpireRestored, (*producerstate.Table).ExpireSome}
	forgetting = producerRemoval{(*producerstate.Table).ForgetRestored, (*producerstate.Table).Forget}
)

// removeProducers removes the producers that have been idle for a time. before is Clock.SteadyAgo of that time. It locks
// appends for a limited number of producers at a time, and returns how many it removed.
func (l *Log) removeProducers(idle time.Duration, before int64, remove producerRemoval) (total int) {
	const piece = 1024
	now := l.o.host.Clock.Steady()
	idleAtLoad := idle.Milliseconds() - l.lived()
	if l.idle.loadedAt <= before { // Gaps of the clock within this run count in part, as for all other producers.
		idleAtLoad = 0
	}
	for n := piece; n == piece; total += n {
		l.appendMu.Lock()
		n = remove.restored(l.table, idleAtLoad, piece)
		n += remove.others(l.table, now, now-before, piece-n)
		l.table.Shrink()
		l.forgotten += n
		l.opening.asLeft = l.opening.asLeft && n == 0 // the snapshot at the log end still has them
		l.appendMu.Unlock()
	}
	return total
}

// rememberOverLimitLocked records the batch of a producer for which the store has no room, so that its next batch
// cannot overtake it when there is room again.
func (l *Log) rememberOverLimitLocked(p batch.Producer, baseSequence int32) {
	l.appendMu.AssertHeld()
	l.refusals.AddWithin(l.table.Limit(), &batch.Header{Producer: p, BaseSequence: baseSequence}, l.steady())
}

// refusalsNow returns a copy of the refused batches that the log expects to be sent again, for
// the log that replaces it.
func (l *Log) refusalsNow() producerstate.Refusals {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.refusals.Clone()
}

// rememberRejected records a batch that is not in the log, if its producer will send it again. It returns
// err.
func (l *Log) rememberRejected(r *request, err error) error {
	if r.header.Size != 0 && isRetried(err) {
		l.appendMu.Lock()
		l.rememberRejectedLocked(&r.header)
		l.appendMu.Unlock()
	}
	return err
}

// rememberUncertain records a batch whose outcome is unknown: the log that replaces this one may not have
// it.
func (l *Log) rememberUncertain(r *request) {
	l.appendMu.Lock()
	l.refusals.Add(&r.header, l.steady())
	l.appendMu.Unlock()
}

// rememberRejectedLocked records a batch if the log does not know its producer yet.
func (l *Log) rememberRejectedLocked(h *batch.Header) {
	l.appendMu.AssertHeld()
	if _, known := l.table.Info(h.Producer.ID); !known {
		l.refusals.Add(h, l.steady())
	}
}

// isRetried reports whether admit or the producer tries the same batch again after an error.
func isRetried(err error) bool {
	_, isLack := err.(*lack)
	return isLack || errors.Is(err, ErrNoSpace) || errors.Is(err, ErrLatched) || errors.Is(err, batch.ErrCorrupt) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// idleTimes carries the idle times of producers from one run to the next, in the file segment.IdleName. Without it, a
// log that is opened more often than its producers expire would keep them all.
//
// The file has lengths of running time, and no time of day. So neither downtime nor a wrong clock makes a producer
// older, and a producer that retries after a long downtime is still known. A file that is stale or lost only makes
// producers expire later, so it is never synced. The cost is that producers expire slowly in a program that runs only
// briefly. The timestamps of records cannot serve instead, because they come from clients. The modification time of a
// snapshot would let downtime, a wrong clock or a copy make a producer older, and its retry would be stored twice.
type idleTimes struct {
	// The moment at which the log was loaded.
	loadedAt    int64 // Clock.Steady
	loadedLived int64 // Clock.Lived

	savedAfter atomic.Int64                        // running time from then to the last save, in ms
	hasFile    atomic.Bool                         // the file may exist
	limit      atomic.Pointer[producerstate.Limit] // of the store, or nil
}

// These shares of the time after which a producer can be removed decide when the file is written.
const (
	// A checkpoint first writes it after a hundredth. The intervals then double, up to a tenth of the expiration. So a
	// crash loses at most half of a run, and a long run writes rarely.
	idleFirstShare   = 100
	idleLongestShare = 10
	// Close writes it unless less than a ten-thousandth has passed, so that a brief opening changes no file. If the log
	// collects producers, every run counts.
	idleCloseShare = 10_000
)

// fewProducers is the number of producers that a log may keep without any extra work in Close.
const fewProducers = 16

// collectsProducers reports whether the log has more than a few producers, and this run may have added one.
func (l *Log) collectsProducers() bool {
	if !l.metrics.hasNewRecords.Load() {
		return false
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table.Len() > fewProducers
}

func (l *Log) idlePath() string { return filepath.Join(l.o.Dir, segment.IdleName) }

// lived returns the running time since the log was loaded, in ms.
func (l *Log) lived() int64 { return l.o.host.Clock.Lived() - l.idle.loadedLived }

// shortestIdle returns the idle time after which a producer can be removed at the earliest.
func (l *Log) shortestIdle() time.Duration {
	return l.idle.limit.Load().Shorten(l.config.Load().ProducerExpiration)
}

// restoreIdleTimes gives the loaded producers their idle times. If the file is unusable, they count as just seen.
func (p *loader) restoreIdleTimes() {
	l := p.log
	l.idle.loadedAt = l.o.host.Clock.Steady()
	l.idle.loadedLived = l.o.host.Clock.Lived()
	if l.o.ReadOnly || !p.plan.Listing.HasIdleTimes {
		return
	}
	l.idle.hasFile.Store(true)
	file, err := vfs.ReadFile(l.o.FS, l.idlePath(), logscan.SnapshotMax)
	if err != nil {
		p.events = append(p.events, maintenanceEvent(l.idlePath(), err))
	}
	p.badIdleTimes = !l.table.RestoreIdle(file, p.plan.Offset)
}

// dropIdleTimes removes an unusable file. It could otherwise become valid when the log grows.
func (p *loader) dropIdleTimes() error {
	if !p.badIdleTimes {
		return nil
	}
	p.log.unsyncedNames.Add(1)
	return p.log.removeIdleTimes()
}

// removeIdleTimes removes the file, if there is one.
func (l *Log) removeIdleTimes() error {
	if !l.idle.hasFile.Load() {
		return nil
	}
	if err := l.o.FS.Remove(l.idlePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l.idle.hasFile.Store(false)
	return nil
}

// needsIdleTimes reports whether the log needs a checkpoint to save the idle times of its producers. lived is the
// result of Clock.Lived.
func (l *Log) needsIdleTimes(lived int64) bool {
	lived -= l.idle.loadedLived
	if !l.areIdleTimesDue(lived) {
		return false
	}
	l.appendMu.Lock()
	hasProducers := l.table.Len() > 0
	l.appendMu.Unlock()
	if (hasProducers || l.idle.hasFile.Load()) && l.writable() == nil {
		return true
	}
	l.idle.savedAfter.Store(lived)
	return false
}

// areIdleTimesDue reports whether a checkpoint should write the file, after lived ms of running time.
func (l *Log) areIdleTimesDue(lived int64) bool {
	saved := l.idle.savedAfter.Load()
	first := l.shortestIdle() / idleFirstShare
	longest := l.config.Load().ProducerExpiration / idleLongestShare
	return lived-saved > min(max(saved, first.Milliseconds()), longest.Milliseconds())
}

// saveIdleTimesAtClose is saveIdleTimes for a log that is being closed.
func (l *Log) saveIdleTimesAtClose() {
	least := l.shortestIdle() / idleCloseShare
	if l.collectsProducers() {
		least = 0
	}
	if l.lived()-l.idle.savedAfter.Load() > least.Milliseconds() {
		l.saveIdleTimes()
	}
}

// saveIdleTimes writes the file. After a failure the previous file stays, and an event reports every cause except a
// shortage. The caller must hold maintainMu.
func (l *Log) saveIdleTimes() {
	l.maintainMu.AssertHeld()
	lived := l.lived()
	l.idle.savedAfter.Store(lived)
	var err error
	if file := l.encodeIdleTimes(lived); file == nil {
		err = l.removeIdleTimes()
	} else {
		_, err = l.writeDerived(func() error {
			l.idle.hasFile.Store(true)
			return replaceUnsynced(l.o.FS, l.idlePath(), file)
		})
	}
	if err != nil && !vfs.IsShortage(err) {
		l.reportMaintenance(l.idlePath(), err)
	}
}

// encodeIdleTimes returns the content of the file, or nil if no producer is idle.
func (l *Log) encodeIdleTimes(lived int64) []byte {
	current := l.o.host.Clock.SteadySpan()
	f := producerstate.NewIdleFile(producerstate.Run{Lived: lived, From: current.From, To: current.To}, l.recoveryPoint)
	file := f.Header()
	var piece []byte // so that appends do not wait while the file grows
	for more := true; more; {
		l.appendMu.Lock()
		piece, more = f.Next(piece[:0], l.table, snapshotPiece)
		l.appendMu.Unlock()
		file = append(file, piece...)
	}
	return f.Seal(file)
}

// replaceUnsynced is vfs.Replace without its syncs. A power loss can leave the file with any content.
func replaceUnsynced(fsys vfs.FS, name string, content []byte) error {
	temp := name + ".tmp"
	f, err := fsys.OpenFile(temp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	err = errors.Join(err, f.Close())
	if err == nil {
		err = fsys.Rename(temp, name)
	}
	if err != nil {
		_ = fsys.Remove(temp) // if it stays, the next opening removes it
	}
	return err
}

// producersAt returns the producer state at an offset, from a snapshot and the batches after it.
// The caller must hold maintainMu.
func (l *Log) producersAt(offset int64) (*producerstate.Table, error) {
	l.maintainMu.AssertHeld()
	table, at, err := l.newestSnapshot(l.snapshots.Listing(), l.view.Load().segments[0].Base, offset, func(int64, error) {})
	if err != nil {
		return nil, err
	}
	return table, l.replay(table, at, offset, ignoreCompleted)
}

func ignoreCompleted(producerstate.CompletedTxn) error { return nil }

// newestSnapshot reads the newest usable snapshot at or below offset. It returns an empty table
// and -1 if there is none. It calls bad for a damaged one. A snapshot from before
// the first segment is not usable: because the batches between them are missing, transactions
// would stay ongoing in it forever.
func (l *Log) newestSnapshot(listing *segment.Listing, head, offset int64, bad func(at int64, cause error)) (*producerstate.Table, int64, error) {
	options := producerstate.Options{ProducersMax: l.o.Config.ProducersMax}
	for _, at := range slices.Backward(listing.Snapshots) {
		if at > offset || at < head {
			continue
		}
		b, err := vfs.ReadFile(l.o.FS, listing.SnapshotPath(at), logscan.SnapshotMax)
		if err == nil {
			var t *producerstate.Table
			const idle = 0 // keeps all producers, because their idle time is unknown
			if t, err = producerstate.LoadSnapshot(options, b, l.o.host.Clock.Steady(), idle); err == nil {
				return t, at, nil
			}
		} else if !errors.Is(err, vfs.ErrTooLarge) {
			return nil, -1, err // the file may be valid
		}
		bad(at, err)
	}
	return producerstate.New(options), -1, nil
}

// replay applies the batches of [from, to) to a table and calls done for every transaction that
// ends there.
func (l *Log) replay(t *producerstate.Table, from, to int64, done func(producerstate.CompletedTxn) error) error {
	if from >= to {
		return nil
	}
	v := l.view.Load()
	apply := replayer(t, from, to, l.o.host.Clock.Steady(), done)
	for _, s := range v.segments[max(min(v.find(from), len(v.segments)), 0):] {
		if s.Base >= to {
			break
		}
		h, err := s.Acquire()
		if err != nil {
			return err
		}
		pos := int64(0)
		if from > s.Base {
			pos = s.Seek(h, from)
		}
		if err := errors.Join(l.eachBatch(s, h.File, pos, apply), h.Release()); err != nil {
			return err
		}
	}
	return nil
}

// replayer returns the function for eachBatch that applies the batches of [from, to) to a table,
// and calls done for each transaction that ends.
func replayer(t *producerstate.Table, from, to, now int64, done func(producerstate.CompletedTxn) error) func(batch.Batch) (bool, error) {
	return func(b batch.Batch) (more bool, err error) {
		more = b.BaseOffset() < to
		if !more || b.LastOffset() < from || b.ProducerID() < 0 {
			return more, nil
		}
		if marker := logscan.MarkerOf(b); marker != nil || !b.IsControl() {
			var header batch.Header
			header.Decode(b)
			if completed, ok := t.Apply(&header, marker, now); ok {
				err = done(completed)
			}
		}
		return true, err
	}
}

// rebuildTxns rebuilds the transaction index of a sealed segment.
func (l *Log) rebuildTxns(base, size int64) (*index.Txn, error) {
	txns, _, err := l.scanTxns(base, l.replayForIndex)
	return txns, err
}

// rebuildUnsealedTxns does the same for a segment that may have a write buffer, which its file lacks. It also returns
// the offset up to which it has read the log.
func (l *Log) rebuildUnsealedTxns(s *segment.Segment) (*index.Txn, int64, error) {
	txns, end, err := l.scanTxns(s.Base, func(t *producerstate.Table, _ []*segment.Segment, from, to int64, done func(producerstate.CompletedTxn) error) error {
		return l.replay(t, from, to, done)
	})
	if !slices.Contains(l.view.Load().segments, s) { // The scan may have read the segment that has replaced it.
		return nil, 0, segment.ErrGone
	}
	return txns, end, err
}

// replayFunc applies the batches of [from, to), which some segments have, to a table.
type replayFunc func(t *producerstate.Table, segments []*segment.Segment, from, to int64, done func(producerstate.CompletedTxn) error) error

// scanTxns returns the aborted transactions of a segment, and the offset up to which it has read the log.
func (l *Log) scanTxns(base int64, replay replayFunc) (*index.Txn, int64, error) {
	txns := index.NewTxn(base)
	end := l.front.LogEnd() // first, because the log may roll
	v := l.view.Load()
	i := v.find(base)
	if i < 0 || v.segments[i].Base != base {
		return nil, 0, segment.ErrGone
	}
	if i+1 < len(v.segments) {
		end = v.segments[i+1].Base
	}
	t, from, err := l.snapshotBelow(v.segments[0].Base, base)
	if err != nil {
		return nil, 0, err
	}
	first := max((&view{v.segments[:i+1]}).find(from), 0)
	err = replay(t, v.segments[first:i+1], from, end, func(c producerstate.CompletedTxn) error {
		if c.Commit || c.Last < base {
			return nil
		}
		return txns.Append(index.AbortedTxn{ProducerID: c.ProducerID, First: c.First, Last: c.Last, LastStable: c.LastStable})
	})
	if bad, ok := errors.AsType[*CorruptionError](err); ok { // it is unknown which transactions were aborted in the segment
		bad.ReadableFrom = v.after(v.segments[i])
	}
	return txns, end, err
}

// snapshotBelow does the same as newestSnapshot for readers. It lists the directory, because
// snapshots can be added and removed meanwhile.
func (l *Log) snapshotBelow(head, offset int64) (*producerstate.Table, int64, error) {
	entries, err := l.o.FS.ReadDir(l.o.Dir)
	if err != nil {
		return nil, -1, err
	}
	for _, e := range slices.Backward(entries) {
		n, ok := segment.ParseName(e.Name())
		if !ok || n.Kind != segment.KindSnapshot || n.Suffix != segment.SuffixNone || n.Offset > offset || n.Offset < head {
			continue
		}
		b, err := vfs.ReadFile(l.o.FS, filepath.Join(l.o.Dir, e.Name()), logscan.SnapshotMax)
		if err != nil {
			continue
		}
		if t, err := producerstate.LoadSnapshot(producerstate.Options{}, b, 0, 0); err == nil {
			return t, n.Offset, nil
		}
	}
	return producerstate.New(producerstate.Options{}), -1, nil
}

// replayForIndex replays the batches of [from, to) from the files of the segments, because the
// handle of the last segment does not exist yet.
func (l *Log) replayForIndex(t *producerstate.Table, segments []*segment.Segment, from, to int64, done func(producerstate.CompletedTxn) error) error {
	apply := replayer(t, from, to, l.o.host.Clock.Steady(), done)
	for _, s := range segments {
		f, err := l.o.FS.Open(s.Path(segment.KindLog))
		if errors.Is(err, fs.ErrNotExist) { // deleted meanwhile, because nothing pins it
			return fmt.Errorf("%w: %w", segment.ErrGone, err)
		}
		if err != nil {
			return err
		}
		if err = errors.Join(l.eachBatch(s, f, 0, apply), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// eachBatch calls each for the batches of a segment from the one at pos on, until each returns
// false or an error. file is the segment's. It verifies no checksums. Damage is returned as a
// *CorruptionError, or skipped with Options.ReadAround.
func (l *Log) eachBatch(s *segment.Segment, file vfs.File, pos int64, each func(b batch.Batch) (more bool, err error)) error {
	return batchWalk{log: &l.readSide, skips: func(*CorruptionError) bool { return l.o.ReadAround }}.run(s, file, pos, each)
}

// batchWalk is a way to read the batches of a segment in order.
type batchWalk struct {
	log       *readSide
	checksums bool                        // they are verified
	skips     func(*CorruptionError) bool // reports whether the walk continues after damage; nil: it does not
}

// run is eachBatch with the settings of the walk.
func (w batchWalk) run(s *segment.Segment, file vfs.File, pos int64, each func(b batch.Batch) (more bool, err error)) error {
	l := w.log
	sequence := segment.NewSequence(file, s.Base, s.Size(), -1, l.gapless())
	if pos == 0 {
		sequence.Next = s.Base
	}
	for {
		var misplaced logscan.Tail
		tail, err := logscan.Batches(file, pos, s.Size(), w.checksums, func(b batch.Batch, pos int64) (more bool, err error) {
			if err = sequence.Accept(b, pos); err == nil {
				return each(b)
			} else if segment.Misplaced(err) {
				misplaced, err = logscan.Tail{Kind: logscan.TailInvalid, Pos: pos, Err: err}, nil
			}
			return false, err
		})
		if misplaced.Err != nil {
			tail = misplaced
		}
		if err != nil || tail.Kind == logscan.TailNone {
			return err
		}
		damage := &CorruptionError{File: s.Path(segment.KindLog), Pos: tail.Pos, Offset: max(sequence.Next, s.Base), Err: tail.Err}
		if sequence.Next, pos, err = logscan.FindBatch(file, tail.Pos+1, s.Size(), damage.Offset); err != nil && !lacksBytes(err) {
			return err
		}
		if damage.ReadableFrom = sequence.Next; damage.ReadableFrom < 0 {
			damage.ReadableFrom = l.view.Load().after(s)
		}
		if w.skips == nil || !w.skips(damage) {
			return damage
		}
		if sequence.Next < 0 {
			return nil
		}
	}
}
