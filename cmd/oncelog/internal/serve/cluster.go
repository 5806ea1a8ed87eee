package serve

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

// setCluster reads which cluster the broker is a node of.
func (s *serving) setCluster(p *settings.Properties) {
	list := p.Get("oncelog.cluster")
	if list.Text == "" {
		for _, row := range s.effective() {
			forNodes := strings.HasPrefix(row.name, "oncelog.cluster.") || row.name == "oncelog.admin.url"
			if forNodes && p.Get(row.name).Text != "" {
				p.Get(row.name).Refuse("needs the list of nodes: add --cluster")
			}
		}
		return
	}
	c := &cluster.Options{Peers: peersOf(list)}
	s.setProtection(p, c)
	if n, ok := p.Get("oncelog.cluster.copy.bytes.per.second").Number(64 << 10); ok {
		c.CopyBytesPerSecond = n
	}
	if n, ok := p.Get("oncelog.cluster.free.bytes.min").Number(1); ok {
		c.FreeBytesMin = n
	}
	size(node.BufferBytesMin, node.DefaultBufferBytes, &c.BufferBytes)(p.Get(clusterBufferProperty))
	if v := p.Get("oncelog.cluster.listen"); v.Text != "" {
		if _, _, ok := splitAddress(v.Text); !ok {
			v.Want("host:port")
		}
		s.nodeListen = v.Text
	}
	if s.options.Store.Durability == oncelog.DurabilityOS {
		p.Get("oncelog.durability").Refuse("cannot be os in a cluster, whose nodes must not forget what they acknowledged: leave it out")
	}
	const once = "is not possible in a cluster: serve the directory once with it and without --cluster (detach a node first), and then leave it out"
	if s.options.Store.MetadataDir != "" {
		p.Get("metadata.log.dir").Refuse(once)
	}
	if s.options.TakeOver != oncelog.TakeOverAuto {
		p.Get("oncelog.take.over").Refuse(once)
	}
	if s.options.VirtualBrokers > 1 {
		p.Get("oncelog.virtual.brokers").Refuse("is not possible in a cluster, whose clients see the real nodes: leave it out")
	}
	if s.options.NodeID == nil {
		list.Refuse("needs the number of this node: add --node")
		return
	}
	c.Node, s.options.Cluster = int32(*s.options.NodeID), c
	s.setStatusURL(p.Get("oncelog.admin.url"), c)
	if p.Err() != nil { // the options are incomplete
		return
	}
	if err := (broker.Options{Cluster: c}).Validate(); errors.Is(err, protocol.ErrUnprotected) {
		list.Refuse("is not possible: %s, with --cluster-key", inProperties.Replace(text.Plain(err)))
	} else if err != nil {
		list.Refuse("is not possible: %s", inProperties.Replace(text.Plain(err)))
	}
}

// setStatusURL sets the URL of the status page that the node publishes.
func (s *serving) setStatusURL(v settings.Value, c *cluster.Options) {
	if v.Text == "" {
		c.URL = defaultStatusURL(s.admin, c.Peers[c.Node])
	} else if err := member.CheckURL(v.Text); err != nil {
		v.Refuse("is not possible: %v", err)
	} else if s.admin == "" {
		v.Refuse("needs a status page: add --admin")
	} else {
		c.URL = v.Text
	}
}

// defaultStatusURL returns the URL of an admin address, or "" if it is of no use to the other nodes.
func defaultStatusURL(adminAddress, nodeAddress string) string {
	host, port, _ := splitAddress(adminAddress) // the port is 0 without an address
	nodeHost, _, _ := splitAddress(nodeAddress)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = nodeHost
	}
	page := url.URL{Scheme: "http", Host: net.JoinHostPort(host, strconv.Itoa(port))}
	if isLoopback(host) && !isLoopback(nodeHost) || member.CheckURL(page.String()) != nil {
		return ""
	}
	return page.String()
}

func isLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// peersOf reads a list such as 1=a.example:9191,2=b.example:9191.
func peersOf(list settings.Value) map[int32]string {
	peers := map[int32]string{}
	for _, text := range list.List(",") {
		node, address, err := clustercmd.ParsePeer(text)
		if _, twice := peers[node]; err == nil && twice {
			list.WantPart(text, "each number once")
		} else if err != nil {
			list.WantPart(text, "NUMBER=HOST:PORT, with a host that the other nodes reach")
		} else {
			peers[node] = address
		}
	}
	return peers
}

// setProtection reads how nodes know each other.
func (s *serving) setProtection(p *settings.Properties, c *cluster.Options) {
	key, authorities, open := p.Get("oncelog.cluster.key"), p.Get("oncelog.cluster.ca"), p.Get("oncelog.cluster.plaintext")
	c.Plaintext = open.Choice("true", "false") == "true"
	switch {
	case key.Text == "" && authorities.Text != "":
		authorities.Refuse("needs this node's key and certificate: add --cluster-key")
	case key.Text != "" && c.Plaintext:
		open.Refuse("is true, and there is a key: remove one of them")
	case strings.Contains(key.Text, "-----BEGIN"): // no message may quote it
		key.Refuse("has a key: want the name of its file")
	case key.Text != "":
		read, err := clustercmd.ReadKey(key.Text, authorities.Text)
		if err != nil {
			key.Refuse("cannot be used: %v", err)
		}
		c.TLS = read.TLS
		s.certificates.add(admin.UseClusterKey, "", read.Own)
		s.certificates.add(admin.UseClusterAuthority, "", read.Authorities)
	case c.Plaintext:
		open.Warn("is true: every program that reaches the port for nodes can read and change all data")
	}
}

// listenForNodes opens the port for other nodes, if it is not at the node's own address.
func (s *serving) listenForNodes() (err error) {
	c := s.options.Cluster
	if s.nodeListen == "" {
		return nil
	}
	if err = (transport.Security{TLS: c.TLS, Plaintext: c.Plaintext}).CheckAddress(s.nodeListen); err == nil {
		c.Listener, err = net.Listen("tcp", s.nodeListen)
	}
	if err != nil {
		return fmt.Errorf("oncelog.cluster.listen: %w", explainListen(err, "that property"))
	}
	return nil
}

// expectsCluster reports whether a property of Kafka shows that the user expects several nodes.
func expectsCluster(v settings.Value) bool {
	switch v.Name {
	case "controller.quorum.voters", "controller.quorum.bootstrap.servers":
		return len(v.List(",")) > 1
	case "default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor":
		factor, err := strconv.Atoi(v.Text)
		return err == nil && factor > 1
	case "process.roles":
		return len(v.List(",")) == 1 // the other role is on another node
	}
	return v.Name == "zookeeper.connect"
}
