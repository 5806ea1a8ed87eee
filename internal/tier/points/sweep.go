package points

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
)

// denseAge is how long every point is kept. Of the older ones, one is kept for each such period.
const denseAge = time.Hour

// sweeper deletes the points that have expired, and the packs that no point names. A pack goes one
// sweep after its last point, so the sweep that takes it sees the hold of every restore that has found the point.
//
// An old point is deleted only if the newest point is whole, and the bucket has all segments that have taken over
// its records.
type sweeper struct {
	retention time.Duration
	ages      *clock.Clock
	last      time.Time       // of the last sweep that could list the objects
	noted     map[Name]bool   // the points whose packs are in uses
	uses      map[string]span // by pack
	// kept has the objects of the points that never expire, and whether each was reported. Every later point names them.
	kept    map[string]bool
	overdue []Name // the expired points that the last sweep has left
	report  func(storage.Event)
}

// span has the sequences of the first and the last point that name a pack.
type span struct{ first, last int64 }

func newSweeper(retention time.Duration, ages *clock.Clock, report func(storage.Event)) *sweeper {
	return &sweeper{retention: retention, ages: ages, report: report,
		noted: map[Name]bool{}, uses: map[string]span{}, kept: map[string]bool{}}
}

func (w *sweeper) keep(objects ...string) {
	for _, object := range objects {
		if _, isKept := w.kept[object]; !isKept {
			w.kept[object] = false
		}
	}
}

// keptOf returns the objects of those points that are kept.
func (w *sweeper) keptOf(names []Name) (objects []string) {
	for _, n := range names {
		if _, isKept := w.kept[n.object()]; isKept {
			objects = append(objects, n.object())
		}
	}
	return objects
}

// withoutKept returns those of some expired points that are not kept, and reports each of the others once.
func (w *sweeper) withoutKept(s tier.Session, names []Name) []Name {
	return slices.DeleteFunc(names, func(n Name) bool {
		reported, isKept := w.kept[n.object()]
		if isKept && !reported {
			w.kept[n.object()] = true
			w.report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "delete the restore point " + n.ID(),
				Err: fmt.Errorf("the store cannot show that it has lost nothing of that point of %s. "+
					"If its disk was set back or repaired, restore the point into another directory to get the lost records. "+
					"It stays until you delete the object %s from %v", n.Time.UTC().Format(time.RFC3339), n.object(), s.Bucket)})
		}
		return isKept
	})
}

func (w *sweeper) interval() time.Duration { return min(denseAge, w.retention/2) }

// note records the packs of a point, and the points that it keeps.
func (w *sweeper) note(n Name, p *point) {
	w.noted[n] = true
	w.keep(p.Keeps...)
	for name := range p.Packs {
		s, found := w.uses[name]
		if !found {
			s.first = n.Sequence
		}
		w.uses[name] = span{first: min(s.first, n.Sequence), last: max(s.last, n.Sequence)}
	}
}

// expired returns the points that are no longer kept. A point is the state of the store until the
// next one, so its age counts from then. Ages are running time, so a step of the clock expires nothing.
// The newest point never expires.
func expired(names []Name, ages *clock.Clock, retention time.Duration) (gone []Name) {
	old, sparse := ages.Cutoff(retention), ages.Cutoff(denseAge)
	times := orderedTimes(names, ages.Time(), func(ms int64) bool { return old.IsProtected(ms) || sparse.IsProtected(ms) })
	for i, n := range names[:max(len(names)-1, 0)] {
		lastOfPeriod := !names[i+1].Time.Truncate(denseAge).Equal(n.Time.Truncate(denseAge))
		if replaced := times[i+1].UnixMilli(); old.IsOlder(replaced) || (sparse.IsOlder(replaced) && !lastOfPeriod) {
			gone = append(gone, n)
		}
	}
	return gone
}

// orderedTimes returns the times of some points, corrected for a clock that was wrong: no point is older
// than the one before it, and a point with a future or wrong time is as old as the next one.
func orderedTimes(names []Name, now time.Time, isWrong func(ms int64) bool) []time.Time {
	times := make([]time.Time, len(names))
	var latest time.Time
	for i, n := range names {
		if !n.Time.After(now) && !isWrong(n.Time.UnixMilli()) {
			if n.Time.After(latest) {
				latest = n.Time
			}
			times[i] = latest
		}
	}
	for i, next := len(times)-1, now; i >= 0; i-- {
		if times[i].IsZero() {
			times[i] = next
		}
		next = times[i]
	}
	return times
}

func (w *sweeper) isDue(now time.Time) bool { return now.Sub(w.last).Abs() >= w.interval() }

