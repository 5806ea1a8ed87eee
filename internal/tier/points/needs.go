package points

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
)

// segmentSet has the tiered segments that a point knows, including the retired ones.
type segmentSet struct {
	point Name
	has   map[tier.Name]bool
}

// overdueSet has the points that stay although they have expired, and the tiered segments that they need. Such a point
// is kept, has the last copy of some records, or is held by a restore. A set never changes once Needs can see it.
type overdueSet struct {
	points []Name
	needs  map[tier.Name]bool
}

// Needs implements tier.Points. A point may need a segment if its state topic ends before the retirement. The last point of
// a store that writes no more would hold all later segments for ever, and so would an overdue point. Their own
// tables therefore decide. It is safe for concurrent use.
//
// A fixed delay could not replace this check, because the newest point of a store whose uploads fail can be of any
// age.
func (w *Writer) Needs(ctx context.Context, s tier.Session) (func(tier.Entry) bool, error) {
	writing := w.writing.Load() // first: a point that is finished afterwards is listed
	var newest Name
	if w.o.Off {
		newest = w.reached(s.History)
	}
	names, err := listOwn(ctx, s, newest)
	if err != nil {
		return nil, err
	}
	const none = math.MaxInt64
	oldest := int64(none)
	overdue := w.overdue.Load()
	for _, n := range names {
		if !slices.Contains(overdue.points, n) {
			oldest = min(oldest, n.stateEnd)
		}
	}
	if oldest == none && writing {
		oldest = 0
	}
	var last map[tier.Name]bool // nil: any segment may be needed
	if w.o.Off && len(names) > 0 {
		// The newest point stays. Its table still has all that the earlier points need.
		last, err = w.segmentsOf(ctx, s, names[len(names)-1])
		if err != nil && !unreadable(err) { // Expire and verify report the other errors
			return nil, err
		}
	}
	byRetirement := func(e tier.Entry) bool { return oldest <= e.RetiredAt }
	return func(e tier.Entry) bool {
		isKnown := last == nil || last[e.Name]
		return overdue.needs[e.Name] || (byRetirement(e) && isKnown)
	}, nil
}

// noteOverdue reads which segments the overdue points need. It reads a point again only after another one has gone.
// A point that cannot be read goes on holding all segments that were retired after it.
func (w *Writer) noteOverdue(ctx context.Context, s tier.Session, names []Name) error {
	known := w.overdue.Load()
	if slices.ContainsFunc(known.points, func(n Name) bool { return !slices.Contains(names, n) }) {
		known = &overdueSet{}
	}
	next := &overdueSet{points: slices.Clone(known.points), needs: map[tier.Name]bool{}}
	maps.Copy(next.needs, known.needs)
	defer w.overdue.Store(next)
	for _, n := range names {
		if slices.Contains(known.points, n) {
			continue
		}
		live, _, err := entriesOf(ctx, s, n)
		if unreadable(err) {
			w.o.Report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "read the restore point " + n.ID(),
				Err: fmt.Errorf("%w; the segments that were removed since that point stay in %v until it can be read, or you delete the object %s",
					err, s.Bucket, n.object())})
			continue
		}
		if err != nil {
			return err
		}
		next.points = append(next.points, n)
		for _, e := range live {
			next.needs[e.Name] = true
		}
	}
	return nil
}

// segmentsOf returns the segments of a point that does not expire. It reads them only once.
func (w *Writer) segmentsOf(ctx context.Context, s tier.Session, n Name) (map[tier.Name]bool, error) {
	if cached := w.segments.Load(); cached != nil && cached.point == n {
		return cached.has, nil
	}
	live, retired, err := entriesOf(ctx, s, n)
	if err != nil {
		return nil, err
	}
	has := map[tier.Name]bool{}
	for _, e := range slices.Concat(live, retired) {
		has[e.Name] = true
	}
	w.segments.Store(&segmentSet{n, has})
	return has, nil
}

// entriesOf reads the table of a point.
func entriesOf(ctx context.Context, s tier.Session, n Name) (live, retired []tier.Entry, err error) {
	p, err := load(ctx, s.Bucket, n)
	if err != nil {
		return nil, nil, err
	}
	err = withTable(ctx, s.Bucket, n.History, p, func(t *tier.Table) (err error) {
		live, err = t.All()
		if err == nil {
			retired, err = t.Retired(math.MaxInt64)
		}
		return err
	})
	return live, retired, err
}
