package recentid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// attempt is one attempt to load the ids of a topic. After a failure, the next one continues with its loader. No call
// sends to the topic before one has succeeded, so the log gets no new originals meanwhile.
type attempt struct {
	loader *loader
	ended  chan struct{}

	// These are set before ended is closed, with the lock of the Topic held.
	err           error
	isInterrupted bool // by its context
}

// awaitLoad waits until the ids are loaded, or until an attempt has failed.
func (t *Topic) awaitLoad(ctx context.Context) error {
	for !t.isLoaded.Load() {
		a := t.startLoad(ctx)
		if a == nil {
			break
		}
		select {
		case <-a.ended:
		case <-ctx.Done():
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case t.all.running.Err() != nil:
			return ErrStopped
		case !a.isInterrupted: // Otherwise it had the context of another caller.
			return a.err
		}
	}
	return nil
}

// startLoad returns the attempt that is running, or starts one. It returns nil if the ids are loaded.
func (t *Topic) startLoad(ctx context.Context) *attempt {
	t.mu.Lock()
	last := t.attempt
	if t.isLoaded.Load() || (last != nil && last.err == nil) {
		t.mu.Unlock()
		return last
	}
	a := &attempt{ended: make(chan struct{})}
	if last != nil && !last.loader.isDeleted() {
		a.loader = last.loader
	} else {
		a.loader = newLoader(t.all, t.name)
	}
	t.attempt = a
	t.mu.Unlock()
	t.all.start(ctx, func(ctx context.Context) { t.load(ctx, a) })
	return a
}

// load makes an attempt.
func (t *Topic) load(ctx context.Context, a *attempt) {
	r, x := t.all, a.loader
	defer r.Sweep.Wake()
	defer close(a.ended)
	if err := x.run(ctx); err != nil {
		t.mu.Lock()
		a.err = err
		a.isInterrupted = ctx.Err() != nil
		t.mu.Unlock()
		if !a.isInterrupted {
			t.warnOfRefusal(err)
		}
		return
	}
	now, wall := r.lived(), r.o.Clock.Now()
	table := x.survey.Finish(now, wall)
	gaps := x.gaps(now)
	t.warnOfRetention(ctx) // A short run may have no sweep.
	t.run = x.survey.NextRun(wall, rand.Uint32())
	t.mu.Lock()
	t.attempt = nil
	t.table = table
	t.tenures = x.tenures
	t.gaps = gaps
	t.isLoaded.Store(true)
	refusal := t.checkGapsLocked(now)
	t.mu.Unlock()
	t.warnOfRefusal(refusal)
	t.warnOfCount(t.count(), now)
}

// sweepLoad continues a load that the bucket or a context has interrupted. Other failures need an operator, so only the
// next call tries again. It reports whether it must be called again.
func (t *Topic) sweepLoad(ctx context.Context) (again bool) {
	t.mu.Lock()
	a := t.attempt
	if a == nil || a.err == nil { // The end of the attempt wakes the task.
		t.mu.Unlock()
		return false
	}
	t.removeIfDeletedLocked()
	again = !t.isRemoved
	t.mu.Unlock()
	if again && (a.isInterrupted || errors.Is(a.err, ErrUnknown)) {
		t.startLoad(ctx)
	}
	return again
}

// loader reads the recent records of a topic into a Survey, one partition after the other. It reads uncommitted, because
// an ongoing transaction of another producer would hide the later ids.
type loader struct {
	all   *Registry
	topic string
	since int64        // the earliest timestamp that a record of the window can have
	old   clock.Cutoff // excludes later timestamps too, if the clock was set back

	survey  *Survey
	tenures map[int32]*catalog.Tenure // in which the reading of each partition began
	begun   int                       // the number of partitions that it has begun
	current *stretch
	cuts    []*stretch // those that begin within the window, although their partition had earlier records
}

// stretch is the part of a partition that has its recent records.
type stretch struct {
	tenure    *catalog.Tenure
	from, to  int64  // of the records that are not read yet; to is exclusive
	bytes     int64  // that are read
	first     *Stamp // of its first original
	timestamp int64  // of that too, because other records can have any
}

func newLoader(r *Registry, topic string) *loader {
	old := r.cutoff()
	since := old.Certain
	return &loader{
		all: r, topic: topic, since: max(since, 0), old: old,
		survey: NewSurvey(r.o.Window), tenures: map[int32]*catalog.Tenure{},
	}
}

// isDeleted reports whether the loader has read a topic that does not exist any more.
func (x *loader) isDeleted() bool {
	for _, tenure := range x.tenures {
		if tenure.IsDeleted() {
			return true
		}
	}
	return false
}

