package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// sweeper compares the table with the listing of the bucket in both directions, first in each term and then once in
// every delay. In between it follows up the segments that were missing. It deletes nothing.
type sweeper struct {
	m *Manager

	// Only the runs use these.
	next      time.Time          // of the next comparison
	missing   []tier.Entry       // that the table has, and the bucket lacks
	unique    map[tier.Name]bool // the orphans that were found to have records of their own
	undecided error              // why the last comparison could not decide on all orphans
	setbacks  setbacks

	compared atomic.Bool // there was a comparison in this term

	mu    sync.Mutex // leaf; guards all below
	found Comparison
}

// Comparison is the result of comparing the table with the listing of the bucket.
type Comparison struct {
	At      time.Time // zero before the first one
	Missing int       // segments that the table has, and the bucket lacks
	Unused  int       // segments that no partition serves, and that may have the only copy of records
}

func (w *sweeper) result() Comparison {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.found
}

// missingSegments returns the segments that the bucket lacks now. It lists them itself, because the last comparison
// can be older than the retention of restore points.
func (w *sweeper) missingSegments(ctx context.Context, s tier.Session) ([]tier.Entry, error) {
	entries, listed, err := w.list(ctx, s)
	return slices.DeleteFunc(entries, func(e tier.Entry) bool { return listed.of(e.Name) == sizesOf(&e) }), err
}

func (w *sweeper) publish(change func(*Comparison)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.found)
}

// followUps is how many comparisons there are in one delay while some orphans are not settled.
const followUps = 48

func (w *sweeper) run(ctx context.Context, all bool) error {
	m := w.m
	now := m.o.Clock.Time()
	due := all || !w.compared.Load() || !now.Before(w.next) || w.next.Sub(now) > m.o.DeleteDelay // the clock may have gone back
	if !due && len(w.missing) == 0 {
		return w.undecided
	}
	s, err := m.owner.session(ctx)
	if err != nil {
		return err
	}
	if due {
		if err := w.compare(ctx, s); err != nil {
			return err
		}
		if w.next = now.Add(m.o.DeleteDelay); w.undecided != nil || w.result().Unused > 0 {
			w.next = now.Add(m.o.DeleteDelay / followUps)
		}
	} else {
		err = w.findReturned(ctx, s)
	}
	err = errors.Join(w.undecided, err, w.mendMissing(ctx, s, all))
	w.publish(func(c *Comparison) { c.Missing = len(w.missing) })
	return err
}

// sizes has the sizes of the two objects of a segment; -1: the bucket has no such object.
type sizes struct{ data, index int64 }

var absent = sizes{-1, -1}

func sizesOf(e *tier.Entry) sizes { return sizes{e.Size, int64(e.IndexSize)} }

// listing has the segments in a bucket.
type listing map[tier.Name]objects

// objects describes the objects of a segment.
type objects struct {
	sizes
	modified int64 // of the newer object, in ms; math.MaxInt64: not known
}

func (l listing) of(n tier.Name) sizes {
	if s, found := l[n]; found {
		return s.sizes
	}
	return absent
}

// add adds the segments whose names begin with a prefix.
func (l listing) add(ctx context.Context, b bucket.Bucket, prefix string) error {
	return bucket.Walk(ctx, b, prefix, func(o bucket.Object) error {
		if n, ok := tier.ParseObject(o.Name); ok {
			s := l.of(n)
			if o.Name == n.String()+object.DataSuffix {
				s.data = o.Size
			} else {
				s.index = o.Size
			}
			modified := int64(math.MaxInt64)
			if !o.Modified.IsZero() {
				modified = max(o.Modified.UnixMilli(), l[n].modified, 1)
			}
			l[n] = objects{s, modified}
		}
		return nil
	})
}

func (l listing) addHistories(ctx context.Context, b bucket.Bucket, histories []tier.ID) error {
	for _, history := range histories {
		if err := l.add(ctx, b, tier.SegmentsPrefix(history)); err != nil {
			return err
		}
	}
	return nil
}

// compare finds the missing segments and the orphans.
func (w *sweeper) compare(ctx context.Context, s tier.Session) error {
	entries, listed, err := w.list(ctx, s)
	if err != nil {
		return err
	}
	if err := w.noteMissing(ctx, entries, listed); err != nil {
		return err
	}
	w.undecided = w.judgeOrphans(ctx, s, entries, listed)
	return ctx.Err()
}

