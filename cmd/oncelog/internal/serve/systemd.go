package serve

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// firstSocket is the descriptor of the first socket that systemd passes on.
const firstSocket = 3

// inherit uses the sockets that systemd has opened for the process, if there are any. They stay open
// while the process restarts, so that clients wait. A listener without one opens its own.
func (s *serving) inherit(first int) error {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil
	}
	n, err := strconv.Atoi(os.Getenv("LISTEN_FDS"))
	if err != nil || n < 0 || n > len(s.options.Listeners) {
		return fmt.Errorf("systemd passes on %s sockets, and there are %d listeners for clients: give each one ListenStream", os.Getenv("LISTEN_FDS"), len(s.options.Listeners))
	}
	sockets := make([]net.Listener, n)
	for i := range sockets {
		file := os.NewFile(uintptr(first+i), "socket of systemd")
		if sockets[i], err = net.FileListener(file); err != nil {
			return fmt.Errorf("socket %d of systemd: %w", i+1, err)
		}
		if err := file.Close(); err != nil { // the listener has a copy
			return err
		}
	}
	return s.assign(sockets)
}

// assign gives each socket to the listener with its port. The other sockets go in order to listeners
// whose port no property has chosen. A socket never reaches further than its listener.
func (s *serving) assign(sockets []net.Listener) error {
	chosen := s.listenSource == settings.FromFile || s.listenSource == settings.FromVariable
	for _, samePort := range []bool{true, false} {
		sockets = slices.DeleteFunc(sockets, func(socket net.Listener) bool {
			at, _ := netip.ParseAddrPort(socket.Addr().String()) // it is invalid for a socket of another kind
			for i := range s.options.Listeners {
				l := &s.options.Listeners[i]
				host, port, _ := splitAddress(l.Address)
				fits := port == int(at.Port()) || !samePort && (port == 0 || !chosen)
				if l.Open == nil && fits && (s.anySocket || within(at.Addr(), host)) {
					l.Open = socket
					if at.Addr().IsLoopback() && isEveryAddress(host) && s.listenSource != settings.FromDefault {
						s.warn("other machines cannot reach the listener %s, because its socket has the address %s: set ListenStream (systemctl edit oncelog.socket)", l.Address, at)
					}
					return true
				}
			}
			return false
		})
	}
	if len(sockets) > 0 {
		return fmt.Errorf("systemd passes on a socket for %s, and no listener has this address: start with your file of properties, "+
			"or give the property listeners and ListenStream (systemctl edit oncelog.socket) the same addresses", sockets[0].Addr())
	}
	return nil
}

// isEveryAddress reports whether a listener on a host accepts connections to all addresses of the machine.
func isEveryAddress(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// within reports whether a listener on a host would accept the connections to an address.
func within(ip netip.Addr, host string) bool {
	if isEveryAddress(host) {
		return true
	}
	list, err := addressesOf(host)
	return err == nil && slices.ContainsFunc(list, func(other netip.Addr) bool { return other.Unmap() == ip.Unmap() })
}

// notify sends the state of the process to systemd, if that waits for it.
func notify(state string) error {
	address := os.Getenv("NOTIFY_SOCKET")
	if address == "" {
		return nil
	}
	socket, err := net.Dial("unixgram", address)
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer socket.Close()
	_, err = socket.Write([]byte(state))
	return err
}
