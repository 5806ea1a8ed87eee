package broker

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/scram"
)

// A client logs in with SASL in two steps: SaslHandshake chooses the mechanism, and then the
// messages of the mechanism come in SaslAuthenticate requests. After version 0 of
// SaslHandshake they come without any header.

// Limits before a client has logged in.
const (
	loginBytesMax = 512 << 10
	loginMax      = 30 * time.Second
	loginDelay    = 100 * time.Millisecond // of the answer to a wrong password, so that guessing takes time
)

// login is how far a client is with logging in.
type login struct {
	needed    bool   // the client has to log in, and has not yet
	mechanism string // "": not chosen
	bare      bool   // messages come without a header
	exchange  *scram.Exchange
	until     time.Time // then the client has to log in again; zero: never
}

// open reports whether the client may log in now, for the first time or again.
func (l *login) open() bool { return l.needed || !l.until.IsZero() }

// expired reports whether a login has ended.
func (l *login) expired() bool { return !l.until.IsZero() && time.Now().After(l.until) }

// APIs that a client may use before it has logged in.
var loginAPIs = []int16{saslHandshakeKey, apiVersionsKey, saslAuthenticateKey}

const (
	saslHandshakeKey    = 17
	saslAuthenticateKey = 36
)

// saslHandshake answers SaslHandshake, with which a client chooses how to log in.
func saslHandshake(c *call, req *kmsg.SASLHandshakeRequest) reply {
	resp := kmsg.NewPtrSASLHandshakeResponse()
	l := &c.conn.login
	if !l.open() || l.mechanism != "" {
		resp.ErrorCode = errorcode.IllegalSASLState
		return ready(resp)
	}
	resp.SupportedMechanisms = c.conn.listener.SASL
	if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
		resp.ErrorCode = errorcode.UnsupportedSASLMechanism
		return reply{response: resp, closes: true}
	}
	l.mechanism, l.bare = req.Mechanism, req.Version == 0
	return ready(resp)
}

// saslAuthenticate answers SaslAuthenticate, which has a message of the mechanism.
func saslAuthenticate(c *call, req *kmsg.SASLAuthenticateRequest) reply {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if l := &c.conn.login; !l.open() || l.mechanism == "" {
		err := &refusal{errorcode.IllegalSASLState, "the client has logged in already, or not chosen a mechanism"}
		resp.ErrorCode, resp.ErrorMessage = err.code, &err.text
		return ready(resp)
	}
	answer, err := c.conn.logIn(req.SASLAuthBytes)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = errorcode.SASLAuthenticationFailed, message(err)
		return reply{response: resp, closes: true}
	}
	resp.SASLAuthBytes = answer
	if l := &c.conn.login; l.mechanism == "" && c.options.LoginMax > 0 { // the client has logged in
		l.until = time.Now().Add(c.options.LoginMax)
		resp.SessionLifetimeMillis = c.options.LoginMax.Milliseconds()
	}
	return ready(resp)
}

// logIn applies a message of the chosen mechanism, and returns the answer.
func (c *conn) logIn(message []byte) (answer []byte, err error) {
	l := &c.login
	name := ""
	switch {
	case l.mechanism == MechanismPlain:
		name, err = c.broker.users.plain(message)
	case l.exchange == nil:
		m := scramMechanisms[l.mechanism]
		l.exchange, answer, err = scram.Begin(m, message, func(user string) scram.Credential { return c.broker.users.find(user, m) })
	default:
		name = l.exchange.User
		if answer, err = l.exchange.Finish(message); errors.Is(err, scram.ErrDenied) {
			err = errLogin
		}
	}
	if err == nil && name != "" && !l.needed && c.user != "User:"+name {
		err = errors.New("a client must not log in again as another user")
	}
	if err != nil {
		c.broker.loginLog.warn(c.net.RemoteAddr(), err, "mechanism", l.mechanism)
		select {
		case <-time.After(loginDelay):
		case <-c.ctx.Done():
		}
		return nil, err
	}
	if name != "" {
		c.user, c.login = "User:"+name, login{}
	}
	return answer, nil
}

// plain returns the user of a message of the mechanism PLAIN: another user to act for, the user,
// and the password, with a zero byte between them.
func (u *users) plain(message []byte) (name string, err error) {
	parts := bytes.Split(message, []byte{0})
	if len(parts) != 3 || len(parts[1]) == 0 || len(parts[0]) > 0 && !bytes.Equal(parts[0], parts[1]) {
		return "", errors.New("malformed message, or a user who wants to act for another one")
	}
	if name = string(parts[1]); !u.matches(name, string(parts[2])) {
		return "", errLogin
	}
	return name, nil
}
