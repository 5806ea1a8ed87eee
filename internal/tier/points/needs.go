package points

import (
	"context"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/tier"
)

// segmentSet has the tiered segments that a point knows, including the retired ones.
type segmentSet struct {
	point Name
	has   map[tier.Name]bool
}

// Needs implements tier.Points. A point may need a segment if its state topic ends before the retirement. The last point of
// a store that writes no more would hold all later segments for ever, so its own table decides. It is safe for concurrent use.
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
	for _, n := range names {
		oldest = min(oldest, n.stateEnd)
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
	return func(e tier.Entry) bool { return byRetirement(e) && (last == nil || last[e.Name]) }, nil
}

// segmentsOf returns the segments of a point that does not expire. It reads them only once.
func (w *Writer) segmentsOf(ctx context.Context, s tier.Session, n Name) (map[tier.Name]bool, error) {
	if cached := w.segments.Load(); cached != nil && cached.point == n {
		return cached.has, nil
	}
	p, err := load(ctx, s.Bucket, n)
	if err != nil {
		return nil, err
	}
	has := map[tier.Name]bool{}
	err = withTable(ctx, s.Bucket, n.History, p, func(t *tier.Table) error {
		live, err := t.All()
		if err != nil {
			return err
		}
		retired, err := t.Retired(math.MaxInt64)
		for _, e := range slices.Concat(live, retired) {
			has[e.Name] = true
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	w.segments.Store(&segmentSet{n, has})
	return has, nil
}
