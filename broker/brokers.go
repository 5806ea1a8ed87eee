package broker

import (
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// endpoints are the brokers as one client sees them, which depends on its listener and on the node that it has asked.
type endpoints struct {
	role   *role
	client *clientInfo
}

// coordinates reports whether the client has asked the virtual broker that FindCoordinator names.
// Clients join the lists of all brokers, so the others list no group and no transaction.
func (e endpoints) coordinates() bool { return e.client.listener.node == 0 }

// hasReplica reports whether the broker that the client has asked is described as a replica of a partition.
func (e endpoints) hasReplica(info *oncelog.TopicInfo) func(partition int32) bool {
	if e.role.cluster == nil && e.role.options.VirtualBrokers <= 1 {
		return func(int32) bool { return true }
	}
	placed, asked := e.role.placementOf(&info.Config), e.role.topology.node()+int32(e.client.listener.node)
	return func(partition int32) bool { return slices.Contains(placed.replicas(partition), asked) }
}

// brokers returns the brokers that the client can reach.
func (e endpoints) brokers() (list []kmsg.MetadataResponseBroker) {
	if e.role.cluster != nil {
		return e.role.cluster.look().brokers(e.listenerID(), e.role.serves())
	}
	for i, at := range e.client.listener.nodes {
		if at.host == "" {
			at.host, _, _ = net.SplitHostPort(e.client.socket.LocalAddr().String())
		}
		list = append(list, kmsg.MetadataResponseBroker{NodeID: e.role.topology.node() + int32(i), Host: at.host,
			Port: at.port, Rack: nullable(e.role.options.Rack)})
	}
	return list
}

// endpoint returns a broker, if the client can reach it.
func (e endpoints) endpoint(node int32) (kmsg.MetadataResponseBroker, bool) {
	list := e.brokers()
	if i := slices.IndexFunc(list, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == node }); i >= 0 {
		return list[i], true
	}
	return kmsg.MetadataResponseBroker{NodeID: -1, Port: -1}, false
}

// address returns the address of a broker for this client.
func (e endpoints) address(node int32) address {
	at, _ := e.endpoint(node)
	return address{at.Host, at.Port}
}

// controller returns the broker that leads, as far as this one can serve as such, and otherwise -1.
func (e endpoints) controller() int32 {
	if e.role.cluster == nil {
		return e.role.topology.node()
	}
	if _, reachable := e.endpoint(e.role.topology.node()); reachable && e.role.serves() {
		return e.role.topology.node()
	}
	return -1
}

// listenerID returns the listener of the client, which may be one of a node that has forwarded the request.
func (e endpoints) listenerID() listenerID {
	id := listenerID{e.role.topology.node(), e.client.listener.key, e.client.listener.Name}
	if e.client.origin != nil {
		id.node = e.client.origin.node
	}
	return id
}

// origin returns the client and the node that it has asked.
func (e endpoints) origin() *origin {
	if e.client.origin != nil {
		return e.client.origin
	}
	return &origin{[]byte(e.client.user), e.client.host, e.client.listener.key, e.client.listener.Name,
		e.client.listener.protocol(), e.role.store.Dir(), e.role.topology.node()}
}

// checkAsked returns an error if a name is the id of another node than the one that the client has asked.
// A node does not know the properties of the others. Kafka refuses such a request too.
func (e endpoints) checkAsked(name string) error {
	if e.role.cluster == nil {
		return nil
	}
	asked := e.origin().node
	if id, err := strconv.Atoi(name); err != nil || id != int(asked) {
		return refusal.New(errorcode.InvalidRequest,
			fmt.Sprintf("this is node %d: ask node %.100s itself for its configuration", asked, name))
	}
	return nil
}
