package statetopic

import (
	"fmt"
	"testing"
)

// groupsIn adds the ids group-0 to group-(count-1) that lie in the partitions that are
// here, of total.
func (e evidence) groupsIn(total, count int, here func(int) bool) evidence {
	for i := range count {
		id := fmt.Sprint("group-", i)
		if p := PartitionOf(id, total); here(p) {
			e.add(Hash(id), int32(p))
		}
	}
	return e
}

func TestEvidence_Total(t *testing.T) {
	all := func(int) bool { return true }
	even := func(n int) bool { return n%2 == 0 }
	below := func(end int) func(int) bool { return func(n int) bool { return n < end } }
	for _, c := range []struct {
		name string
		e    evidence
		want int32 // 0: not known
	}{
		{"all here, unused", evidence{least: 50}, 50},
		{"all here, one group", evidence{least: 50}.groupsIn(50, 1, all), 50},
		{"one partition, unused", evidence{least: 1}, 0},
		{"one partition, one group", evidence{least: 1}.groupsIn(1, 1, all), 0},
		{"one partition that was recorded", evidence{least: 1, stored: 1}, 1},
		{"the first of ten, two groups", evidence{least: 1}.groupsIn(10, 20, below(1)), 0},
		{"the first of 50, two groups", evidence{least: 1}.groupsIn(50, 100, below(1)), 50},
		{"two partitions, unused", evidence{least: 2}, 0},
		{"one partition, many groups", evidence{least: 1}.groupsIn(1, 100, all), 1},
		{"two partitions", evidence{least: 2}.groupsIn(2, 100, all), 2},
		{"the first of two, few groups", evidence{least: 1}.groupsIn(2, 8, even), 0},
		{"the first, and two of the other topic", evidence{least: 1, other: 2}.groupsIn(2, 2, even), 0},
		{"one partition, three groups", evidence{least: 1}.groupsIn(1, 3, all), 1},
		{"ten partitions, unused", evidence{least: 10, other: 50}, 0},
		{"every second, unused", evidence{least: 49, gaps: true}, 0},
		{"every second, one group", evidence{least: 49, gaps: true}.groupsIn(50, 2, even), 50},
		{"every second", evidence{least: 49, gaps: true}.groupsIn(50, 40, even), 50},
		{"every second of 12", evidence{least: 11, gaps: true}.groupsIn(12, 40, even), 12},
		{"every second of 100", evidence{least: 99, gaps: true}.groupsIn(100, 40, even), 100},
		{"the last ten are elsewhere", evidence{least: 40}.groupsIn(50, 40, below(40)), 50},
		{"the second half is elsewhere", evidence{least: 25}.groupsIn(50, 400, below(25)), 50},
		{"the same, few groups", evidence{least: 25}.groupsIn(50, 40, below(25)), 50},
		{"25 partitions", evidence{least: 25}.groupsIn(25, 40, all), 25},
		{"all but the first are elsewhere", evidence{least: 1}.groupsIn(50, 400, below(1)), 50},
		{"stored when one could not be looked into", evidence{least: 50, stored: 49}.groupsIn(50, 9, all), 50},
		{"stored when all were here", evidence{least: 25, stored: 50}, 50},
		{"an earlier release wrote by a wrong number", evidence{least: 50, stored: 49}.groupsIn(50, 40, all).groupsIn(49, 5, all), 50},
		{"an earlier release wrote all by a wrong number", evidence{least: 50, stored: 49}.groupsIn(49, 40, all), 50},
		{"all by a number that nothing explains", evidence{least: 50}.groupsIn(49, 40, all), 0},
		{"records contradict each other", evidence{least: 3, distances: []int32{8, 11, 13}}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got, _ := c.e.total(); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
