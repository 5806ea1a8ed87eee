package epochs

import (
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
)

// TestCache checks Kafka's rules for assigning and truncating epochs.
func TestCache(t *testing.T) {
	type pairs [][2]int64 // epoch and start
	entries := func(p pairs) (all []checkpoint.EpochEntry) {
		for _, e := range p {
			all = append(all, checkpoint.EpochEntry{Epoch: int32(e[0]), Start: e[1]})
		}
		return all
	}
	for _, c := range []struct {
		name   string
		before pairs
		do     func(*Cache)
		want   pairs
	}{
		{"first", nil, func(c *Cache) { c.Assign(0, 0) }, pairs{{0, 0}}},
		{"same epoch later: nothing", pairs{{2, 10}}, func(c *Cache) { c.Assign(2, 20) }, pairs{{2, 10}}},
		{"same epoch earlier", pairs{{1, 0}, {2, 10}}, func(c *Cache) { c.Assign(2, 5) }, pairs{{1, 0}, {2, 5}}},
		{"higher", pairs{{1, 0}}, func(c *Cache) { c.Assign(4, 10) }, pairs{{1, 0}, {4, 10}}},
		{"higher at the same offset replaces", pairs{{1, 0}, {2, 10}}, func(c *Cache) { c.Assign(4, 10) }, pairs{{1, 0}, {4, 10}}},
		{"lower replaces the tail", pairs{{1, 0}, {3, 10}, {5, 20}}, func(c *Cache) { c.Assign(2, 30) }, pairs{{1, 0}, {2, 30}}},
		{"earlier replaces the tail", pairs{{1, 0}, {3, 10}, {5, 20}}, func(c *Cache) { c.Assign(6, 7) }, pairs{{1, 0}, {6, 7}}},
		{"negative: nothing", pairs{{1, 0}}, func(c *Cache) { c.Assign(-1, 7); c.Assign(3, -1) }, pairs{{1, 0}}},
		{"end inside", pairs{{1, 0}, {3, 10}}, func(c *Cache) { c.TruncateEnd(11) }, pairs{{1, 0}, {3, 10}}},
		{"end at a start", pairs{{1, 0}, {3, 10}}, func(c *Cache) { c.TruncateEnd(10) }, pairs{{1, 0}}},
		{"end at all", pairs{{1, 5}, {3, 10}}, func(c *Cache) { c.TruncateEnd(0) }, nil},
		{"start inside", pairs{{1, 0}, {3, 10}}, func(c *Cache) { c.TruncateStart(4) }, pairs{{1, 4}, {3, 10}}},
		{"start at a start", pairs{{1, 0}, {3, 10}}, func(c *Cache) { c.TruncateStart(10) }, pairs{{3, 10}}},
		{"start behind all", pairs{{1, 0}, {3, 10}}, func(c *Cache) { c.TruncateStart(50) }, pairs{{3, 50}}},
		{"start before all", pairs{{1, 5}}, func(c *Cache) { c.TruncateStart(2) }, pairs{{1, 5}}},
	} {
		x := &Cache{entries: entries(c.before)}
		kept := x.entries
		c.do(x)
		if !slices.Equal(x.entries, entries(c.want)) {
			t.Errorf("%s: %v, want %v", c.name, x.entries, c.want)
		}
		if !slices.Equal(kept, entries(c.before)) {
			t.Errorf("%s: a slice that was handed out changed", c.name)
		}
	}
}
