package auth

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/scram"
)

// Users are the SCRAM credentials that clients manage (KIP-554). Its methods are safe for concurrent use.
type Users struct {
	store      *oncelog.Store
	configured *Passwords // of the broker; clients cannot change these

	saved atomic.Pointer[passwords]
	mu    sync.Mutex // held while saved changes
}

// LoadUsers returns the users of a store. configured are the passwords of the broker's configuration.
func LoadUsers(store *oncelog.Store, configured *Passwords) (*Users, error) {
	saved := passwords{}
	if err := persisted.Load(store, UsersProperty, &saved); err != nil {
		return nil, err
	}
	u := &Users{store: store, configured: configured}
	u.saved.Store(&saved)
	return u, nil
}

// Names returns the names of all users, in any order.
func (u *Users) Names() []string { return slices.Collect(maps.Keys(*u.saved.Load())) }

// Describe returns the mechanisms for which a user has a credential.
func (u *Users) Describe(name string) ([]kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo, error) {
	saved := (*u.saved.Load())[name]
	if saved == nil {
		return nil, errNoUser
	}
	var list []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo
	for _, number := range slices.Sorted(maps.Keys(scramByNumber)) {
		if credential, found := saved[scramByNumber[number].Name]; found {
			x := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
			x.Mechanism, x.Iterations = number, int32(credential.Iterations)
			list = append(list, x)
		}
	}
	return list, nil
}

// Alter applies a request in one change of the store. It returns the reason for each user whose changes it has
// refused, and the error of storing the others.
func (u *Users) Alter(ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest) (map[string]error, error) {
	edits := map[string][]userEdit{}
	for _, x := range req.Deletions {
		edits[x.Name] = append(edits[x.Name], userEdit{mechanism: x.Mechanism})
	}
	for i, x := range req.Upsertions {
		edits[x.Name] = append(edits[x.Name], userEdit{x.Mechanism, &req.Upsertions[i]})
	}
	refused := map[string]error{}
	err := u.change(ctx, func(all passwords) bool {
		for name, list := range edits {
			if u.configured.byName[name] != nil {
				refused[name] = refusal.New(errorcode.UnacceptableCredential,
					"the password of this user is in the configuration of the broker")
			} else if err := all.edit(name, list); err != nil {
				refused[name] = err
			}
		}
		return len(refused) < len(edits)
	})
	return refused, err
}

// change replaces the stored users by the result of edit, once that is durable.
// edit may change the map, but not the credentials in it.
func (u *Users) change(ctx context.Context, edit func(passwords) (changed bool)) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	next := maps.Clone(*u.saved.Load())
	if !edit(next) {
		return nil
	}
	if err := persisted.Save(ctx, u.store, UsersProperty, next); err != nil {
		return err
	}
	u.saved.Store(&next)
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
// answers any further one as a duplicate. Here a valid edit of another mechanism is accepted too.
func (p passwords) edit(name string, edits []userEdit) error {
	if name == "" || !persisted.ValidText(name) {
		return refusal.New(errorcode.UnacceptableCredential, "the name of the user is empty, too long or not UTF-8")
	}
	next := credentials{}
	maps.Copy(next, p[name])
	for i, e := range edits {
		err := next.edit(e)
		if i > 0 && (err != nil ||
			slices.ContainsFunc(edits[:i], func(other userEdit) bool { return other.mechanism == e.mechanism })) {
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
