package broker

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/refusal"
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
	needed    bool           // the client has to log in, and has not yet
	mechanism string         // "": not chosen
	bare      bool           // messages come without a header
	exchange  auth.Mechanism // of the chosen mechanism
	until     time.Time      // then the client has to log in again; zero: never
}

// open reports whether the client may log in now, for the first time or again.
func (l *login) open() bool { return l.needed || !l.until.IsZero() }

// expired reports whether a login has ended.
func (l *login) expired() bool { return !l.until.IsZero() && time.Now().After(l.until) }

// checkAuthentication is the first check of a request. It returns an error, which closes the connection, if the
// client must authenticate before it uses an API. a is nil for an unknown API.
func (c *conn) checkAuthentication(a *api) error {
	if (c.login.needed || c.login.expired()) && (a == nil || a.authentication != beforeLogin) {
		return fmt.Errorf("%w: the client has not logged in, or has to do it again", errMalformed)
	}
	return nil
}

// Reasons for which a login is refused.
var (
	errLoginStep = refusal.New(errorcode.IllegalSASLState,
		"the client needs no login, has logged in already, or left out a step")
	errMechanism = refusal.New(errorcode.UnsupportedSASLMechanism, "the listener does not have the mechanism")
)

// saslHandshake answers SaslHandshake, with which a client chooses how to log in.
func saslHandshake(c *call, req *kmsg.SASLHandshakeRequest) reply { return c.conn.handshake(req) }

func (c *conn) handshake(req *kmsg.SASLHandshakeRequest) reply {
	resp := kmsg.NewPtrSASLHandshakeResponse()
	l := &c.login
	if !l.open() || l.mechanism != "" {
		resp.ErrorCode = errLoginStep.Code
		return c.wrongStep(resp)
	}
	resp.SupportedMechanisms = c.listener.SASL
	if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
		resp.ErrorCode = errMechanism.Code
		c.logRefused(errMechanism, req.Mechanism, "")
		return reply{response: resp, closes: true}
	}
	l.mechanism, l.bare = req.Mechanism, req.Version == 0
	realm := auth.Realm{Broker: c.broker.passwords, Listener: c.listener.users, Stored: c.storedUsers}
	l.exchange = auth.NewMechanism(req.Mechanism, realm)
	return ready(resp)
}

// saslAuthenticate answers SaslAuthenticate, which has a message of the mechanism.
func saslAuthenticate(c *call, req *kmsg.SASLAuthenticateRequest) reply {
	return c.conn.authenticate(req)
}

func (c *conn) authenticate(req *kmsg.SASLAuthenticateRequest) reply {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	l := &c.login
	if l.mechanism == "" {
		resp.ErrorCode, resp.ErrorMessage = errLoginStep.Code, message(errLoginStep)
		r := c.wrongStep(resp)
		if r.closes { // Kafka does not answer before a handshake
			r.response = nil
		}
		return r
	}
	answer, err := c.logIn(req.SASLAuthBytes)
	if errors.Is(err, errElsewhere) {
		return hangUpQuietly
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = errorcode.SASLAuthenticationFailed, message(err)
		return reply{response: resp, closes: true}
	}
	resp.SASLAuthBytes = answer
	if l.mechanism == "" { // the client has logged in
		resp.SessionLifetimeMillis = c.listener.LoginMax.Milliseconds()
	}
	return ready(resp)
}

// wrongStep is the reply to a step of a login at the wrong time. As with Kafka, a client that needs
// no login keeps its connection.
func (c *conn) wrongStep(resp kmsg.Response) reply {
	c.logRefused(errLoginStep, c.login.mechanism, "")
	return reply{response: resp, closes: c.login.needed}
}

func (c *conn) logRefused(reason error, mechanism, user string) {
	c.broker.loginsRefused.Add(1)
	c.broker.loginLog.Warn(c.net.RemoteAddr(), reason, "mechanism", mechanism, "user", user)
}

// logIn applies a message of the chosen mechanism, and returns the answer.
func (c *conn) logIn(message []byte) (answer []byte, err error) {
	l := &c.login
	answer, name, complete, err := l.exchange.Step(message)
	if err == nil && complete && !l.needed && c.user != "User:"+name {
		err = errors.New("a client must not log in again as another user")
	}
	if errors.Is(err, errElsewhere) {
		c.linger(0) // some clients take a plain end for a wrong password
		return nil, err
	}
	if err != nil {
		c.logRefused(err, l.mechanism, name)
		select {
		case <-time.After(loginDelay):
		case <-c.ctx.Done():
		}
		return nil, err
	}
	if complete {
		c.user, c.login = "User:"+name, login{}
		if most := c.listener.LoginMax; most > 0 {
			c.login.until = time.Now().Add(most)
		}
	}
	return answer, nil
}

// storedUsers returns the stored users, against which a password is checked. A node of a cluster first confirms
// that they are the latest. If it cannot, it returns errElsewhere: an old password must not work, and clients
// give up after a refusal.
func (c *conn) storedUsers() (*auth.Users, error) {
	if c.broker.cluster == nil {
		return c.broker.role().users, nil
	}
	r, confirmed := c.broker.cluster.confirmedRole(c.ctx)
	if !confirmed {
		return nil, errElsewhere
	}
	return r.users, nil
}
