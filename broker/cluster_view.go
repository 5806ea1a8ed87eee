package broker

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/cluster/node"
)

// nodeInfo is what the brokers of a cluster know of each other.
type nodeInfo struct {
	Rack      string                  `json:"rack,omitempty"`
	Listeners map[string]nodeListener `json:"listeners"` // by entrance.key
}

// nodeListener is where clients reach a node. Without a host it is the one at which nodes do.
type nodeListener struct {
	Host string `json:"host,omitempty"`
	Port int32  `json:"port"`
}

// ownInfo names the listeners, and returns what other nodes have to know of this one. A client gets
// the addresses of the listeners with the same protection as its own; of several, in their order.
func (b *Broker) ownInfo() nodeInfo {
	info, seen := nodeInfo{b.options.Rack, map[string]nodeListener{}}, map[string]int{}
	for _, l := range b.listeners {
		seen[l.protocol()]++
		l.key = fmt.Sprintf("%s-%d", l.protocol(), seen[l.protocol()])
		info.Listeners[l.key] = nodeListener{l.nodes[0].host, l.nodes[0].port}
	}
	return info
}

// view is a status of the node, as a broker needs it. It never changes.
type view struct {
	*node.Status
	infos []nodeInfo // of the members
}

// look returns the present view.
func (k *clustered) look() *view {
	status, old := k.node.Status(), k.view.Load()
	if old != nil && old.Status == status {
		return old
	}
	v := &view{status, make([]nodeInfo, len(status.Members))}
	for i := range v.Members {
		if m := &v.Members[i]; old != nil && i < len(old.infos) && slices.Equal(m.Info, old.Members[i].Info) {
			v.infos[i] = old.infos[i]
		} else if json.Unmarshal(m.Info, &v.infos[i]) != nil { // it has not answered yet, or runs no broker
			v.infos[i] = nodeInfo{}
		}
	}
	k.view.Store(v)
	return v
}

// otherLeader returns the leader if it is another node that answers, and otherwise -1.
func (v *view) otherLeader() int32 {
	if m, found := v.Member(v.Leader); found && v.Leader != v.Node && m.Alive && m.State != node.StateClosing {
		return v.Leader
	}
	return -1
}

// votes reports whether this node is a voter. Only then its store is known to be the cluster's.
func (v *view) votes() bool {
	m, _ := v.Member(v.Node)
	return m.Voter
}

// endpoint returns how the clients of a listener reach the member with an index.
func (v *view) endpoint(i int, key string) (kmsg.MetadataResponseBroker, bool) {
	at, found := v.infos[i].Listeners[key]
	if at.Host == "" {
		at.Host, _, _ = net.SplitHostPort(v.Members[i].Address) // it was checked
	}
	return kmsg.MetadataResponseBroker{NodeID: v.Members[i].Node, Host: at.Host, Port: at.Port, Rack: nullable(v.infos[i].Rack)}, found
}

// brokers returns the nodes that serve the clients of a listener.
func (v *view) brokers(key string) (list []kmsg.MetadataResponseBroker) {
	for i := range v.Members {
		m := &v.Members[i]
		if at, found := v.endpoint(i, key); found && (m.Node == v.Node || m.Voter && m.Alive && m.State != node.StateClosing) {
			list = append(list, at)
		}
	}
	return list
}

// replicas returns all members, those in sync, and those that do not answer. A leader comes first.
func (v *view) replicas(leader int32) (all, inSync, offline []int32) {
	if leader >= 0 {
		all, inSync = []int32{leader}, []int32{leader}
	}
	for i := range v.Members {
		m := &v.Members[i]
		if m.Node == leader {
			continue
		}
		if all = append(all, m.Node); m.InSync && m.Alive {
			inSync = append(inSync, m.Node)
		} else if !m.Alive && m.Node != v.Node {
			offline = append(offline, m.Node)
		}
	}
	return all, inSync, offline
}

// inRack returns the followers that can serve the clients of a listener in a rack.
func (v *view) inRack(rack, key string) (nodes []int32) {
	for i := range v.Members {
		m := &v.Members[i]
		if _, found := v.infos[i].Listeners[key]; found && v.infos[i].Rack == rack && m.InSync && m.Alive && m.State == node.StateFollower {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
