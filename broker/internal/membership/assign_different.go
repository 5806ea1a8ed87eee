package membership

import (
	"cmp"
	"container/heap"
	"slices"
)

// balancePasses bounds how often the topics are gone through to even out the load.
const balancePasses = 16

// reader is a member that reads a topic, while partitions are assigned.
type reader struct {
	member     int     // index
	load       *int    // partitions of the member in all topics
	partitions []int32 // of the topic
}

// assignDifferent is for members that read different topics. Each keeps what it has; then every
// partition without a reader goes to the member with the fewest; then partitions move from
// members with many to members with few.
func assignDifferent(members []subscriber) map[string]Partitions {
	readers, owned := keepOwned(members)
	topics := subscribedTopics(members)
	slices.SortStableFunc(topics, func(a, b *Topic) int {
		m, n := len(readers[a]), len(readers[b])
		return cmp.Or(cmp.Compare(int(b.Partitions)*m, int(a.Partitions)*n), cmp.Compare(m, n))
	})
	for _, t := range topics {
		takers := newTurns(byLoad(readers[t]), 1)
		for p := (Partition{t.ID, 0}); p.Index < t.Partitions; p.Index++ {
			if !owned[p] {
				takers.give(p.Index)
			}
		}
	}
	for pass, moved := 0, true; moved && pass < balancePasses; pass++ {
		moved = false
		for _, t := range topics {
			moved = balance(byLoad(readers[t])) || moved
		}
	}
	targets := map[string]Partitions{}
	for t, all := range readers {
		for _, r := range all {
			id := members[r.member].id
			for _, index := range r.partitions {
				targets[id] = append(targets[id], Partition{t.ID, index})
			}
		}
	}
	for id, list := range targets {
		targets[id] = NewPartitions(list)
	}
	return targets
}

// keepOwned returns the readers of each topic with the partitions that they keep, and all of
// these.
func keepOwned(members []subscriber) (readers map[*Topic][]*reader, owned map[Partition]bool) {
	readers, owned = map[*Topic][]*reader{}, map[Partition]bool{}
	loads := make([]int, len(members))
	for i := range members {
		before := members[i].before
		for _, t := range members[i].topics {
			r := &reader{member: i, load: &loads[i]}
			at, _ := slices.BinarySearchFunc(before, Partition{t.ID, 0}, Partition.compare)
			for ; at < len(before) && before[at].Topic == t.ID && before[at].Index < t.Partitions; at++ {
				if p := before[at]; !owned[p] {
					owned[p], r.partitions = true, append(r.partitions, p.Index)
				}
			}
			loads[i] += len(r.partitions)
			readers[t] = append(readers[t], r)
		}
	}
	return readers, owned
}

// byLoad sorts readers by their number of partitions.
func byLoad(readers []*reader) []*reader {
	order := slices.Clone(readers)
	slices.SortFunc(order, func(a, b *reader) int { return cmp.Or(cmp.Compare(*a.load, *b.load), cmp.Compare(a.member, b.member)) })
	return order
}

// balance moves partitions of a topic between its readers, until none has two more than another
// that could take one. It reports whether any moved. A reader that took a partition never has to
// give one, nor the other way round.
func balance(order []*reader) (moved bool) {
	var holders []*reader
	for _, r := range order {
		if slices.Sort(r.partitions); len(r.partitions) > 0 {
			holders = append(holders, r)
		}
	}
	takers, givers := newTurns(order, 1), newTurns(holders, -1)
	for givers.Len() > 0 && *givers.queue[0].reader.load-*takers.queue[0].reader.load > 1 {
		takers.give(givers.take())
		moved = true
	}
	return moved
}

// turns is a heap of readers. The next one has the lowest load and is the first of those in a
// list, or with the direction -1 the highest, and is the last.
type turns struct {
	queue     []turn
	direction int
}

type turn struct {
	reader      *reader
	load, place int
}

func newTurns(order []*reader, direction int) *turns {
	t := &turns{make([]turn, len(order)), direction}
	for i, r := range order {
		t.queue[i] = turn{r, *r.load, i}
	}
	heap.Init(t)
	return t
}

// give gives a partition to the next reader.
func (t *turns) give(index int32) {
	r := t.queue[0].reader
	r.partitions = append(r.partitions, index)
	*r.load++
	t.queue[0].load = *r.load
	heap.Fix(t, 0)
}

// take takes the last partition from the next reader.
func (t *turns) take() int32 {
	r := t.queue[0].reader
	last := len(r.partitions) - 1
	index := r.partitions[last]
	r.partitions = r.partitions[:last]
	*r.load--
	if t.queue[0].load = *r.load; last == 0 {
		heap.Pop(t)
	} else {
		heap.Fix(t, 0)
	}
	return index
}

func (t *turns) Len() int      { return len(t.queue) }
func (t *turns) Swap(i, j int) { t.queue[i], t.queue[j] = t.queue[j], t.queue[i] }
func (t *turns) Push(x any)    { t.queue = append(t.queue, x.(turn)) }

func (t *turns) Less(i, j int) bool {
	a, b := &t.queue[i], &t.queue[j]
	return t.direction*cmp.Or(cmp.Compare(a.load, b.load), cmp.Compare(a.place, b.place)) < 0
}

func (t *turns) Pop() any {
	last := t.queue[len(t.queue)-1]
	t.queue = t.queue[:len(t.queue)-1]
	return last
}
