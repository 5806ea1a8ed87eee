package broker

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// placement decides which brokers clients see as the replicas of a topic. It does not affect where data is stored:
// virtual brokers share one copy, and every node of a cluster has every partition.
type placement struct {
	topicconfig.Placement
	brokers   []int32 // in a cluster, the leader comes first
	shift     int32   // the id of a broker minus its number in Assigned
	inCluster bool
	leader    int32 // of a cluster, or -1
	repeats   bool  // a factor above the number of brokers names brokers several times
}

// repeatedMax limits the replicas that a partition gets by repeating brokers, so that a huge replication factor
// does not determine the size of responses.
const repeatedMax = 16

// placement combines what is stored for a topic with the present brokers.
func (r *role) placement(stored topicconfig.Placement) placement {
	p := placement{Placement: stored, leader: -1, repeats: r.options.AnyReplication}
	if r.cluster == nil {
		p.brokers, p.shift = r.topology.brokerIDs(), r.topology.node()-1
		return p
	}
	v := r.cluster.look()
	if r.leads {
		p.leader = r.topology.node()
	} else if _, found := v.Member(v.lastLeader); found { // the replicas stay the same during an election
		p.leader = v.lastLeader
	}
	p.inCluster = true
	p.brokers, _, _ = v.replicas(p.leader)
	return p
}

func (r *role) placementOf(config *oncelog.TopicConfig) placement {
	return r.placement(topicconfig.PlacementOf((*topicconfig.Config)(config)))
}

// isAssigned reports whether brokers are stored for a partition.
func (p placement) isAssigned(partition int32) bool { return int(partition) < len(p.Assigned) }

// replicas returns the ids of the brokers of a partition. Among virtual brokers, the first one leads.
func (p placement) replicas(partition int32) []int32 {
	if p.isAssigned(partition) {
		return p.complete(partition, shifted(p.Assigned[partition], p.shift), len(p.Assigned[partition]))
	}
	return p.complete(partition, nil, p.factor())
}

// factor returns the number of replicas of the partitions that have no assignment.
func (p placement) factor() int {
	switch {
	case p.Factor < 1 && p.inCluster:
		return len(p.brokers)
	case p.repeats:
		return min(max(p.Factor, 1), max(len(p.brokers), repeatedMax))
	}
	return min(max(p.Factor, 1), len(p.brokers))
}

// complete returns count replicas of a partition, beginning with the chosen ones. Other brokers replace those that
// no longer exist, and the leader of a cluster replaces the last one if it was not chosen.
func (p placement) complete(partition int32, chosen []int32, count int) []int32 {
	distinct := min(max(count, 1), len(p.brokers))
	list := make([]int32, 0, distinct)
	add := func(id int32) {
		if len(list) < distinct && slices.Contains(p.brokers, id) && !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	for _, id := range chosen {
		add(id)
	}
	if p.leader >= 0 && !slices.Contains(list, p.leader) {
		list = append(list[:min(len(list), distinct-1)], p.leader)
	}
	first := int(partition) // virtual brokers share the leadership evenly
	if p.inCluster {
		first = 0
	}
	for i := range p.brokers {
		add(p.brokers[(first+i)%len(p.brokers)])
	}
	for i := 0; p.repeats && i < len(list) && len(list) < min(count, repeatedMax); i++ {
		list = append(list, list[i])
	}
	return list
}

// checkReplicas returns an error unless a partition that is assigned to these brokers is described with exactly them.
func (p placement) checkReplicas(replicas []int32) error {
	if len(replicas) == 0 || !p.areBrokers(replicas) {
		return refusal.New(errorcode.InvalidReplicaAssignment, "the assignment needs different brokers of the cluster")
	}
	if p.leader >= 0 && !slices.Contains(replicas, p.leader) {
		return refusal.New(errorcode.InvalidReplicaAssignment, fmt.Sprintf(
			"the replicas must include node %d, which leads all partitions: add it, or run 'oncelog cluster lead'",
			p.leader))
	}
	return nil
}

// areBrokers reports whether a list has only brokers, and repeats them only in the way in which replicas does.
func (p placement) areBrokers(list []int32) bool {
	p.leader = -1
	return slices.Equal(p.complete(0, list, len(list)), list)
}

// has reports whether a partition has these replicas, and keeps them when the leader of a cluster changes.
func (p placement) has(partition int32, replicas []int32) bool {
	if p.inCluster {
		return p.isAssigned(partition) && slices.Equal(shifted(p.Assigned[partition], p.shift), replicas)
	}
	return slices.Equal(p.replicas(partition), replicas)
}

// with returns the placement in which the partitions from an index on have these brokers. A nil list leaves
// its partition as it is.
func (p placement) with(from int32, replicas ...[]int32) topicconfig.Placement {
	next := p.Placement
	next.Assigned = make([][]int32, max(len(p.Assigned), int(from)+len(replicas)))
	copy(next.Assigned, p.Assigned)
	for i := range next.Assigned {
		if given := i - int(from); given >= 0 && given < len(replicas) && replicas[given] != nil {
			next.Assigned[i] = shifted(replicas[given], -p.shift)
		} else if !p.isAssigned(int32(i)) {
			next.Assigned[i] = shifted(p.replicas(int32(i)), -p.shift)
		}
	}
	return next
}

// reassigned returns the placement after a reassignment. The argument has an element for each partition of the topic,
// which is nil if the partition stays as it is. As in Kafka, partitions that are added later get as many replicas
// as partition 0 has.
func (p placement) reassigned(moves [][]int32) topicconfig.Placement {
	if moves[0] == nil || len(moves[0]) == p.factor() {
		for len(moves) > 0 && moves[len(moves)-1] == nil {
			moves = moves[:len(moves)-1]
		}
		return p.with(0, moves...)
	}
	next := p.with(0, moves...)
	next.Factor = len(moves[0])
	// A reassignment that only changes the factor stores no brokers. The leader of a cluster then stays the first
	// replica after a failover, so that tools can lower the factor by dropping the last replicas.
	p.Placement = topicconfig.Placement{Factor: next.Factor}
	for i, numbers := range next.Assigned {
		if !slices.Equal(shifted(numbers, p.shift), p.replicas(int32(i))) {
			return next
		}
	}
	return p.Placement
}

func shifted(ids []int32, by int32) []int32 {
	list := make([]int32, len(ids))
	for i, id := range ids {
		list[i] = id + by
	}
	return list
}
