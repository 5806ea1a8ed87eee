package broker

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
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

// defaultFactor returns the replication factor of a topic whose creator does not say it.
func (t *topology) defaultFactor() int {
	if t.cluster == nil {
		return 1
	}
	return len(t.brokerIDs())
}

const minInSync = "min.insync.replicas"

// checkInSync refuses a value of min.insync.replicas that a cluster can never have.
func (t *topology) checkInSync(value string) error {
	if t.cluster == nil || t.options.AnyReplication {
		return nil
	}
	if n, err := strconv.Atoi(strings.TrimSpace(value)); err == nil && n > len(t.brokerIDs()) {
		return refusal.New(errorcode.InvalidConfig,
			fmt.Sprintf("%s=%d is not possible: there are %d nodes", minInSync, n, len(t.brokerIDs())))
	}
	return nil
}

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
