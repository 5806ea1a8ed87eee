package broker

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// errClosing is returned for a connection that arrives while the broker stops.
var errClosing = errors.New("the broker stops")

// add counts a connection, or returns why it is not served.
func (b *Broker) add(c *conn) error {
	ofHost, limited := b.options.connectionsOf(c.host)
	most := b.role().level(refusal.Connections).fullAt
	b.mu.Lock()
	defer b.mu.Unlock()
	switch ofListener := c.listener.ConnectionsMax; {
	case b.closing:
		return errClosing
	case limited && b.hosts[c.host] >= ofHost:
		return fmt.Errorf("its host may have %d connections (max.connections.per.ip)", ofHost)
	case ofListener > 0 && c.listener.conns >= ofListener:
		return fmt.Errorf("the listener may have %d connections (max.connections)", ofListener)
	case int64(len(b.conns)) >= most:
		return fmt.Errorf("the broker may have %d connections (max.connections); %s", most, refusal.Connections.Remedy())
	}
	b.conns[c] = struct{}{}
	b.connections.Store(int64(len(b.conns)))
	b.hosts[c.host]++
	c.listener.conns++
	return nil
}

func (b *Broker) remove(c *conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.conns, c)
	b.connections.Store(int64(len(b.conns)))
	c.listener.conns--
	if b.hosts[c.host]--; b.hosts[c.host] == 0 {
		delete(b.hosts, c.host)
	}
}

// connectionsOf returns how many connections a host may have, if there is a limit. The host is
// written as in clientInfo.
func (o *Options) connectionsOf(host string) (most int, limited bool) {
	most, limited = o.ConnectionsOfHostMax, o.ConnectionsOfHostMax > 0
	ip, err := netip.ParseAddr(strings.TrimPrefix(host, "/"))
	if err != nil { // a connection within the process
		return most, limited
	}
	bits := -1
	for network, n := range o.ConnectionsOfHosts {
		if network.Bits() > bits && network.Contains(ip.Unmap().WithZone("")) {
			most, limited, bits = n, true, network.Bits()
		}
	}
	return most, limited
}
