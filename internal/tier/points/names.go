package points

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log/bucket"
)

// Name is what the name of a point's object says, so that a listing suffices to choose among points.
type Name struct {
	History  tier.ID
	Sequence int64     // above that of all points that its writer could list
	Time     time.Time // of the cut
	stateEnd int64     // of the state topic of tiered storage
	random   uint32    // the mark of its token, if it has one
}

// Formats of the last part of names.
const (
	pointFormat = "%012d-%d-%d-%08x" // sequence, time, end of the state topic, random
	packFormat  = "%d-%06d-%08x"     // time, number within its point, random
)

// ID returns the text by which a user chooses the point.
func (n Name) ID() string { return fmt.Sprintf("%d-%08x", n.Sequence, n.random) }

func (n Name) object() string {
	return tier.PointsPrefix(n.History) + fmt.Sprintf(pointFormat, n.Sequence, n.Time.UnixMilli(), n.stateEnd, n.random)
}

// parseName returns the point that an object of a history describes, and whether it describes one.
func parseName(history tier.ID, object string) (Name, bool) {
	rest, ok := strings.CutPrefix(object, tier.PointsPrefix(history))
	if !ok {
		return Name{}, false
	}
	n, ms := Name{History: history}, int64(0)
	_, err := fmt.Sscanf(rest, "%d-%d-%d-%x", &n.Sequence, &ms, &n.stateEnd, &n.random)
	n.Time = time.UnixMilli(ms)
	return n, err == nil && n.object() == object
}

// sortNames sorts the points of a history, oldest first. A deposed leader's last point can have the
// sequence of its successor's first.
func sortNames(names []Name) {
	slices.SortStableFunc(names, func(a, b Name) int { return cmp.Or(cmp.Compare(a.Sequence, b.Sequence), a.Time.Compare(b.Time)) })
}

// list returns the points of a history, oldest first. It ignores objects with other names.
func list(ctx context.Context, b bucket.Bucket, history tier.ID) (names []Name, err error) {
	err = bucket.Walk(ctx, b, tier.PointsPrefix(history), func(o bucket.Object) error {
		if n, ok := parseName(history, o.Name); ok {
			names = append(names, n)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the restore points: %w", err)
	}
	sortNames(names)
	return names, nil
}

// listOwn returns the points of a running store, whose newest is expected to be among them unless it is zero. A disk
// that is not mounted lists none, so a listing without that point is repeated once the bucket has proved itself.
func listOwn(ctx context.Context, s tier.Session, expected Name) ([]Name, error) {
	names, err := list(ctx, s.Bucket, s.History)
	if err != nil || slices.Contains(names, expected) || (expected == Name{} && len(names) > 0) {
		return names, err
	}
	if err := s.Fence(ctx); err != nil {
		return nil, err
	}
	return list(ctx, s.Bucket, s.History)
}

// newPackName returns a name that was never used, without the prefix of the history.
func newPackName(now time.Time, number int) string {
	return fmt.Sprintf(packFormat, now.UnixMilli(), number, uint32(tier.NewID()))
}

// packTime returns when a pack was begun, or false if the name is not that of a pack.
func packTime(name string) (time.Time, bool) {
	var ms, number int64
	var random uint32
	_, err := fmt.Sscanf(name, "%d-%d-%x", &ms, &number, &random)
	return time.UnixMilli(ms), err == nil && fmt.Sprintf(packFormat, ms, number, random) == name
}
