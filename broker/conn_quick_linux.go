package broker

import "syscall"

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
