package membership

import (
	"bytes"
	"cmp"
	"slices"
)

func (t *Topic) compare(u *Topic) int { return bytes.Compare(t.ID[:], u.ID[:]) }

// subscribedTopics returns the topics that any of the members reads, sorted by id.
func subscribedTopics(members []subscriber) []*Topic {
	var all []*Topic
	for i := range members {
		all = append(all, members[i].topics...)
	}
	slices.SortFunc(all, (*Topic).compare)
	return slices.Compact(all)
}

// assignRange gives each member consecutive partitions of each topic that it reads. Members of
// the same place in the order get the same partitions of all topics with as many.
func assignRange(members []subscriber) map[string]Partitions {
	order := slices.Clone(members)
	slices.SortFunc(order, func(a, b subscriber) int { // static members first
		return cmp.Or(boolCompare(a.instance == "", b.instance == ""), cmp.Compare(a.instance, b.instance), cmp.Compare(a.id, b.id))
	})
	readers := map[*Topic][]string{}
	for i := range order {
		for _, t := range order[i].topics {
			readers[t] = append(readers[t], order[i].id)
		}
	}
	targets := map[string]Partitions{}
	for _, t := range subscribedTopics(members) {
		n := int32(len(readers[t]))
		next := int32(0)
		for i, id := range readers[t] {
			end := next + t.Partitions/n
			if int32(i) < t.Partitions%n {
				end++
			}
			for ; next < end; next++ {
				targets[id] = append(targets[id], Partition{t.ID, next})
			}
		}
	}
	return targets
}

func boolCompare(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
