package points

import (
	"context"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/tier"
)

// segmentSet has the tiered segments that a point knows. The value is false for those that were already retired.
type segmentSet map[tier.Name]bool

// Needs implements tier.Points. A point may need a segment if its state topic ends before the retirement. A point that
// does not expire would so hold all later segments for ever, so its own table decides. It is safe for concurrent use.
func (w *Writer) Needs(ctx context.Context, s tier.Session) (func(tier.Entry) bool, error) {
	writing := w.writing.Load() // first: a point that is finished afterwards is listed
	var newest Name
	if w.o.Off {
		newest = w.lineage.reached(s.History)
	}
	names, err := listOwn(ctx, s, newest)
	if err != nil {
		return nil, err
	}
	w.tables.Range(func(n, _ any) bool {
		if !slices.Contains(names, n.(Name)) {
			w.tables.Delete(n)
		}
		return true
	})
	const none = math.MaxInt64
	oldest := int64(none)
	var kept []segmentSet
	for _, n := range names {
		if w.lineage.isKept(n) {
			segments, err := w.segmentsOf(ctx, s, n)
			if err == nil {
				kept = append(kept, segments)
				continue
			}
			if !unreadable(err) {
				return nil, err
			}
		}
		oldest = min(oldest, n.stateEnd)
	}
	if oldest == none && writing {
		oldest = 0
	}
	var last segmentSet // nil: any segment may be needed
	if w.o.Off && len(names) > 0 {
		// The newest point stays. Its table still has all that the earlier points need.
		last, err = w.segmentsOf(ctx, s, names[len(names)-1])
		if err != nil && !unreadable(err) { // Expire and verify report the other errors
			return nil, err
		}
	}
	byRetirement := func(e tier.Entry) bool { return oldest <= e.RetiredAt }
	return func(e tier.Entry) bool {
		if slices.ContainsFunc(kept, func(segments segmentSet) bool { return segments[e.Name] }) {
			return true
		}
		_, known := last[e.Name]
		return byRetirement(e) && (last == nil || known)
	}, nil
}

// segmentsOf returns the segments of a point that does not expire. It reads them only once.
func (w *Writer) segmentsOf(ctx context.Context, s tier.Session, n Name) (segmentSet, error) {
	if cached, found := w.tables.Load(n); found {
		return cached.(segmentSet), nil
	}
	p, err := load(ctx, s.Bucket, n)
	if err != nil {
		return nil, err
	}
	segments := segmentSet{}
	err = withTable(ctx, s.Bucket, n.History, p, func(t *tier.Table) error {
		live, retired, err := entriesOf(t)
		for _, e := range retired {
			segments[e.Name] = false
		}
		for _, e := range live {
			segments[e.Name] = true
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	w.tables.Store(n, segments)
	return segments, nil
}
