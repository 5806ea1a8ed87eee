package port

import "syscall"

// reserve binds sockets that never listen, and leaves them open. With SO_REUSEADDR on both sockets, which Go
// and Java set for their listeners, a server that names such a port still gets it.
func reserve(n int) (ports []int, err error) {
	for range n {
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
			return nil, err
		}
		if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: loopback.As4()}); err != nil {
			return nil, err
		}
		bound, err := syscall.Getsockname(fd)
		if err != nil {
			return nil, err
		}
		ports = append(ports, bound.(*syscall.SockaddrInet4).Port)
	}
	return ports, nil
}