// list returns the segments of the table, and lists those of this history, its ancestors and every other one that
// the table names.
func (w *sweeper) list(ctx context.Context, s tier.Session) ([]tier.Entry, listing, error) {
	m := w.m
	// The table comes first: all that it has now was uploaded before the listing begins.
	entries, err := m.o.Table.All()
	if err != nil {
		return nil, nil, err
	}
	owner, err := m.o.Table.Owner()
	if err != nil {
		return nil, nil, err
	}
	histories := append(owner.Ancestors, s.History)
	for i := range entries {
		if !slices.Contains(histories, entries[i].History) {
			histories = append(histories, entries[i].History)
		}
	}
	listed := listing{}
	if err := listed.addHistories(ctx, s.Bucket, histories); err != nil {
		return nil, nil, err
	}
	// A segment is missing only if the store's own bucket lacks it, and the first listing may be that of another one.
	if slices.ContainsFunc(entries, func(e tier.Entry) bool { return listed.of(e.Name) != sizesOf(&e) }) {
		if err := s.Fence(ctx); err != nil {
			return nil, nil, err
		}
		if err := listed.addHistories(ctx, s.Bucket, histories); err != nil {
			return nil, nil, err
		}
	}
	return entries, listed, nil
}

// isLive reports whether the table has a segment, and has not retired it.
func (m *Manager) isLive(n tier.Name) (bool, error) {
	e, found, err := m.o.Table.Entry(n.Key, n.Base)
	return found && e.Name == n, err
}

// noteMissing finds and reports the segments whose objects are not in a listing as they were uploaded.
func (w *sweeper) noteMissing(ctx context.Context, entries []tier.Entry, listed listing) error {
	m := w.m
	var missing []tier.Entry
	err := m.state.update(ctx, func(end int64) ([]tier.Record, error) {
		topics, sure := m.topics()
		var gone []tier.Entry
		for _, e := range entries {
			if listed.of(e.Name) == sizesOf(&e) {
				continue
			}
			switch live, err := m.isLive(e.Name); {
			case err != nil:
				return nil, err
			case live && topics[e.Key.Topic] != "":
				missing = append(missing, e)
			case live && sure && listed.of(e.Name) == absent: // an operator has given up the objects of a lost topic
				gone = append(gone, e)
			}
		}
		return m.state.retirements(gone, end), nil
	})
	if err != nil {
		return err
	}
	w.missing = missing
	w.publish(func(c *Comparison) { c.At, c.Missing = m.o.Clock.Time(), len(missing) })
	w.compared.Store(true)
	topics, _ := m.topics()
	for len(missing) > 0 { // one event for each partition
		e := &missing[0]
		count := slices.IndexFunc(missing, func(x tier.Entry) bool { return x.Key != e.Key })
		if count < 0 {
			count = len(missing)
		}
		m.o.Store.Report(storage.Event{Kind: storage.EventTierMissing, Partition: storage.TopicPartition{Topic: topics[e.Key.Topic], Index: e.Key.Partition},
			File: fmt.Sprintf("%v/%v", m.bucket, e.Name), From: e.Base, To: e.Next, Count: count})
		missing = missing[count:]
	}
	return nil
}

// findReturned looks for missing segments until it finds one that is still missing, which then goes last.
func (w *sweeper) findReturned(ctx context.Context, s tier.Session) error {
	for len(w.missing) > 0 {
		e, listed := w.missing[0], listing{}
		if err := listed.add(ctx, s.Bucket, e.Name.String()); err != nil {
			return err
		}
		if w.missing = w.missing[1:]; listed.of(e.Name) != sizesOf(&e) {
			w.missing = append(w.missing, e)
			break
		}
	}
	return nil
}

// mendMissing uploads the missing segments again whose records are on the disk. It forgets those that the table
// no longer has.
func (w *sweeper) mendMissing(ctx context.Context, s tier.Session, all bool) error {
	m := w.m
	if len(w.missing) == 0 {
		return nil
	}
	of := map[tier.Key][]tier.Entry{}
	for _, e := range w.missing {
		of[e.Key] = append(of[e.Key], e)
	}
	err := m.newPass(w.setbacks, all).each(ctx, func(p partition) error {
		for _, e := range of[p.key] {
			if live, err := m.isLive(e.Name); err != nil {
				return err
			} else if !live || !p.uploads() || !hasRecords(p.log, &e) {
				continue
			}
			err := m.state.reconcile(p.log)
			if err == nil {
				err = m.reupload(ctx, s, &job{log: p.log, next: e.Next, replaces: e.Name}, fmt.Errorf("%v: %w", e.Name, object.ErrDamaged))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	w.missing = slices.DeleteFunc(w.missing, func(e tier.Entry) bool {
		live, err := m.isLive(e.Name)
		return !live && err == nil
	})
	return err
}

// names returns the segments of a listing in the order of their partitions and offsets.
func (l listing) names() []tier.Name {
	return slices.SortedFunc(maps.Keys(l), func(a, b tier.Name) int {
		return cmp.Or(tier.CompareTopics(a.Key.Topic, b.Key.Topic), cmp.Compare(a.Key.Partition, b.Key.Partition),
			cmp.Compare(a.Base, b.Base), cmp.Compare(a.Random, b.Random))
	})
}
