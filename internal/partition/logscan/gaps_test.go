package logscan

import (
	"math"
	"testing"

	"github.com/oncelog/oncelog/internal/storage"
)

// TestBetween decides on the offsets [10, 20) between two segments.
func TestBetween(t *testing.T) {
	const clean = -1
	for _, c := range []struct {
		name  string
		gaps  Gaps
		point int64
		want  Gap
	}{
		{"never compacted, closed", Gaps{Scope: GapsNowhere}, clean, GapDamage},
		{"never compacted, below the recovery point", Gaps{Scope: GapsNowhere}, 11, GapDamage},
		{"never compacted, above it", Gaps{Scope: GapsNowhere}, 10, GapLost},
		{"chained, above the recovery point", Gaps{Scope: GapsInSegments}, 10, GapLost},
		{"chained, around it", Gaps{Scope: GapsInSegments}, 20, GapDamage},
		{"chained, below it", Gaps{Scope: GapsInSegments}, 21, GapUnproven},
		{"chained, below its cleaner", Gaps{Scope: GapsInSegments, CompactedTo: 20}, 0, GapCompacted},
		{"chained, above its cleaner", Gaps{Scope: GapsInSegments, CompactedTo: 10}, 0, GapLost},
		{"nothing known", Gaps{}, clean, GapUnproven},
		{"below the cleaner", Gaps{CompactedTo: 20}, clean, GapCompacted},
		{"above the cleaner", Gaps{CompactedTo: 10}, clean, GapDamage},
		{"above the cleaner, which may have died", Gaps{CompactedTo: 10}, 0, GapUnproven},
		{"with the last batch of a producer", Gaps{CompactedTo: 20, Kept: []int64{3, 19}}, clean, GapDamage},
		{"beside those", Gaps{CompactedTo: 20, Kept: []int64{9, 20}}, clean, GapCompacted},
	} {
		s := Source{Clean: c.point == clean, Points: storage.Points{RecoveryPoint: c.point}, Gaps: c.gaps}
		if got := s.Between(10, 20); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
	s := Source{Gaps: Gaps{Scope: GapsInSegments}}
	if got := s.Between(10, 11+math.MaxInt32); got != GapUnproven {
		t.Errorf("a batch too far away for the index of the segment before: %d", got)
	}
}

// Only a recorded log start shows that segments are in a remote store, whichever program wrote them.
func TestBefore(t *testing.T) {
	for _, c := range []struct {
		gaps   Gaps
		listed bool
		want   Gap
	}{
		{Gaps{Tiered: true}, true, GapRemote},
		{Gaps{Tiered: true, Scope: GapsNowhere}, true, GapRemote},
		{Gaps{Tiered: true}, false, GapDamage},
		{Gaps{}, true, GapDamage},
	} {
		s := Source{Points: storage.Points{LogStart: 5, Listed: c.listed}, Gaps: c.gaps}
		if got := s.Before(10); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
