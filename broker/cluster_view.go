package broker

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/cluster/node"
)

// view is a status of the node, as a broker needs it. It never changes.
type view struct {
	*node.Status
	infos      []nodeInfo // of the members
	lastLeader int32      // the newest leader that this node has known; -1: none
	limits     nodeLimits // the lowest of the members, also of those that have stopped answering
}

// nodeInfo is what the brokers of a cluster know of each other.
type nodeInfo struct {
	Rack      string                  `json:"rack,omitempty"`
	Listeners map[string]nodeListener `json:"listeners"`       // by entrance.key
	Limits    nodeLimits              `json:"limits,omitzero"` // older versions send none
}

// nodeListener is where clients reach a node. Without a host it is the one at which nodes do.
type nodeListener struct {
	Name string `json:"name,omitempty"` // older versions send none
	Host string `json:"host,omitempty"`
	Port int32  `json:"port"`
}

// listenerID identifies the listener that a client uses.
type listenerID struct {
	node      int32
	key, name string
}

// ownInfo gives the listeners their keys, and returns what other nodes have to know of this one. A key
// is the security protocol, and the position among the listeners with that protocol.
func (b *Broker) ownInfo() nodeInfo {
	info, seen, named := nodeInfo{b.options.Rack, map[string]nodeListener{}, b.options.Limits.ofNode()}, map[string]int{}, map[string]int{}
	for _, l := range b.listeners {
		named[l.Name]++
	}
	for _, l := range b.listeners {
		if named[l.Name] > 1 {
			l.Name = ""
		}
		seen[l.protocol()]++
		l.key = fmt.Sprintf("%s-%d", l.protocol(), seen[l.protocol()])
		info.Listeners[l.key] = nodeListener{l.Name, l.nodes[0].host, l.nodes[0].port}
	}
	return info
}

// sharesNoName reports whether the listeners of a node are known, and none has a name that another node uses.
func (n *nodeInfo) sharesNoName(other *nodeInfo) bool {
	for _, own := range n.Listeners {
		for _, l := range other.Listeners {
			if l.Name == own.Name {
				return false
			}
		}
	}
	return len(n.Listeners) > 0
}

// look returns the present view.
func (k *clusterNode) look() *view {
	status, old := k.node.StatusNow(), k.view.Load()
	if old != nil && old.Status == status {
		return old
	}
	v := &view{Status: status, infos: make([]nodeInfo, len(status.Members)), lastLeader: status.Leader}
	if status.Leader < 0 && old != nil {
		v.lastLeader = old.lastLeader
	}
	for i := range v.Members {
		if m := &v.Members[i]; old != nil && i < len(old.infos) && slices.Equal(m.Info, old.Members[i].Info) {
			v.infos[i] = old.infos[i]
		} else if json.Unmarshal(m.Info, &v.infos[i]) != nil { // it has not answered yet, or runs no broker
			v.infos[i] = nodeInfo{}
		}
		v.limits = v.limits.lowest(v.infos[i].Limits)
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

// hasJoined reports whether this node is a voter or a standby. Only then its store is known to be the cluster's.
func (v *view) hasJoined() bool {
	m, _ := v.Member(v.Node)
	return m.Voter || v.IsStandby()
}

// all returns the members, and then the standbys.
func (v *view) all() []node.MemberStatus {
	list := slices.Clone(v.Members)
	for _, m := range v.Standbys {
		list = append(list, m.MemberStatus)
	}
	return list
}

// listener returns the listener of the member with an index that corresponds to that of a client: the
// one with the same name and security protocol. Where names cannot be compared, it is the one with the
// same key. That is so for a node of an older version, and for two nodes that have no name in common.
func (v *view) listener(i int, of listenerID) (nodeListener, bool) {
	theirs := v.infos[i].Listeners
	for key, l := range theirs {
		if l.Name == of.name && l.Name != "" {
			return l, protocolOf(key) == protocolOf(of.key)
		}
	}
	l, found := theirs[of.key]
	if found && l.Name != "" && of.name != "" {
		asked := slices.IndexFunc(v.Members, func(m node.MemberStatus) bool { return m.Node == of.node })
		found = asked >= 0 && v.infos[asked].sharesNoName(&v.infos[i])
	}
	return l, found
}

func protocolOf(key string) string {
	protocol, _, _ := strings.Cut(key, "-")
	return protocol
}

// endpoint returns how the clients of a listener reach the member with an index.
func (v *view) endpoint(i int, of listenerID) (kmsg.MetadataResponseBroker, bool) {
	at, found := v.listener(i, of)
	if at.Host == "" {
		at.Host, _, _ = net.SplitHostPort(v.Members[i].Address) // it was checked
	}
	return kmsg.MetadataResponseBroker{NodeID: v.Members[i].Node, Host: at.Host, Port: at.Port, Rack: nullable(v.infos[i].Rack)}, found
}

// isUp reports whether a member is this node, or a voter that answers.
func (v *view) isUp(m *node.MemberStatus) bool {
	return m.Node == v.Node || m.Voter && m.Alive && m.State != node.StateClosing
}

// isMajority reports whether so many nodes are more than half of the voters.
func (v *view) isMajority(nodes int) bool {
	voters := 0
	for i := range v.Members {
		if v.Members[i].Voter {
			voters++
		}
	}
	return 2*nodes > voters
}

// brokers returns the nodes that serve the clients of a listener. If this node knows no leader, or hears
// from no majority, the fault may be its own. It then returns all voters, so that clients find the others.
func (v *view) brokers(of listenerID, hasLeader bool) (list []kmsg.MetadataResponseBroker) {
	up := 0
	for i := range v.Members {
		if v.isUp(&v.Members[i]) {
			up++
		}
	}
	all := !hasLeader || !v.isMajority(up)
	for i := range v.Members {
		m := &v.Members[i]
		if at, found := v.endpoint(i, of); found && (v.isUp(m) || all && m.Voter) {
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
func (v *view) inRack(rack string, of listenerID) (nodes []int32) {
	for i := range v.Members {
		m := &v.Members[i]
		if _, found := v.listener(i, of); found && v.infos[i].Rack == rack && m.InSync && m.Alive && m.State == node.StateFollower {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
