package membership

import (
	"cmp"
	"slices"
)

// balancePasses bounds how often the topics are gone through to even out the load.
const balancePasses = 16

// loads are the partitions of each member while they are assigned, by index of the member.
type loads struct {
	members []subscriber
	sets    []map[Partition]bool
}

// assignDifferent is for members that read different topics. Each keeps what it has; then every
// partition without a reader goes to the member with the fewest; then partitions move from
// members with many to members with few.
func assignDifferent(members []subscriber) map[string]Partitions {
	l := loads{members, make([]map[Partition]bool, len(members))}
	owned := map[Partition]bool{}
	for i := range members {
		l.sets[i] = map[Partition]bool{}
		for _, t := range members[i].topics {
			for p := (Partition{t.ID, 0}); p.Index < t.Partitions; p.Index++ {
				if members[i].before.has(p) && !owned[p] {
					l.sets[i][p], owned[p] = true, true
				}
			}
		}
	}
	topics, readers := subscribedTopics(members), map[*Topic][]int{}
	for i := range members {
		for _, t := range members[i].topics {
			readers[t] = append(readers[t], i)
		}
	}
	slices.SortStableFunc(topics, func(a, b *Topic) int {
		m, n := len(readers[a]), len(readers[b])
		return cmp.Or(cmp.Compare(int(b.Partitions)*m, int(a.Partitions)*n), cmp.Compare(m, n))
	})
	for _, t := range topics {
		order := l.byLoad(readers[t])
		for p := (Partition{t.ID, 0}); p.Index < t.Partitions; p.Index++ {
			if !owned[p] {
				l.sets[l.least(order)][p] = true
			}
		}
	}
	for pass, moved := 0, true; moved && pass < balancePasses; pass++ {
		moved = false
		for _, t := range topics {
			moved = l.balance(t, l.byLoad(readers[t])) || moved
		}
	}
	targets := map[string]Partitions{}
	for i, set := range l.sets {
		list := make([]Partition, 0, len(set))
		for p := range set {
			list = append(list, p)
		}
		targets[members[i].id] = NewPartitions(list)
	}
	return targets
}

// byLoad sorts members by their number of partitions.
func (l *loads) byLoad(of []int) []int {
	order := slices.Clone(of)
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(l.sets[a]), len(l.sets[b])) })
	return order
}

// least returns the first member with the fewest partitions.
func (l *loads) least(order []int) int {
	return slices.MinFunc(order, func(a, b int) int { return cmp.Compare(len(l.sets[a]), len(l.sets[b])) })
}

// balance moves partitions of a topic between its readers, until none has two more than another
// that could take one. It reports whether any moved.
func (l *loads) balance(t *Topic, order []int) (moved bool) {
	for {
		from, highest := -1, Partition{}
		for _, i := range order {
			if from >= 0 && len(l.sets[i]) < len(l.sets[from]) {
				continue
			}
			for index := t.Partitions - 1; index >= 0; index-- {
				if p := (Partition{t.ID, index}); l.sets[i][p] {
					from, highest = i, p
					break
				}
			}
		}
		to := l.least(order)
		if from < 0 || len(l.sets[from])-len(l.sets[to]) <= 1 {
			return moved
		}
		delete(l.sets[from], highest)
		l.sets[to][highest], moved = true, true
	}
}
