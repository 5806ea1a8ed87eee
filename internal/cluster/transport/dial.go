package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// Dialer opens connections to nodes, also for a program that is none. It is safe for concurrent use.
type Dialer struct {
	security Security
	stallMax time.Duration
}

// NewDialer returns a Dialer, or the error of Security.Validate.
func NewDialer(s Security) (*Dialer, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return &Dialer{s, protocol.StreamTimeout}, nil
}

// Dial implements protocol.Dialer.
func (d *Dialer) Dial(ctx context.Context, address string) (protocol.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, d.stallMax)
	defer cancel()
	c, err := d.connect(ctx, address, kindStream)
	if err != nil {
		return nil, err
	}
	return stream{c}, nil
}

// connect returns a connection that the other side has accepted.
func (d *Dialer) connect(ctx context.Context, address string, k kind) (*conn, error) {
	if err := d.security.CheckAddress(address); err != nil {
		return nil, err
	}
	dialer := net.Dialer{Control: func(_, resolved string, raw syscall.RawConn) error {
		if err := d.security.CheckAddress(resolved); err != nil || k == kindStream {
			return err
		}
		return raw.Control(limitUnacknowledged)
	}}
	n, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := newConn(n, d.stallMax)
	release := context.AfterFunc(ctx, func() { _ = n.Close() }) // the handshake fails then
	err = d.handshake(c, address, k)
	if !release() {
		return nil, fmt.Errorf("%s does not answer: %w", address, context.Cause(ctx))
	}
	if err != nil {
		_ = c.Close()      // the other side may have closed it
		if hasEnded(err) { // as a node that is killed; or as a port for Kafka's clients
			return nil, fmt.Errorf("%s has closed the connection: is it the address of a node, with the same key? (%w)", address, err)
		}
		return nil, fmt.Errorf("%w at %s: do both have the same key, and is it the port for nodes? (%w)", protocol.ErrHandshake, address, err)
	}
	return c, nil
}

func (d *Dialer) handshake(c *conn, address string, k kind) error {
	if d.security.TLS != nil {
		c.Conn = tls.Client(c.socket, d.security.clientConfig(address))
	}
	if _, err := c.Write(append([]byte(magic), version, byte(k))); err != nil {
		return err
	}
	answer, err := c.readAnswer()
	if err == nil {
		bufpool.Put(answer)
	}
	return err
}
