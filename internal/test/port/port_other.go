//go:build !linux

package port

import "net"

func reserve(n int) (ports []int, err error) {
	for range n {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback.AsSlice()})
		if err != nil {
			return nil, err
		}
		defer l.Close() // It stays open so far, so that the next port differs.
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}
