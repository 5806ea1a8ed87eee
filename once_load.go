package oncelog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/recentid"
	"github.com/oncelog/oncelog/internal/tier/logreader"
	"github.com/oncelog/oncelog/log"
)

// loaderPatience is how long an unfinished load is kept for the next call of SendOnce.
const loaderPatience = time.Minute

// load reads the ids from the log, unless another call has done that. No call sends to the topic before it has succeeded,
// so the log gets no new originals meanwhile. A load that ctx or the bucket has interrupted is continued, because it could
// otherwise never end under requests with short timeouts.
func (t *topicIDs) load(ctx context.Context) error {
	if err := t.loading.Lock(ctx); err != nil {
		return err
	}
	defer t.loading.Unlock()
	if t.isLoaded.Load() {
		return nil
	}
	defer t.all.sweep.Wake()
	if t.loader == nil || t.loader.isStale() {
		t.loader = newIDLoader(t.all, t.topic)
	}
	err := t.loader.run(ctx)
	t.loader.stoppedAt = t.all.lived()
	switch {
	case err == nil:
		t.run = t.loader.survey.NextRun(t.all.store.clock.Now(), rand.Uint32())
		t.mu.Lock()
		t.storedIDs = t.loader.storedIDs
		t.isLoaded.Store(true)
		t.mu.Unlock()
		t.loader = nil
		return nil
	case errors.Is(err, ErrTierUnavailable):
		err = fmt.Errorf("%w: %w", errIDsUnknown, err)
	case ctx.Err() == nil:
		t.loader = nil
	}
	return fmt.Errorf("read the recent ids of topic %q: %w", t.topic, definite("the record was not sent", err))
}

// sweepLoader drops an unfinished load that no call has continued. It reports whether there still is one.
func (t *topicIDs) sweepLoader(now int64) bool {
	if !t.loading.TryLock() {
		return true
	}
	defer t.loading.Unlock()
	if t.loader != nil && now-t.loader.stoppedAt > loaderPatience.Milliseconds() {
		t.loader = nil
	}
	return t.loader != nil
}

// idLoader reads the ids of a topic in the two passes that recentid.Survey describes. It reads uncommitted, because an
// ongoing transaction of another producer would hide the later ids.
type idLoader struct {
	all   *onceIDs
	topic string
	since int64        // the earliest timestamp that a record of the window can have
	old   clock.Cutoff // excludes later timestamps too, if the clock was set back
	storedIDs

	surveyed  int // the number of partitions whose first pass has begun
	survey    recentid.Survey
	isFilling bool             // the second pass has begun
	unread    []recentid.Range // of the present pass
	cuts      []*retentionCut
	stoppedAt int64 // the running time at which run has last returned
}

// retentionCut describes a partition whose first record is within the window, although it had earlier ones.
type retentionCut struct {
	partition int32
	bytes     int64           // of its records
	first     *recentid.Stamp // of its first original
}

func newIDLoader(o *onceIDs, topic string) *idLoader {
	// A cutoff counts a step of the clock as a tenth of the age at most. The margin makes up for two steps.
	old := o.store.clock.Cutoff(o.window + o.window/4)
	since := old.Certain
	ids := storedIDs{table: recentid.NewTable(o.window), tenures: map[int32]*catalog.Tenure{}}
	return &idLoader{all: o, topic: topic, since: max(since, 0), old: old, storedIDs: ids}
}

// isStale reports whether a log that the loader has begun to read was reopened or deleted.
func (x *idLoader) isStale() bool {
	for _, tenure := range x.tenures {
		if tenure.Ending() != nil {
			return true
		}
	}
	return false
}

