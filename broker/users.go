package broker

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/scram"
)

// credentials are those of one user, by mechanism.
type credentials map[string]scram.Credential

// usersProperty is where the credentials are stored.
const usersProperty = "access.users"

// users knows the passwords of users, as far as it needs to check them.
type users struct {
	store  *oncelog.Store
	fixed  map[string]credentials // of Options.Users; never changed
	secret []byte                 // makes up credentials for users that do not exist

	stored atomic.Pointer[map[string]credentials]
	mu     sync.Mutex // held while stored changes
}

func newUsers(passwords map[string]string, store *oncelog.Store) (*users, error) {
	u := &users{store: store, fixed: map[string]credentials{}, secret: random(sha256.Size)}
	for name, password := range passwords {
		u.fixed[name] = credentials{}
		for _, m := range scramMechanisms {
			c, err := m.New(password, random(sha256.Size), scram.IterationsMin)
			if err != nil {
				return nil, err
			}
			u.fixed[name][m.Name] = c
		}
	}
	stored := map[string]credentials{}
	if err := loadProperty(store, usersProperty, &stored); err != nil {
		return nil, err
	}
	u.stored.Store(&stored)
	return u, nil
}

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // it never fails
	return b
}

// of returns the credentials of a user, or nil.
func (u *users) of(name string) credentials {
	if c := u.fixed[name]; c != nil {
		return c
	}
	return (*u.stored.Load())[name]
}

// find returns the credential of a user. If there is none, it returns one that fits no password,
// and that stays the same for the name.
func (u *users) find(name string, m scram.Mechanism) scram.Credential {
	if c, found := u.of(name)[m.Name]; found {
		return c
	}
	h := hmac.New(sha256.New, u.secret)
	h.Write([]byte(m.Name + name))
	return scram.Credential{Salt: h.Sum(nil), Iterations: scram.IterationsMin, StoredKey: random(sha256.Size), ServerKey: u.secret}
}

// matches reports whether the password of a user is right.
func (u *users) matches(name, password string) bool {
	m := scram.SHA512
	if _, found := u.of(name)[m.Name]; !found {
		m = scram.SHA256
	}
	return m.Matches(u.find(name, m), password)
}

// errFixedUser is returned for changes to a user whose password is not stored.
var errFixedUser = &refusal{errorcode.UnacceptableCredential, "the password of this user is in the configuration of the broker"}

// change replaces the credentials of a user by what edit makes of them. They count when they are
// durable.
func (u *users) change(ctx context.Context, name string, edit func(credentials) error) error {
	if u.fixed[name] != nil {
		return errFixedUser
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	next := maps.Clone(*u.stored.Load())
	c := maps.Clone(next[name])
	if c == nil {
		c = credentials{}
	}
	if err := edit(c); err != nil {
		return err
	}
	if next[name] = c; len(c) == 0 {
		delete(next, name)
	}
	if err := storeProperty(ctx, u.store, usersProperty, next); err != nil {
		return err
	}
	u.stored.Store(&next)
	return nil
}

// errLogin is returned for a wrong user and for a wrong password.
var errLogin = errors.New("wrong user or password")
