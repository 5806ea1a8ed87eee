package bare

import (
	"bufio"
	"crypto/tls"
	"net"
)

// gatherBytes is the most that a connection with TLS gives to its socket at once.
const gatherBytes = 256 << 10

func listenTLS(o Options) (net.Listener, error) {
	pair, err := tls.LoadX509KeyPair(o.Certificate, o.Certificate)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", o.TLSAddress)
	if err != nil {
		return nil, err
	}
	return tls.NewListener(gatheringListener{l}, &tls.Config{Certificates: []tls.Certificate{pair}, DynamicRecordSizingDisabled: true}), nil
}

type gatheringListener struct{ net.Listener }

func (l gatheringListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return gatheringConn{c, bufio.NewWriterSize(c, gatherBytes)}, nil
}

// gatheringConn is a socket that writes many TLS records with one system call. It sends the rest before it
// reads, so one goroutine must do both.
type gatheringConn struct {
	net.Conn
	out *bufio.Writer
}

func (c gatheringConn) Write(p []byte) (int, error) { return c.out.Write(p) }

func (c gatheringConn) Read(p []byte) (int, error) {
	if err := c.out.Flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}
