package loadgen

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// DialAs connects with the TLS settings and the credentials of a client. The broker may take the
// timeout for each request, and all waits end with ctx.
func DialAs(ctx context.Context, client *kgo.Client, address string, timeout time.Duration) (*Conn, error) {
	dial := client.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if wrapped, ok := conn.(interface{ Unwrap() net.Conn }); ok { // What watches the responses would slow the load.
		conn = wrapped.Unwrap()
	}
	c := newConn(ctx, conn)
	c.timeout = timeout
	if mechanisms := client.OptValue(kgo.SASL).([]sasl.Mechanism); len(mechanisms) > 0 {
		if err := c.authenticate(ctx, mechanisms[0], address); err != nil {
			c.Close()
			return nil, fmt.Errorf("authenticate to %s: %w", address, err)
		}
	}
	return c, nil
}

func (c *Conn) authenticate(ctx context.Context, mechanism sasl.Mechanism, address string) error {
	handshake := kmsg.SASLHandshakeResponse{Version: 1}
	if err := c.ask(&handshake, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(handshake.ErrorCode); err != nil {
		return err
	}
	session, message, err := mechanism.Authenticate(ctx, address)
	for done := false; err == nil && (!done || len(message) > 0); {
		response := kmsg.SASLAuthenticateResponse{Version: 1}
		if err := c.ask(&response, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}); err != nil {
			return err
		}
		if err := brokerError(response.ErrorCode, response.ErrorMessage); err != nil || done {
			return err
		}
		done, message, err = session.Challenge(response.SASLAuthBytes)
	}
	return err
}
