package auth

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"github.com/oncelog/oncelog/broker/internal/bearer"
	"github.com/oncelog/oncelog/broker/internal/scram"
)

// Mechanism is the broker's side of one SASL authentication.
type Mechanism interface {
	// Step applies the next message of the client. It must not be called again after Done or an error.
	Step(message []byte) (Progress, error)
}

// Progress is the result of one step of a Mechanism.
type Progress struct {
	Answer []byte
	// User is the name that the client claims, as far as it is known. It is authenticated only if Done is set and
	// the step has no error.
	User    string
	Done    bool
	Expires time.Time // of the client's credential; zero: never
	// Refusal is set if Answer reports a failure to the client. The next step then returns an error.
	Refusal error
}

// Realm has the credentials against which the clients of one listener are checked.
type Realm struct {
	Broker   *Passwords // of the broker's configuration
	Listener *Passwords // of the listener's configuration; nil: it has none
	// Stored returns the current stored users, and may wait for them. It is called only if the configuration
	// alone does not decide. Step returns its error.
	Stored func() (*Users, error)
	// Token validates a token of OAUTHBEARER. Step returns its error if that is bearer.ErrUnavailable.
	Token func(token string) (bearer.Identity, error)
}

// mechanisms has the constructor of each mechanism, by its SASL name.
var mechanisms = map[string]func(Realm) Mechanism{
	"PLAIN":         func(r Realm) Mechanism { return plainMechanism{r} },
	"SCRAM-SHA-256": func(r Realm) Mechanism { return &scramMechanism{realm: r, hash: scram.SHA256} },
	"SCRAM-SHA-512": func(r Realm) Mechanism { return &scramMechanism{realm: r, hash: scram.SHA512} },
	"OAUTHBEARER":   func(r Realm) Mechanism { return &bearerMechanism{realm: r} },
}

// NewMechanism begins an authentication. It returns nil if there is no mechanism with this name.
func NewMechanism(name string, realm Realm) Mechanism {
	if begin := mechanisms[name]; begin != nil {
		return begin(realm)
	}
	return nil
}

var errWrongPassword = errors.New("wrong user or password")

// storedFor returns the stored users. It returns none for a user of the broker's configuration, who can
// therefore authenticate while the store is unavailable.
func (r *Realm) storedFor(name string) (passwords, error) {
	if r.Broker.byName[name] != nil {
		return nil, nil
	}
	users, err := r.Stored()
	if err != nil {
		return nil, err
	}
	return *users.saved.Load(), nil
}

// plainMechanism is PLAIN (RFC 4616).
type plainMechanism struct{ realm Realm }

// Step checks the only message: another user to act for, the user and the password, separated by zero bytes.
func (p plainMechanism) Step(message []byte) (Progress, error) {
	parts := bytes.SplitN(message, []byte{0}, 4)
	if len(parts) != 3 || len(parts[1]) == 0 || len(parts[0]) > 0 && !bytes.Equal(parts[0], parts[1]) {
		return Progress{}, errors.New("malformed message, or a user who wants to act for another one")
	}
	user := string(parts[1])
	return Progress{User: user, Done: true}, p.check(user, string(parts[2]))
}

// check returns an error unless a password is right. The users of a listener replace the stored users.
func (p plainMechanism) check(name, password string) (err error) {
	var others passwords
	if p.realm.Listener != nil {
		others = p.realm.Listener.byName
	} else if others, err = p.realm.storedFor(name); err != nil {
		return err
	}
	if password == "" || !p.matches(name, password, others) {
		return errWrongPassword
	}
	return nil
}

func (p plainMechanism) matches(name, password string, others passwords) bool {
	for _, all := range []passwords{p.realm.Broker.byName, others} {
		for _, m := range []scram.Mechanism{scram.SHA512, scram.SHA256} {
			if c, found := all[name][m.Name]; found {
				return m.Matches(c, password)
			}
		}
	}
	// The check takes as long as for a user who exists.
	return scram.SHA512.Matches(p.realm.Broker.decoy(name, scram.SHA512), password)
}

// scramMechanism is SCRAM (RFC 5802) with one hash function.
type scramMechanism struct {
	realm    Realm
	hash     scram.Mechanism
	exchange *scram.Exchange // nil before the first message
}

func (s *scramMechanism) Step(message []byte) (p Progress, err error) {
	if s.exchange == nil {
		var unavailable error
		s.exchange, p.Answer, err = scram.Begin(s.hash, message, func(name string) (c scram.Credential) {
			c, unavailable = s.credentialOf(name)
			return c
		})
		return p, cmp.Or(unavailable, err)
	}
	if p.Answer, err = s.exchange.Finish(message); errors.Is(err, scram.ErrDenied) {
		err = errWrongPassword
	}
	p.User, p.Done = s.exchange.User, true
	return p, err
}

// credentialOf returns the credential of a user, or a decoy if there is none.
func (s *scramMechanism) credentialOf(name string) (scram.Credential, error) {
	saved, err := s.realm.storedFor(name)
	if err != nil {
		return scram.Credential{}, err
	}
	sources := []passwords{s.realm.Broker.byName, saved}
	if s.realm.Listener != nil {
		sources = append(sources, s.realm.Listener.byName)
	}
	for _, all := range sources {
		if c, found := all[name][s.hash.Name]; found {
			return c, nil
		}
	}
	return s.realm.Broker.decoy(name, s.hash), nil
}
