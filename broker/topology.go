package broker

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// topology knows which brokers clients see: the nodes of a cluster, or the virtual brokers of a single one.
type topology struct {
	options *Options
	cluster *clusterNode // nil: none
}

// node returns the id of the broker. Virtual brokers have the ids that follow.
func (t *topology) node() int32 { return int32(*t.options.NodeID) }

// brokerIDs returns the ids of all brokers, also of those that are down.
func (t *topology) brokerIDs() (ids []int32) {
	if t.cluster != nil {
		ids, _, _ = t.cluster.look().replicas(-1)
		return ids
	}
	for i := range int32(t.options.VirtualBrokers) {
		ids = append(ids, t.node()+i)
	}
	return ids
}

// areBrokers reports whether a list has brokers of the cluster, each once, and at least one.
func (t *topology) areBrokers(nodes []int32) bool {
	left := t.brokerIDs()
	for _, n := range nodes {
		i := slices.Index(left, n)
		if i < 0 {
			return false
		}
		left = slices.Delete(left, i, i+1)
	}
	return len(nodes) > 0
}

// checkBroker returns an error unless a name is the id of a broker, or empty for all brokers.
func (t *topology) checkBroker(name string) error {
	if id, err := strconv.ParseInt(name, 10, 32); name != "" && (err != nil || !t.areBrokers([]int32{int32(id)})) {
		return refusal.New(errorcode.InvalidRequest, fmt.Sprintf("there is no broker %.100q", name))
	}
	return nil
}
