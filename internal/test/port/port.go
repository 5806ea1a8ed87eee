// Package port reserves ports for servers that a test or a benchmark starts later.
//
// A port that was merely free a moment ago may go to the next listener or connection of any process,
// before the server starts or while it restarts.
package port

import (
	"fmt"
	"net/netip"
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Reserve returns n addresses of 127.0.0.1 that refuse connections until a server listens on them. Linux
// assigns their ports to no other socket until this process ends. On other systems they are only free now.
func Reserve(n int) ([]netip.AddrPort, error) {
	ports, err := reserve(n)
	if err != nil {
		return nil, fmt.Errorf("reserve %d ports: %w", n, err)
	}
	var addresses []netip.AddrPort
	for _, p := range ports {
		addresses = append(addresses, netip.AddrPortFrom(loopback, uint16(p)))
	}
	return addresses, nil
}
