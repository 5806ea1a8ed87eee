package broker

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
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

// scramByNumber has the mechanisms as requests name them.
var scramByNumber = map[int8]scram.Mechanism{1: scram.SHA256, 2: scram.SHA512}

// errNoUser is returned for users and credentials that are not stored.
var errNoUser = refusal.New(errorcode.ResourceNotFound, "there is no such user, or it has no such credential")

// userEdit changes the credential of one mechanism.
type userEdit struct {
	mechanism int8
	set       *kmsg.AlterUserSCRAMCredentialsRequestUpsertion // nil: the credential is deleted
}

// edit applies all edits of a user, or none. Kafka takes one edit of a user in a request, and
// answers any further one as a duplicate. Here a valid one for another mechanism is taken too.
func (p passwords) edit(name string, edits []userEdit) error {
	if name == "" || !stored.ValidText(name) {
		return refusal.New(errorcode.UnacceptableCredential, "the name of the user is empty, too long or not UTF-8")
	}
	next := credentials{}
	maps.Copy(next, p[name])
	for i, e := range edits {
		err := next.edit(e)
		if i > 0 && (err != nil || slices.ContainsFunc(edits[:i], func(other userEdit) bool { return other.mechanism == e.mechanism })) {
			return refusal.New(errorcode.DuplicateResource, "the request changes the user twice")
		}
		if err != nil {
			return err
		}
	}
	if p[name] = next; len(next) == 0 {
		delete(p, name)
	}
	return nil
}

func (c credentials) edit(e userEdit) error {
	m, known := scramByNumber[e.mechanism]
	_, found := c[m.Name]
	switch {
	case !known:
		return refusal.New(errorcode.UnsupportedSASLMechanism, "there is no such mechanism")
	case e.set == nil && !found:
		return errNoUser
	case e.set == nil:
		delete(c, m.Name)
	case e.set.Iterations < scram.IterationsMin || e.set.Iterations > scram.IterationsMax:
		return refusal.New(errorcode.UnacceptableCredential, "the number of iterations must be 4096 to 16384")
	case len(e.set.Salt) == 0 || len(e.set.SaltedPassword) == 0:
		return refusal.New(errorcode.UnacceptableCredential, "the salt or the password is empty")
	default:
		c[m.Name] = m.FromSalted(e.set.SaltedPassword, slices.Clone(e.set.Salt), int(e.set.Iterations))
	}
	return nil
}

var scramMechanisms = map[string]scram.Mechanism{MechanismSCRAM256: scram.SHA256, MechanismSCRAM512: scram.SHA512}
