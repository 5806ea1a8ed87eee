package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/recentid"
)

const (
	defaultOnceWindow = 5 * time.Minute
	defaultOnceIDsMax = 10_000_000
	onceWindowMax     = 365 * 24 * time.Hour
	// sweepIntervalMax is the longest time between two sweeps, while a topic has ids.
	sweepIntervalMax = 10 * time.Second
	// busyCalls is the number of concurrent calls for each partition from which sharing their batches pays.
	busyCalls = 8
)

// onceIDs has the ids that SendOnce remembers in a store. Package recentid explains the mechanism. Each term of a
// leader has a new store, and so reads the ids from the log again.
type onceIDs struct {
	// Set by newOnceIDs.
	store  *Store
	window time.Duration
	idsMax int
	sweep  *work.Task // runs only while a topic has ids

	topics    sync.Map     // the *topicIDs of each name for which SendOnce was called
	savedSpan atomic.Int64 // the last result of Clock.Since that is known to be on the disk
	checkedAt atomic.Int64 // the timestamp for which that was last checked

	mu        sync.Mutex // guards the next three, which lived needs with Options.Now; the clock's lock comes after it
	span      int64      // the result of Clock.Since in its last call
	lastLived int64      // and that of Clock.Lived
	doubtful  int64      // the part of Clock.Lived that may be steps
}

func newOnceIDs(s *Store) *onceIDs {
	o := &onceIDs{
		store:  s,
		window: cmp.Or(s.options.OnceWindow, defaultOnceWindow),
		idsMax: cmp.Or(s.options.OnceIDsMax, defaultOnceIDsMax),
	}
	o.span = s.clock.Since()
	o.savedSpan.Store(o.span)
	interval := min(recentid.Tick(o.window), sweepIntervalMax)
	o.sweep = &work.Task{Name: "expiry of ids", OnWake: true, Interval: interval, Run: work.Infallible(o.sweepAll)}
	return o
}

