package auth

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// authenticate runs a client of franz-go against a mechanism, and returns the user that is authenticated.
func authenticate(t *testing.T, client sasl.Mechanism, realm Realm) (string, error) {
	session, message, err := client.Authenticate(t.Context(), "")
	server := NewMechanism(client.Name(), realm)
	for err == nil {
		p, refused := server.Step(message)
		if refused != nil {
			return "", refused
		}
		if _, message, err = session.Challenge(p.Answer); p.Done {
			return p.User, err
		}
	}
	return "", err
}

// TestMechanisms_SourcesOfPasswords checks which passwords each mechanism accepts, and that only the passwords of
// the configuration work while the stored users are unavailable.
func TestMechanisms_SourcesOfPasswords(t *testing.T) {
	hash := func(name string) *Passwords {
		p, err := HashPasswords(map[string]string{name: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	ofBroker, ofListener, users := hash("admin"), hash("local"), new(Users)
	users.saved.Store(&hash("saved").byName)
	errUnavailable := errors.New("unavailable")
	current := func() (*Users, error) { return users, nil }
	unavailable := func() (*Users, error) { return nil, errUnavailable }
	for i, c := range []struct {
		realm          Realm
		user, password string
		plain, scram   error
	}{
		{Realm{ofBroker, nil, current, nil}, "saved", "secret", nil, nil},
		{Realm{ofBroker, nil, current, nil}, "saved", "wrong", errWrongPassword, errWrongPassword},
		{Realm{ofBroker, nil, current, nil}, "unknown", "secret", errWrongPassword, errWrongPassword},
		{Realm{ofBroker, ofListener, current, nil}, "local", "secret", nil, nil},
		{Realm{ofBroker, ofListener, current, nil}, "saved", "secret", errWrongPassword, nil},
		{Realm{ofBroker, nil, unavailable, nil}, "admin", "secret", nil, nil},
		{Realm{ofBroker, nil, unavailable, nil}, "saved", "secret", errUnavailable, errUnavailable},
		{Realm{ofBroker, nil, unavailable, nil}, "unknown", "secret", errUnavailable, errUnavailable},
		{Realm{ofBroker, ofListener, unavailable, nil}, "local", "secret", nil, errUnavailable},
	} {
		check := func(client sasl.Mechanism, want error) {
			if user, err := authenticate(t, client, c.realm); !errors.Is(err, want) || err == nil && user != c.user {
				t.Errorf("row %d, %s: user %q, error %v, want %v", i, client.Name(), user, err, want)
			}
		}
		check(plain.Auth{User: c.user, Pass: c.password}.AsMechanism(), c.plain)
		check(scram.Auth{User: c.user, Pass: c.password}.AsSha256Mechanism(), c.scram)
		check(scram.Auth{User: c.user, Pass: c.password}.AsSha512Mechanism(), c.scram)
	}
}
