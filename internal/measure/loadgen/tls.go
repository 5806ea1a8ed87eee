package loadgen

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"
)

// readAheadBytes is the most that a connection with TLS takes from its socket at once.
const readAheadBytes = 256 << 10

// DialTLS is like Dial, and also completes a TLS handshake. The configuration must name the server.
func DialTLS(ctx context.Context, address string, config *tls.Config, lifetime time.Duration) (*Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(readAhead{socket, bufio.NewReaderSize(socket, readAheadBytes)}, config)
	if err := errors.Join(conn.SetDeadline(time.Now().Add(lifetime)), conn.HandshakeContext(ctx)); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return newConn(ctx, conn), nil
}

// readAhead is a socket that reads many TLS records with one system call.
type readAhead struct {
	net.Conn
	in *bufio.Reader
}

func (r readAhead) Read(p []byte) (int, error) { return r.in.Read(p) }
