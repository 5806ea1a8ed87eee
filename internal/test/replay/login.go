package replay

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Password is the password with which all users of recordings log in.
const Password = "secret"

// Stranger stands for the user of a connection that has to log in, and has not.
const Stranger = "stranger"

func mechanismOf(name, user string) (sasl.Mechanism, error) {
	switch name {
	case "", "PLAIN":
		return plain.Auth{User: user, Pass: Password}.AsMechanism(), nil
	case "SCRAM-SHA-256":
		return scram.Auth{User: user, Pass: Password}.AsSha256Mechanism(), nil
	case "SCRAM-SHA-512":
		return scram.Auth{User: user, Pass: Password}.AsSha512Mechanism(), nil
	}
	return nil, fmt.Errorf("there is no mechanism %q", name)
}

// logIn logs in as a user, and reports whether the broker accepted that.
func (c *conn) logIn(mechanism, user string, patience time.Duration) (bool, error) {
	m, err := mechanismOf(mechanism, user)
	if err != nil {
		return false, err
	}
	resp, err := c.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: m.Name()}, patience)
	if err != nil || resp.(*kmsg.SASLHandshakeResponse).ErrorCode != 0 {
		return false, err
	}
	session, message, err := m.Authenticate(context.Background(), "")
	for done := false; !done && err == nil; {
		if resp, err = c.ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message}, patience); err != nil {
			return false, err
		}
		answer := resp.(*kmsg.SASLAuthenticateResponse)
		if answer.ErrorCode != 0 {
			return false, nil
		}
		done, message, err = session.Challenge(answer.SASLAuthBytes)
	}
	return err == nil, err
}
