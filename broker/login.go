package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/bearer"
	"github.com/oncelog/oncelog/broker/internal/quota"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// A client logs in with SASL in two steps: SaslHandshake chooses the mechanism, and then the
// messages of the mechanism come in SaslAuthenticate requests. After version 0 of
// SaslHandshake they come without any header.
//
// A session can have a limited lifetime (KIP-368). The client then repeats both steps on the same
// connection, and the first other request after the end of the session closes the connection.

// Limits before a client has logged in.
const (
	loginBytesMax = 512 << 10
	loginMax      = 30 * time.Second
	loginDelay    = 100 * time.Millisecond // of the answer to a wrong password, so that guessing takes time
)

// renewalPause is the least time between two renewals of a session, as in Kafka. No quota covers their cost.
const renewalPause = time.Second

// login is how far a client is with logging in.
type login struct {
	needed    bool           // the client has to log in, or has begun to do it again, and has not finished
	mechanism string         // "": not chosen
	bare      bool           // messages come without a header
	exchange  auth.Mechanism // of the chosen mechanism
	refused   bool           // the mechanism has reported a failure, which the client still has to acknowledge

	// Of the latest successful login.
	previous string        // its mechanism; "": there was none
	lifetime time.Duration // 0: unlimited
	until    time.Time     // then the client has to log in again; zero: never
	muted    time.Duration // for which quotas have stopped the reading of the connection since then
	renewed  time.Time     // when the client last began to log in again
}

// open reports whether the client may log in now, for the first time or again.
func (l *login) open() bool { return l.needed || !l.until.IsZero() }

// expired reports whether a session has ended for the requests of an API, which may be nil. Records that were sent
// in time may have waited unread because of a quota, and with acks=0 the client would not send them again. So
// Produce gets that time back, up to a limit.
func (l *login) expired(a *api) bool {
	if l.until.IsZero() {
		return false
	}
	late := time.Since(l.until)
	if a != nil && a.key == kmsg.Produce.Int16() {
		late -= min(l.muted, quota.DebtMax)
	}
	return late > 0
}

func (c *conn) sessionEnd() time.Time { return c.login.until }

// checkAuthentication is the first check of a request. It returns an error, which closes the connection, if the
// client must authenticate before it uses an API. a is nil for an unknown API.
func (c *conn) checkAuthentication(a *api) error {
	if (c.login.needed || c.login.expired(a)) && (a == nil || a.authentication != beforeLogin) {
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
	if l.previous != "" {
		c.paceRenewal()
	}
	l.needed, l.mechanism, l.bare = true, req.Mechanism, req.Version == 0
	realm := auth.Realm{Broker: c.broker.passwords, Listener: c.listener.users, Stored: c.storedUsers, Token: c.validateToken}
	l.exchange = auth.NewMechanism(req.Mechanism, realm)
	return ready(resp)
}

// paceRenewal waits until the client may log in again.
func (c *conn) paceRenewal() {
	select {
	case <-time.After(renewalPause - time.Since(c.login.renewed)):
	case <-c.ctx.Done():
	case <-c.broker.stopping.Done():
	}
	c.login.renewed = time.Now()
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
		resp.SessionLifetimeMillis = l.lifetime.Milliseconds()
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

// logIn applies a message of the chosen mechanism, and returns the answer. It returns errElsewhere if the broker
// cannot check the credentials now.
func (c *conn) logIn(message []byte) (answer []byte, err error) {
	l := &c.login
	step, err := l.exchange.Step(message)
	if err == nil && step.Done {
		err = c.checkRenewal(step.User)
	}
	if errors.Is(err, bearer.ErrUnavailable) {
		c.logRefused(err, l.mechanism, "")
		err = errElsewhere
	}
	if errors.Is(err, errElsewhere) {
		c.linger(0) // some clients take a plain end for a wrong password
		return nil, err
	}
	if reason := cmp.Or(err, step.Refusal); reason != nil && !l.refused {
		l.refused = true
		c.logRefused(reason, l.mechanism, step.User)
		_ = wait.Sleep(c.ctx, loginDelay)
	}
	if err != nil {
		return nil, err
	}
	if step.Done {
		next := c.listener.session(l.mechanism, step.Expires)
		next.renewed = l.renewed
		c.user, c.login = "User:"+step.User, next
	}
	return step.Answer, nil
}

// checkRenewal returns an error if a client logs in again as another user, or with another mechanism.
func (c *conn) checkRenewal(user string) error {
	switch l := &c.login; {
	case l.previous == "":
		return nil
	case l.mechanism != l.previous:
		return errors.New("a client must not log in again with another mechanism")
	case c.user != "User:"+user:
		return errors.New("a client must not log in again as another user")
	}
	return nil
}

// session returns the state after a successful login with a credential that expires at a time, or never.
func (e *entrance) session(mechanism string, expires time.Time) login {
	l, now := login{previous: mechanism, lifetime: e.LoginMax}, time.Now()
	if mechanism == MechanismOAuthBearer {
		l.lifetime = e.tokens.loginMax
	}
	if left := expires.Sub(now); !expires.IsZero() && (l.lifetime == 0 || left < l.lifetime) {
		l.lifetime = max(left, time.Millisecond) // clients take 0 as unlimited
	}
	if l.lifetime > 0 {
		l.until = now.Add(l.lifetime)
	}
	return l
}

// validateToken returns the identity that a token of OAUTHBEARER proves.
func (c *conn) validateToken(token string) (bearer.Identity, error) {
	return c.listener.tokens.Validate(c.ctx, token)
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