// lived returns the running time by which ids expire, in ms. Options.Now has no monotonic readings, so Clock.Lived counts
// some seconds for each of its steps. They could end a short window, so the time around a step does not count here.
func (o *onceIDs) lived() int64 {
	c := o.store.clock
	if o.store.options.Now == nil {
		return c.Lived()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := c.Lived()
	if span := c.Since(); span != o.span {
		now = c.Lived() // The step may have come after the first reading.
		o.doubtful += now - o.lastLived
		o.span = span
	}
	o.lastLived = now
	return now - o.doubtful
}

// checkTopic returns an error if a topic does not exist, or may remove records within the window.
func (o *onceIDs) checkTopic(name string) error {
	c, found := o.store.catalog.TopicConfig(name)
	switch {
	case !found:
		return unknownTopic(name)
	case c.Cleanup&CleanupDelete != 0 && c.RetentionAge > 0 && c.RetentionAge < o.window:
		return fmt.Errorf("%w: SendOnce needs the records of topic %q for %v, but its RetentionAge is %v; raise that, or lower Options.OnceWindow",
			ErrInvalidConfig, name, o.window, c.RetentionAge)
	case c.Cleanup&CleanupCompact != 0 && c.CompactionLagMin < o.window:
		return fmt.Errorf("%w: SendOnce needs the records of the compacted topic %q for %v, but its CompactionLagMin is %v; raise that, or lower Options.OnceWindow",
			ErrInvalidConfig, name, o.window, c.CompactionLagMin)
	}
	return nil
}

// timestamp returns the timestamp for an original, in ms. If the clock has stepped, it first writes that to the disk.
// After a crash, the store could otherwise take a record for old that got the time of a clock which was behind.
func (o *onceIDs) timestamp(ctx context.Context) (int64, error) {
	s := o.store
	now := s.now().UnixMilli()
	if now == o.checkedAt.Load() { // A step would have changed the time.
		return now, nil
	}
	if span := s.clock.Since(); span != o.savedSpan.Load() {
		if err := s.catalog.SaveClockGap(ctx); err != nil {
			return 0, err
		}
		o.savedSpan.Store(span)
	}
	o.checkedAt.Store(now)
	return now, nil
}

// loaded returns the ids of a topic. It first reads them from the log, if no call has done that.
func (o *onceIDs) loaded(ctx context.Context, name string) (*topicIDs, error) {
	found, exists := o.topics.Load(name)
	if !exists {
		found, _ = o.topics.LoadOrStore(name, &topicIDs{all: o, topic: name, loading: wait.NewTurn()})
	}
	t := found.(*topicIDs)
	if t.isLoaded.Load() {
		return t, nil
	}
	return t, t.load(ctx)
}

// sweepAll releases the memory that the topics no longer need.
func (o *onceIDs) sweepAll(context.Context) {
	for _, t := range o.topics.Range {
		if t.(*topicIDs).sweep() {
			o.sweep.Wake()
		}
	}
}

// topicIDs has the ids of one topic name. It outlives a deletion of the topic, which only removes the ids of its records.
//
// An id is first claimed, while one call of SendOnce adds its record to a batch. It is then pending until the batch is
// stored or lost, however long that takes, and even if the caller has left. The window of a stored id begins when it
// enters the table. A truncation cannot remove its record any more, because that is below the high watermark.
type topicIDs struct {
	all   *onceIDs
	topic string

	isLoaded atomic.Bool // set with loading and mu held
	loading  *wait.Turn  // held while the log is read
	loader   *idLoader   // an unfinished load; guarded by loading
	run      uint64      // for the stamps; set before isLoaded

	claimEnded wait.Signal

	mu sync.Mutex // leaf; guards all below
	storedIDs
	pending   map[recentid.Digest]Ack // The Ack is zero while the id is claimed.
	isSwept   bool                    // the next sweep is due
	isRemoved bool                    // it has left onceIDs.topics
}

// storedIDs has the ids whose records are in the log.
type storedIDs struct {
	table *recentid.Table
	// tenures has the log of each partition that the table's places refer to. It may have ended since.
	tenures map[int32]*catalog.Tenure

	// Until the running time gapEnd, the table may lack ids that retention has removed from the log of gapIn.
	gapIn  *catalog.Tenure
	gapEnd int64
}

// idClaim is the result of claiming an id. If it is zero, the caller must look the topic up again.
type idClaim struct {
	isGranted bool            // the id is new, and the caller must call noteSent
	changed   <-chan struct{} // another call has the claim, and this is closed when that may have ended
	pending   Ack             // of an original whose outcome is open

	storedIn *catalog.Tenure // of an original that is stored
	offset   int64
}

// claim claims an id, or returns what is known of its original.
func (t *topicIDs) claim(d recentid.Digest) (idClaim, error) {
	o := t.all
	now := o.lived()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isRemoved {
		return idClaim{}, nil
	}
	t.table.Advance(now)
	place, isStored := t.table.Find(d)
	if isStored && t.tenures[place.Partition].Ending() != nil {
		t.followTenuresLocked()
		place, isStored = t.table.Find(d)
	}
	if isStored {
		return idClaim{storedIn: t.tenures[place.Partition], offset: place.Offset}, nil
	}
	ack, isPending := t.pending[d]
	if ack.sent != nil {
		return idClaim{pending: ack}, nil
	}
	if isPending {
		return idClaim{changed: t.claimEnded.Next()}, nil
	}
	if err := t.admitLocked(now); err != nil {
		return idClaim{}, err
	}
	if t.pending == nil {
		t.pending = map[recentid.Digest]Ack{}
	}
	t.pending[d] = Ack{}
	if !t.isSwept {
		t.isSwept = true
		o.sweep.Wake()
	}
	return idClaim{isGranted: true}, nil
}

// admitLocked returns an error if the topic cannot take an id that it does not know.
func (t *topicIDs) admitLocked(now int64) error {
	o := t.all
	if now < t.gapEnd && !t.gapIn.IsDeleted() {
		return fmt.Errorf("%w for another %v, because the RetentionBytes of %s has kept less than the window of %v; "+
			"when that time is over, raise it, or lower Options.OnceWindow",
			errIDsUnknown, time.Duration(t.gapEnd-now)*time.Millisecond, t.gapIn.Log.Partition(), o.window)
	}
	if t.table.Len()+len(t.pending) >= o.idsMax {
		t.followTenuresLocked()
	}
	if n := t.table.Len() + len(t.pending); n >= o.idsMax {
		return fmt.Errorf("%w: topic %q has got %d within %v; try again later, or raise Options.OnceIDsMax", ErrTooManyIDs, t.topic, n, o.window)
	}
	return nil
}

// noteSent ends a claim. The Ack is zero if no record was sent. It reports whether so many calls are in progress that
// they can share batches.
func (t *topicIDs) noteSent(d recentid.Digest, ack Ack) (isBusy bool) {
	t.mu.Lock()
	if ack.sent == nil {
		delete(t.pending, d)
	} else {
		t.pending[d] = ack
	}
	isBusy = len(t.pending) >= busyCalls*max(len(t.tenures), 1)
	t.mu.Unlock()
	t.claimEnded.Notify()
	return isBusy
}

// await waits for the record of a pending id, and returns the error of Ack.Wait.
func (t *topicIDs) await(ctx context.Context, d recentid.Digest, ack Ack) error {
	_, err := ack.Wait(ctx)
	if !errors.Is(err, ErrOutcomeUnknown) {
		t.settle(d, ack, err == nil)
	}
	return err
}

// settle moves a pending id to the table, or forgets it if its record is lost. It does nothing if another goroutine
// has done that.
func (t *topicIDs) settle(d recentid.Digest, ack Ack, wasStored bool) {
	now := t.all.lived()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending[d] != ack {
		return
	}
	delete(t.pending, d)
	if !wasStored {
		return
	}
	s := ack.sent.last()
	place := recentid.Place{Partition: s.accumulator.Index, Offset: s.base + int64(ack.nth)}
	if t.tenures[place.Partition] != s.tenure { // An earlier ending must not remove this id later.
		t.followTenuresLocked()
	}
	tenure, kept := s.tenure.Latest()
	if place.Offset >= kept {
		return
	}
	if t.tenures[place.Partition] == nil {
		t.tenures[place.Partition] = tenure
	}
	t.table.Advance(now)
	t.table.Add(d, place, 0)
}

// followTenuresLocked removes the ids whose records were lost in Reopen, or deleted with their topic.
func (t *topicIDs) followTenuresLocked() {
	var ends map[int32]int64
	for index, tenure := range t.tenures {
		if tenure.Ending() == nil {
			continue
		}
		if ends == nil {
			ends = map[int32]int64{}
		}
		t.tenures[index], ends[index] = tenure.Latest()
		if t.tenures[index] == nil {
			delete(t.tenures, index)
		}
	}
	if ends == nil {
		return
	}
	t.table.RemoveFunc(func(p recentid.Place) bool {
		end, hasEnded := ends[p.Partition]
		return hasEnded && p.Offset >= end
	})
}

// sweep settles the ids whose callers have left, and releases memory. It reports whether it must be called again.
func (t *topicIDs) sweep() (again bool) {
	now := t.all.lived()
	isLoading := !t.isLoaded.Load() && t.sweepLoader(now)
	if isLoading {
		return true
	}
	t.mu.Lock()
	pending := t.pending
	t.pending = maps.Collect(maps.All(pending)) // A map never shrinks, and a full disk can make this one large.
	t.mu.Unlock()
	for d, ack := range pending {
		if ack.sent == nil { // It is only claimed.
			continue
		}
		if isKnown, wasStored := ack.poll(); isKnown {
			t.settle(d, ack, wasStored)
		}
	}
	for shard := 0; shard < recentid.Shards && t.isLoaded.Load(); shard++ {
		t.mu.Lock()
		if shard == 0 {
			t.table.Advance(now)
			t.followTenuresLocked()
		}
		t.table.Shrink(shard)
		t.mu.Unlock()
	}

	isDeleted := t.all.store.catalog.Width(t.topic) == 0
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isSwept = len(t.pending) > 0 || (t.table != nil && !t.table.IsReleased()) || now < t.gapEnd
	if t.isSwept {
		return true
	}
	// The entry stays, so that the next call need not read the log.
	t.pending = nil
	t.gapIn = nil
	clear(t.tenures)
	if isDeleted {
		t.isRemoved = true
		t.all.topics.CompareAndDelete(t.topic, t)
	}
	return false
}
