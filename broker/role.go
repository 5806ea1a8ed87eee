package broker

import (
	"context"
	"sync"

	"github.com/oncelog/oncelog"
)

// role is a store with what the broker has made of it. A request loads the role once, and keeps it.
// A broker without a cluster has one role for all its life.
type role struct {
	*Broker

	// Set before the role is served.
	store     *oncelog.Store
	clusterID string
	users     *users
	access    *access
	groups    *coordinator
	ids       transactionalIDs

	ending context.Context // ends with the role, or when the broker stops: long waits end then
	finish context.CancelFunc
	loader sync.WaitGroup
}

// role returns the present role.
func (b *Broker) role() *role { return b.present.Load() }

// newRole returns a role with the users and rules of a store. It writes nothing.
func (b *Broker) newRole(store *oncelog.Store) (r *role, err error) {
	r = &role{Broker: b, store: store}
	if r.users, err = b.fixedUsers.with(store); err != nil {
		return nil, err
	}
	if r.access, err = newAccess(b.options.Access, store); err != nil {
		return nil, err
	}
	return r, nil
}

// lead returns the role that coordinates groups and transactions. The caller closes it.
func (b *Broker) lead(ctx context.Context, store *oncelog.Store) (*role, error) {
	r, err := b.newRole(store)
	if err != nil {
		return nil, err
	}
	if r.clusterID, err = clusterID(store); err != nil {
		return nil, err
	}
	if err := r.takeOver(ctx); err != nil {
		return nil, err
	}
	r.ids.init(store.Transactions(), b.storedMax())
	r.ending, r.finish = context.WithCancel(ctx)
	r.groups = newCoordinator(b, store)
	r.loader.Go(func() { r.groups.keepLoaded(r.ending) }) // ends with the role
	return r, nil
}

// close ends the long waits of requests, and the coordinator of groups.
func (r *role) close() {
	r.finish()
	r.loader.Wait()
	r.groups.close()
}