// sweep deletes what is no longer needed, given the listed points. off is set if the store writes no points.
func (w *sweeper) sweep(ctx context.Context, s tier.Session, m *memory, names []Name, now time.Time, off bool) error {
	var unread error // a point whose packs are not known, and must therefore all stay
	for _, n := range names {
		if w.noted[n] {
			continue
		}
		switch p, err := load(ctx, s.Bucket, n); {
		case err == nil:
			w.note(n, p)
		case unreadable(err):
			unread = cmp.Or(unread, fmt.Errorf("%w; no packs are deleted until it has expired, or you delete it", err))
		default:
			return err
		}
	}
	packs, err := m.listPacks(ctx, s)
	if err != nil {
		return err
	}
	packs = w.unused(packs, names, m, now)
	if unread != nil {
		packs = nil
	}
	var doomed []Name
	w.overdue = slices.DeleteFunc(w.overdue, func(n Name) bool { return !slices.Contains(names, n) })
	old := w.overdue
	if m.current || off && m.isWhole() { // otherwise the newest point may be damaged, and an older one is all that is left
		old = expired(names, w.ages, w.retention)
		doomed, err = withoutLastCopies(ctx, s, w.withoutKept(s, slices.Clone(old)))
		if err != nil {
			return err
		}
	}
	deleted, err := w.deleteUnheld(ctx, s, names, doomed, packs)
	if err != nil {
		return err
	}
	w.overdue = slices.DeleteFunc(old, func(n Name) bool { return slices.Contains(deleted, n) })
	w.last = now
	return unread
}

// withoutLastCopies returns those points that have no records of segments which the bucket has lost. Later points have
// only the names of these segments.
func withoutLastCopies(ctx context.Context, s tier.Session, names []Name) (others []Name, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	missing, err := s.Missing(ctx)
	if err != nil {
		return nil, err
	}
	if len(missing) == 0 {
		return names, nil
	}
	for _, n := range names {
		switch p, err := load(ctx, s.Bucket, n); {
		case unreadable(err): // the next attempt may read it
		case err != nil:
			return nil, err
		case !p.hasRecordsOf(missing):
			others = append(others, n)
		}
	}
	return others, nil
}

// hasRecordsOf reports whether the packs of a point have some records of tiered segments.
func (p *point) hasRecordsOf(segments []tier.Entry) bool {
	partitions := p.byKey()
	return slices.ContainsFunc(segments, func(e tier.Entry) bool {
		part := partitions[e.Key]
		return part != nil && max(e.Base, part.Segments[0].Base) < min(e.Next, part.End)
	})
}

// unused returns the packs that none of the points names, and that the next one will not name. It
// forgets the points and packs that are gone.
func (w *sweeper) unused(packs []string, names []Name, m *memory, now time.Time) (unused []string) {
	maps.DeleteFunc(w.noted, func(n Name, _ bool) bool { return !slices.Contains(names, n) })
	maps.DeleteFunc(w.uses, func(_ string, s span) bool {
		i, _ := slices.BinarySearchFunc(names, s.first, func(n Name, first int64) int { return cmp.Compare(n.Sequence, first) })
		return i == len(names) || names[i].Sequence > s.last
	})
	for _, name := range packs {
		_, named := w.uses[name]
		_, usable := m.usable[name]
		// The point of a young pack may still arrive, from an earlier leader or process.
		if begun, ours := packTime(name); ours && !named && !usable && now.Sub(begun).Abs() >= w.interval() {
			unused = append(unused, name)
		}
	}
	return unused
}

// deleteUnheld deletes some of the listed points, and some packs, unless a restore holds them. It does so only if this
// store still had its history after it chose them. No later leader names them: it starts from the newest point, and
// uses new names for its packs. It returns the points that it has deleted.
func (w *sweeper) deleteUnheld(ctx context.Context, s tier.Session, listed, points []Name, packs []string) ([]Name, error) {
	if len(points)+len(packs) == 0 {
		return nil, nil
	}
	others, err := s.Others(ctx)
	if err != nil {
		return nil, err
	}
	lapsed := w.ages.Cutoff(holdAge)
	for _, h := range others.Points {
		held, own := parseName(s.History, h.Point)
		if !own || lapsed.IsOlder(h.Renewed) {
			continue
		}
		points = slices.DeleteFunc(points, func(n Name) bool { return n == held })
		if !slices.Contains(listed, held) { // an earlier sweep has just missed the hold, and any pack may be of that point
			packs = nil
		}
	}
	for _, name := range packs {
		if err := s.Bucket.Delete(ctx, tier.PacksPrefix(s.History)+name); err != nil {
			return nil, err
		}
	}
	for _, n := range points {
		if err := s.Bucket.Delete(ctx, n.object()); err != nil {
			return nil, err
		}
	}
	return points, nil
}
