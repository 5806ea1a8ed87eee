package points

import (
	"context"
	"math"

	"github.com/oncelog/oncelog/internal/tier"
)

// lastPoint is the newest point of a store that writes no more, with the tiered segments that it knows.
type lastPoint struct {
	name     Name
	segments map[tier.Name]bool
}

// Needs implements tier.Points. A point may need a segment if its state topic ends before the
// retirement. It is safe for concurrent use.
func (w *Writer) Needs(ctx context.Context, s tier.Session) (func(tier.Entry) bool, error) {
	writing := w.writing.Load() // first: a point that is finished afterwards is listed
	names, err := listOwn(ctx, s, Name{})
	if err != nil {
		return nil, err
	}
	oldest := int64(math.MaxInt64)
	if len(names) == 0 && writing {
		oldest = 0
	}
	for _, n := range names {
		oldest = min(oldest, n.stateEnd)
	}
	byRetirement := func(e tier.Entry) bool { return oldest <= e.RetiredAt }
	if !w.o.Off || len(names) == 0 {
		return byRetirement, nil
	}
	// The newest point stays for ever, so it must not keep the segments that were uploaded after it.
	// Its table still has all that the earlier points need.
	last, err := w.lastPoint(ctx, s, names[len(names)-1])
	if unreadable(err) { // Expire and verify report that
		return byRetirement, nil
	} else if err != nil {
		return nil, err
	}
	return func(e tier.Entry) bool { return byRetirement(e) && last.segments[e.Name] }, nil
}

func (w *Writer) lastPoint(ctx context.Context, s tier.Session, n Name) (*lastPoint, error) {
	if last := w.last.Load(); last != nil && last.name == n {
		return last, nil
	}
	p, err := load(ctx, s.Bucket, n)
	if err != nil {
		return nil, err
	}
	last := &lastPoint{name: n, segments: map[tier.Name]bool{}}
	err = withTable(ctx, s.Bucket, n.History, p, func(t *tier.Table) error {
		live, retired, err := entriesOf(t)
		for _, e := range append(live, retired...) {
			last.segments[e.Name] = true
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	w.last.Store(last)
	return last, nil
}
