package snapshots

import (
	"slices"
	"testing"
)

// TestSpareSnapshots checks which snapshots can be removed: not the newest two, nor the one
// from which recovery or a truncation continues.
func TestSpareSnapshots(t *testing.T) {
	for _, c := range []struct {
		name      string
		snapshots []int64
		head      int64
		needed    int64
		spare     []int64
	}{
		{"few", []int64{10, 20}, 0, 5, nil},
		{"the newest at or below", []int64{10, 20, 30, 40, 50}, 0, 25, []int64{10, 30}},
		{"just at", []int64{10, 20, 30, 40, 50}, 0, 30, []int64{10, 20}},
		{"among the newest two", []int64{10, 20, 30, 40, 50}, 0, 45, []int64{10, 20, 30}},
		{"none below, all from the beginning is there", []int64{10, 20, 30, 40, 50}, 0, 5, []int64{10, 20, 30}},
		{"none below: the oldest behind the head", []int64{10, 20, 30, 40, 50}, 10, 5, []int64{20, 30}},
		{"before the head", []int64{10, 20, 30, 40, 50}, 15, 12, []int64{10, 30}},
		{"before the head, and needed", []int64{10, 20, 30, 40, 50}, 25, 22, []int64{10, 20}},
		{"all before the head", []int64{10, 20, 30}, 100, 50, []int64{10}},
		{"none", nil, 100, 50, nil},
	} {
		if got := unneededOf(c.snapshots, c.head, c.needed); !slices.Equal(got, c.spare) {
			t.Errorf("%s: %v can go, want %v", c.name, got, c.spare)
		}
	}
}
