package broker

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/scram"
	"github.com/oncelog/oncelog/broker/internal/stored"
)

// credentials are those of one user, by mechanism.
type credentials map[string]scram.Credential

// usersProperty is where the credentials are stored.
const usersProperty = "access.users"

// passwords are the credentials of users, by name.
type passwords map[string]credentials

// hashed returns the credentials for passwords of the configuration.
func hashed(plain map[string]string) (passwords, error) {
	all := passwords{}
	for name, password := range plain {
		all[name] = credentials{}
		for _, m := range scramMechanisms {
			c, err := m.New(password, random(sha256.Size), scram.IterationsMin)
			if err != nil {
				return nil, err
			}
			all[name][m.Name] = c
		}
	}
	return all, nil
}

// users knows the passwords of users, as far as it needs to check them.
type users struct {
	store  *oncelog.Store
	fixed  passwords // of Options.Users; never changed
	secret []byte    // makes up credentials for users that do not exist

	stored atomic.Pointer[passwords]
	mu     sync.Mutex // held while stored changes
}

// newUsers returns the users of the options.
func newUsers(plain map[string]string) (*users, error) {
	fixed, err := hashed(plain)
	return &users{fixed: fixed, secret: random(sha256.Size)}, err
}

// with returns the users of the options together with those of a store.
func (u *users) with(store *oncelog.Store) (*users, error) {
	all := &users{store: store, fixed: u.fixed, secret: u.secret}
	saved := passwords{}
	if err := stored.Load(store, usersProperty, &saved); err != nil {
		return nil, err
	}
	all.stored.Store(&saved)
	return all, nil
}

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // it never fails
	return b
}

// find returns the credential of a user for SCRAM, at a listener with these users of its own. If
// there is none, it returns one that fits no password, and that stays the same for the name.
func (u *users) find(name string, m scram.Mechanism, own passwords) scram.Credential {
	for _, all := range []passwords{u.fixed, *u.stored.Load(), own} {
		if c, found := all[name][m.Name]; found {
			return c
		}
	}
	return u.madeUp(name, m)
}

func (u *users) madeUp(name string, m scram.Mechanism) scram.Credential {
	h := hmac.New(sha256.New, u.secret)
	h.Write([]byte(m.Name + name))
	return scram.Credential{Salt: h.Sum(nil), Iterations: scram.IterationsMin, StoredKey: random(sha256.Size), ServerKey: u.secret}
}

// matches reports whether a password that came with PLAIN is right. The users of a listener replace
// the stored ones, unless own is nil.
func (u *users) matches(name, password string, own passwords) bool {
	if own == nil {
		own = *u.stored.Load()
	}
	for _, all := range []passwords{u.fixed, own} {
		for _, m := range []scram.Mechanism{scram.SHA512, scram.SHA256} {
			if c, found := all[name][m.Name]; found {
				return m.Matches(c, password)
			}
		}
	}
	return scram.SHA512.Matches(u.madeUp(name, scram.SHA512), password) // takes as long as for a user who exists
}

// change replaces the stored users by what edit makes of them. They count when they are durable.
// edit may change the map, but not the credentials in it.
func (u *users) change(ctx context.Context, edit func(passwords) (changed bool)) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	next := maps.Clone(*u.stored.Load())
	if !edit(next) {
		return nil
	}
	if err := stored.Save(ctx, u.store, usersProperty, next); err != nil {
		return err
	}
	u.stored.Store(&next)
	return nil
}
