package membership

import (
	"cmp"
	"encoding/binary"
	"slices"
	"unicode/utf16"
)

// assignUniform spreads all partitions evenly over the members, and leaves as many as possible
// where they are. If all members read the same topics, the result is that of Kafka.
func assignUniform(members []subscriber) map[string]Partitions {
	if len(members) == 0 {
		return nil
	}
	members = slices.Clone(members)
	size := tableSize(len(members))
	slices.SortStableFunc(members, func(a, b subscriber) int { return cmp.Compare(slotOf(a.id, size), slotOf(b.id, size)) })
	for i := range members {
		if !slices.Equal(members[i].topics, members[0].topics) {
			return assignDifferent(members)
		}
	}
	return assignSame(members)
}

// assignSame is for members that all read the same topics.
func assignSame(members []subscriber) map[string]Partitions {
	topics := slices.Clone(members[0].topics)
	size := tableSize(len(topics) + 1)
	slices.SortStableFunc(topics, func(a, b *Topic) int { return cmp.Compare(slotOfTopic(a, size), slotOfTopic(b, size)) })
	taken := map[Partition]bool{}
	for i := range members {
		for _, p := range members[i].before {
			taken[p] = true
		}
	}
	exists, count, free := map[Partition]bool{}, 0, []Partition(nil)
	for _, t := range topics {
		for p := (Partition{t.ID, 0}); p.Index < t.Partitions; p.Index++ {
			count++
			if exists[p] = true; !taken[p] {
				free = append(free, p)
			}
		}
	}
	type need struct {
		id    string
		count int
	}
	var needs []need
	targets := map[string]Partitions{}
	each, extras := count/len(members), count%len(members) // some members get one more
	for i := range members {
		quota, extra := each, extras > 0
		if extra {
			quota++
		}
		var kept Partitions
		for _, p := range members[i].before {
			switch {
			case !exists[p]:
				continue
			case len(kept) < quota:
				kept = append(kept, p)
			default:
				free = append(free, p)
			}
			exists[p] = false // for the others
		}
		if extra && len(kept) < quota && len(members)-i > extras { // a later member may have it already
			quota, extra = quota-1, false
		}
		if extra {
			extras--
		}
		targets[members[i].id] = kept
		needs = append(needs, need{members[i].id, quota - len(kept)})
	}
	for _, n := range needs {
		targets[n.id] = targets[n.id].plus(free[:n.count])
		free = free[n.count:]
	}
	return targets
}

// tableSize returns the number of slots of a Java hash map with n entries.
func tableSize(n int) uint32 {
	size := uint32(16)
	for float64(n) > 0.75*float64(size) {
		size *= 2
	}
	return size
}

// slotOf returns the slot of a string in a Java hash map: members without another order come in
// this one.
func slotOf(s string, size uint32) uint32 {
	h := uint32(0)
	for _, unit := range utf16.Encode([]rune(s)) {
		h = 31*h + uint32(unit)
	}
	return (h ^ h>>16) & (size - 1)
}

func slotOfTopic(t *Topic, size uint32) uint32 {
	x := binary.BigEndian.Uint64(t.ID[:8]) ^ binary.BigEndian.Uint64(t.ID[8:])
	h := uint32(x>>32) ^ uint32(x)
	return (h ^ h>>16) & (size - 1)
}
