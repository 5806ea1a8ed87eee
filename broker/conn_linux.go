package broker

import (
	"syscall"
	"unsafe"
)

// quickWriter writes to a socket without waiting. A small response usually fits at once, and then needs none of the
// deadlines and clock readings that protect the broker from a slow client.
type quickWriter struct {
	socket  syscall.RawConn       // nil: nothing can be written this way
	attempt func(fd uintptr) bool // writes bytes, and sets n
	bytes   []byte
	n       int
}

func newQuickWriter(socket syscall.RawConn) *quickWriter {
	w := &quickWriter{socket: socket}
	w.attempt = func(fd uintptr) bool {
		if n, err := syscall.Write(int(fd), w.bytes); err == nil {
			w.n = n
		}
		return true
	}
	return w
}

// write returns the number of bytes that the socket has taken at once. The caller writes the rest in the usual way,
// which also reports a broken connection and replaces the expired deadline of an earlier write.
func (w *quickWriter) write(p []byte) int {
	if w.socket == nil {
		return 0
	}
	w.bytes = p
	w.n = 0
	_ = w.socket.Write(w.attempt) // After an error n stays 0.
	w.bytes = nil
	return w.n
}

// unread asks the kernel how many bytes a connection has received that were not read yet.
type unread struct {
	socket syscall.RawConn  // nil: it cannot be asked
	ask    func(fd uintptr) // sets n
	n      int32
}

func newUnread(socket syscall.RawConn) *unread {
	u := &unread{socket: socket}
	u.ask = func(fd uintptr) {
		// After an error n stays 0, so that responses leave at once.
		_, _, _ = syscall.RawSyscall(syscall.SYS_IOCTL, fd, syscall.TIOCINQ, uintptr(unsafe.Pointer(&u.n)))
	}
	return u
}

// atLeast returns a number of bytes that can be read without waiting.
func (u *unread) atLeast() int {
	if u.n = 0; u.socket != nil {
		_ = u.socket.Control(u.ask) // it fails if the connection is closed, which the next read says
	}
	return int(u.n)
}

// hasUnsentBytes reports whether the kernel has bytes of a socket that it has not sent yet. The socket may be nil.
func hasUnsentBytes(socket syscall.RawConn) bool {
	if socket == nil {
		return false
	}
	const unsentBytes = 0x894b // SIOCOUTQNSD
	var unsent int32
	// Both calls fail if the connection is closed or is not TCP, and then nothing waits to be sent.
	_ = socket.Control(func(fd uintptr) {
		_, _, _ = syscall.RawSyscall(syscall.SYS_IOCTL, fd, unsentBytes, uintptr(unsafe.Pointer(&unsent)))
	})
	return unsent > 0
}
