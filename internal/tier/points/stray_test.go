package points

import (
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
)

// The third point is written before the machine has its time. The second one was the state of the store until then.
func TestExpired_PointWithStrayTime(t *testing.T) {
	const retention = 24 * time.Hour
	now := time.UnixMilli(1_800_000_000_000)
	names := []Name{{Sequence: 1, Time: now.Add(-4 * retention)}, {Sequence: 2, Time: now.Add(-3 * retention)}, {Sequence: 3, Time: time.Unix(30, 0)}}
	ages := clock.New(func() time.Time { return now })
	for _, now = range []time.Time{names[2].Time, now} {
		ages.Look()
	}
	if gone := expired(names, ages, retention); !slices.Equal(gone, names[:1]) {
		t.Errorf("expired are %v, want only the first point", gone)
	}
}
