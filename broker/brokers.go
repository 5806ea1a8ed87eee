package broker

import (
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

// The brokers that clients see are the nodes of a cluster, or the virtual brokers of one that is alone.

// brokerIDs returns the ids of all brokers, also of those that are down.
func (b *Broker) brokerIDs() (ids []int32) {
	if b.cluster != nil {
		ids, _, _ = b.cluster.look().replicas(-1)
		return ids
	}
	for i := range int32(b.options.VirtualBrokers) {
		ids = append(ids, b.node()+i)
	}
	return ids
}

// coordinates reports whether the client has asked the virtual broker that FindCoordinator names.
// Clients join the lists of all brokers, so the others list no group and no transaction.
func (c *call) coordinates() bool { return c.conn.listener.node == 0 }

// hasReplica reports whether the virtual broker that the client has asked is a replica of a partition.
func (c *call) hasReplica(info *oncelog.TopicInfo) func(partition int32) bool {
	if c.options.VirtualBrokers <= 1 {
		return func(int32) bool { return true }
	}
	placed, asked := c.placementOf(info), c.node()+int32(c.conn.listener.node)
	return func(partition int32) bool { return slices.Contains(placed.replicas(partition), asked) }
}

// brokers returns the brokers that the client can reach.
func (c *call) brokers() (list []kmsg.MetadataResponseBroker) {
	if c.cluster != nil {
		return c.cluster.look().brokers(c.listenerID(), c.serves())
	}
	for i, at := range c.conn.listener.nodes {
		if at.host == "" {
			at.host, _, _ = net.SplitHostPort(c.conn.net.LocalAddr().String())
		}
		list = append(list, kmsg.MetadataResponseBroker{NodeID: c.node() + int32(i), Host: at.host, Port: at.port, Rack: nullable(c.options.Rack)})
	}
	return list
}

// endpoint returns a broker, if the client can reach it.
func (c *call) endpoint(node int32) (kmsg.MetadataResponseBroker, bool) {
	list := c.brokers()
	if i := slices.IndexFunc(list, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == node }); i >= 0 {
		return list[i], true
	}
	return kmsg.MetadataResponseBroker{NodeID: -1, Port: -1}, false
}

// address returns the address of a broker for this client.
func (c *call) address(node int32) address {
	at, _ := c.endpoint(node)
	return address{at.Host, at.Port}
}

// controller returns the broker that leads, as far as this one can serve as such, and otherwise -1.
func (c *call) controller() int32 {
	if c.cluster == nil {
		return c.node()
	}
	if _, reachable := c.endpoint(c.node()); reachable && c.serves() {
		return c.node()
	}
	return -1
}

// areBrokers reports whether a list has brokers of the cluster, each once, and at least one.
func (c *call) areBrokers(nodes []int32) bool {
	left := c.brokerIDs()
	for _, n := range nodes {
		i := slices.Index(left, n)
		if i < 0 {
			return false
		}
		left = slices.Delete(left, i, i+1)
	}
	return len(nodes) > 0
}