// run continues the load until it is complete.
func (x *loader) run(ctx context.Context) error {
	var records batch.Records
	defer records.Close()
	for ctx.Err() == nil {
		var err error
		switch {
		case x.current != nil:
			err = x.readSome(ctx, &records)
		case x.begun < x.all.o.Catalog.Width(x.topic):
			err = x.beginPartition(ctx)
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// beginPartition finds the records of the window in the next partition.
func (x *loader) beginPartition(ctx context.Context) error {
	o := &x.all.o
	tenure, err := x.all.nthTenure(x.topic, x.begun)
	if err != nil {
		return err
	}
	l := tenure.Log
	at := l.Frontiers()
	if err := l.Await(ctx, at.LogEnd, log.DurabilityDefault); err != nil { // Reads end at the high watermark.
		if tenure.Ending() != nil {
			return nil // The next step begins again.
		}
		return fmt.Errorf("%s: %w", l.Partition(), err)
	}
	first, err := o.Logs.Search(ctx, l, x.since)
	if err != nil {
		return err
	}
	x.begun++
	if first.Offset < 0 {
		return nil
	}
	x.tenures[l.Partition().Index] = tenure
	x.current = &stretch{tenure: tenure, from: first.Offset, to: at.LogEnd}
	if at.LogStart > 0 && x.all.beginsInWindow(at.LogStart, first) {
		x.cuts = append(x.cuts, x.current)
	}
	return nil
}

// nthTenure returns the tenure of a topic's nth partition.
func (r *Registry) nthTenure(name string, n int) (*catalog.Tenure, error) {
	tp, found := r.o.Catalog.Nth(name, n)
	if !found {
		return nil, unknownTopic(name)
	}
	if _, err := r.o.Catalog.Partition(tp); err != nil { // A damaged partition has a tenure, but hides records.
		return nil, err
	}
	return r.o.Catalog.Tenure(tp)
}

// beginsInWindow reports whether a log has no record from before the window. first is its first one after the cutoff.
func (r *Registry) beginsInWindow(logStart int64, first log.TimeOffset) bool {
	return first.Offset == logStart && !r.o.Clock.Cutoff(r.o.Window).IsOld(first.Timestamp)
}

// readSome reads the next batches of the current stretch. After Reopen, it continues with what the partition has kept.
func (x *loader) readSome(ctx context.Context, records *batch.Records) error {
	s := x.current
	tenure, kept := s.tenure.Latest()
	if tenure == nil {
		return unknownTopic(x.topic)
	}
	l := tenure.Log
	tp := l.Partition()
	if _, err := x.all.o.Catalog.Partition(tp); err != nil { // Reopen may have found damage.
		return err
	}
	s.from = max(s.from, l.Frontiers().LogStart)
	if s.from >= min(s.to, kept) {
		x.current = nil
		return nil
	}
	f, err := x.all.o.Logs.Read(ctx, l, s.from)
	if errors.Is(err, log.ErrOffsetOutOfRange) && s.from < l.Frontiers().LogStart {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if f.NextOffset() <= s.from { // A truncation has removed the rest.
		s.to = s.from
	}

	take := func(o Original) {
		if o.Offset < s.from || o.Offset >= s.to || o.Timestamp < x.since || x.old.IsOlder(o.Timestamp) {
			return
		}
		x.survey.Note(tp.Index, &o)
		s.from = o.Offset + 1
		if s.first == nil {
			s.first = new(o.Stamp)
			s.timestamp = o.Timestamp
		}
	}
	origin := x.all.OriginOf(tp.Topic, tp.Index)
	for b := range f.Batches() {
		if b.MaxTimestamp() < x.since { // One record with a future timestamp makes the search begin early.
			continue
		}
		if err := EachOriginal(records, b, origin, take); err != nil {
			return fmt.Errorf("%s, offset %d: %w", tp, b.BaseOffset(), err)
		}
	}
	s.bytes += int64(f.Len())
	s.from = f.NextOffset()
	return nil
}

// gap stands for the ids that retention by size may have removed from a partition before they were loaded. They are
// older than the store's start, and than the first original that is left.
type gap struct {
	*stretch
	end int64 // the running time at which one of the two has certainly left the window
}

// gaps returns the gaps of a load that is complete. Retention by size leaves at least RetentionBytes.
func (x *loader) gaps(now int64) (gaps []gap) {
	r := x.all
	limit := r.retentionBytes(x.topic)
	if _, isNew := r.created.Load(x.topic); isNew || limit == 0 {
		return nil
	}
	for _, cut := range x.cuts {
		if cut.bytes < limit {
			continue
		}
		newest := r.began
		if cut.first != nil {
			newest = min(newest, now-x.survey.Age(*cut.first))
		}
		gaps = append(gaps, gap{cut, newest + r.o.Window.Milliseconds()})
	}
	return gaps
}

// retentionBytes returns the limit for the size of a topic's partitions, or 0.
func (r *Registry) retentionBytes(name string) int64 {
	c, _ := r.o.Catalog.TopicConfig(name) // A deleted topic has no limit.
	if c.Cleanup&storage.CleanupDelete == 0 {
		return 0
	}
	return max(c.RetentionBytes, 0)
}

// checkGapsLocked drops the gaps that have left the window, and returns an error if one is left.
func (t *Topic) checkGapsLocked(now int64) error {
	if len(t.gaps) == 0 {
		return nil
	}
	old := t.all.cutoff()
	t.gaps = slices.DeleteFunc(t.gaps, func(g gap) bool {
		isOld := g.first != nil && g.timestamp < old.Certain // A stamp does not know the time of later runs.
		return now >= g.end || isOld || g.tenure.IsDeleted()
	})
	if len(t.gaps) == 0 {
		return nil
	}
	g := slices.MaxFunc(t.gaps, func(a, b gap) int { return cmp.Compare(a.end, b.end) })
	return fmt.Errorf("%w for up to %v more, because the RetentionBytes of %s has kept less than the window of %v; "+
		"when that time is over, raise it, or lower Options.OnceWindow",
		ErrUnknown, time.Duration(g.end-now)*time.Millisecond, g.tenure.Log.Partition(), t.all.o.Window)
}