// run continues the load until it is complete.
func (x *idLoader) run(ctx context.Context) error {
	s := x.all.store
	var records batch.Records
	defer records.Close()
	for ctx.Err() == nil {
		var err error
		switch {
		case len(x.unread) > 0:
			err = x.readSome(ctx, &records)
		case x.isFilling:
			x.noteGap()
			return nil
		case x.surveyed < s.catalog.Width(x.topic):
			err = x.beginPartition(ctx)
		default:
			x.isFilling = true
			x.unread = x.survey.Ranges()
			x.table.Advance(s.once.lived())
			x.table.Reserve(min(x.survey.Estimate(x.all.window), x.all.idsMax)) // The next sweep releases what is too much.
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// beginPartition finds the records of the window in the next partition.
func (x *idLoader) beginPartition(ctx context.Context) error {
	s := x.all.store
	tp, found := s.catalog.Nth(x.topic, x.surveyed)
	if !found {
		return unknownTopic(x.topic)
	}
	if _, err := s.writable(tp); err != nil { // A damaged partition has a tenure, but hides records.
		return err
	}
	tenure, err := s.catalog.Tenure(tp)
	if err != nil {
		return err
	}
	l := tenure.Log
	at := l.Frontiers()
	if err := l.Await(ctx, at.LogEnd, DurabilityDefault); err != nil { // Reads end at the high watermark.
		return fmt.Errorf("%s: %w", tp, s.closedCause(tp, l, err))
	}
	var first log.TimeOffset
	err = s.awaitBucket(ctx, func() (pending logreader.Download, err error) {
		first, pending, err = s.tier.reader.TrySearch(l, logreader.Query{Timestamp: x.since, Isolation: ReadUncommitted})
		return pending, err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", tp, s.closedCause(tp, l, err))
	}
	x.surveyed++
	if first.Offset < 0 {
		return nil
	}
	x.tenures[tp.Index] = tenure
	x.unread = append(x.unread, recentid.Range{Partition: tp.Index, From: first.Offset, To: at.LogEnd})
	if at.LogStart > 0 && first.Offset == at.LogStart && !s.clock.Cutoff(x.all.window).IsOld(first.Timestamp) {
		x.cuts = append(x.cuts, &retentionCut{partition: tp.Index})
	}
	return nil
}

// readSome reads the next batches of the first unread range.
func (x *idLoader) readSome(ctx context.Context, records *batch.Records) error {
	s := x.all.store
	r := &x.unread[0]
	l := x.tenures[r.Partition].Log
	tp := l.Partition()
	r.From = max(r.From, l.Frontiers().LogStart)
	if r.From >= r.To {
		x.unread = x.unread[1:]
		return nil
	}
	var f *Fetched
	err := s.awaitBucket(ctx, func() (pending logreader.Download, err error) {
		f, pending, err = s.tier.reader.TryRead(l, r.From, log.ReadOptions{Isolation: ReadUncommitted, BytesMax: readBytesFor(r)}, nil)
		if pending != nil {
			f.Close()
		}
		return pending, err
	})
	if errors.Is(err, ErrOffsetOutOfRange) && r.From < l.Frontiers().LogStart {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", tp, s.closedCause(tp, l, err))
	}
	defer f.Close()

	cut := &retentionCut{}
	if n := len(x.cuts); n > 0 && x.cuts[n-1].partition == r.Partition && !x.isFilling {
		cut = x.cuts[n-1]
	}
	cut.bytes += int64(f.Len())
	take := func(o recentid.Original) {
		switch {
		case o.Offset < r.From || o.Offset >= r.To || o.Timestamp < x.since || x.old.IsOlder(o.Timestamp):
		case !x.isFilling:
			x.survey.Note(r.Partition, o)
			if cut.first == nil {
				cut.first = new(o.Stamp)
			}
		case o.Run == r.Run && x.table.Covers(x.survey.Age(o.Stamp)):
			x.table.Add(recentid.DigestOfBytes(o.ID), recentid.Place{Partition: r.Partition, Offset: o.Offset}, x.survey.Age(o.Stamp))
		}
	}
	origin := s.originOf(tp)
	for b := range f.Batches() {
		if b.MaxTimestamp() < x.since { // One record with a future timestamp makes the search begin early.
			continue
		}
		if err := recentid.EachOriginal(records, b, origin, take); err != nil {
			return fmt.Errorf("%s, offset %d: %w", tp, b.BaseOffset(), err)
		}
	}
	if f.NextOffset() <= r.From { // A truncation has removed the rest.
		r.To = r.From
	}
	r.From = f.NextOffset()
	return nil
}

// readBytesFor returns the size of a read in a range. Many short runs of a program leave many short ranges.
func readBytesFor(r *recentid.Range) int {
	const perRecord = 4 << 10
	return int(min(r.To-r.From, log.DefaultReadBytes/perRecord)) * perRecord
}

// noteGap records for how long ids may be missing, because retention by size has removed records of the window. That
// retention leaves at least RetentionBytes, and the removed ids are older than the first one that is left.
func (x *idLoader) noteGap() {
	s := x.all.store
	c, _ := s.catalog.TopicConfig(x.topic) // A deleted topic has no limit.
	for _, cut := range x.cuts {
		if c.Cleanup&CleanupDelete == 0 || c.RetentionBytes <= 0 || cut.bytes < c.RetentionBytes {
			continue
		}
		end := s.once.lived() + x.all.window.Milliseconds()
		if cut.first != nil {
			end -= x.survey.Age(*cut.first)
		}
		if end > x.gapEnd {
			x.gapIn = x.tenures[cut.partition]
			x.gapEnd = end
		}
	}
}

// awaitBucket repeats a call until it needs no download, or until ctx or the read timeout of the bucket ends.
func (s *Store) awaitBucket(ctx context.Context, try func() (logreader.Download, error)) error {
	var timeout <-chan time.Time
	for {
		pending, err := try()
		if pending == nil {
			return err
		}
		if timeout == nil {
			timeout = time.After(s.tier.fetcher.Timeout())
		}
		select {
		case <-pending:
		case <-timeout:
			return s.tier.reader.TimeoutError()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
