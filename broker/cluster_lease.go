package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// lease is the state of the confirmations, over all roles.
type lease struct {
	started   time.Time     // when the broker started
	confirmed moment        // when the last successful confirmation began
	wanted    chan struct{} // has an element if a request waits for the next confirmation
}

// A node serves clients only while it has recent proof that it is up to date. Several times a second it
// confirms with a majority that its role has everything that was acknowledged. A node that is cut off,
// has a disk that hangs, or is behind gets no confirmation, so its lease expires without any of its
// goroutines having to notice the fault. The lease only adds refusals: no acknowledgement relies on it.
const (
	// leaseTime is counted from the start of a confirmation. It outlasts most elections, and is the
	// longest time for which a node uses an ACL that was deleted.
	leaseTime  = 3 * time.Second
	renewPause = 250 * time.Millisecond
	// overdueTime is counted in the same way. After it the node closes the connections on which requests
	// still run. A leader that is only cut off has answered them with an error before.
	overdueTime = leaseTime + settleMax
)

// moment is a time that goroutines share. The zero value is "never".
type moment struct{ atomic.Pointer[time.Time] }

// age returns the time that has passed. It also consults the wall clock, because the monotonic clock
// stands still while the machine is suspended.
func (m *moment) age() time.Duration {
	t := m.Load()
	if t == nil {
		return math.MaxInt64
	}
	now := time.Now()
	return max(now.Sub(*t), now.Round(0).Sub(t.Round(0)))
}

// isCurrent reports whether the role has all users and ACLs that were acknowledged leaseTime ago.
func (r *role) isCurrent() bool { return r.cluster == nil || r.confirmed.age() < leaseTime }

// serves reports whether the role leads and has its lease.
func (r *role) serves() bool { return r.isLeading() && r.isCurrent() }

// keepLease renews the lease until the broker stops.
func (k *clustered) keepLease() {
	tick := time.NewTicker(renewPause)
	defer tick.Stop()
	for {
		changed := k.node.Changed()
		k.renew()
		select {
		case <-changed:
		case <-k.lease.wanted:
		case <-tick.C:
		case <-k.broker.stopping.Done():
			return
		}
	}
}

// renew confirms the present role once. After a failure the lease keeps its age, which Health reports.
func (k *clustered) renew() {
	began, source := time.Now(), k.node.Role()
	if source == nil || k.node.Confirm(source.Context) != nil {
		return
	}
	// Without a cluster id, the first leader has not set the store up yet.
	if r := k.refresh(); r != nil && r.source == source && source.Context.Err() == nil && r.clusterID != "" {
		if k.admit(source) != nil {
			return
		}
		r.confirmed.Store(&began)
		k.lease.confirmed.Store(&began)
		k.announce()
	}
}

// confirmedRole returns a role that has all that was acknowledged before the call. If there is none in
// time, it returns the present role and false. A node that has long been without a lease waits only
// briefly, so that its clients try another node soon.
func (k *clustered) confirmedRole(ctx context.Context) (*role, bool) {
	began, last := time.Now(), k.lease.started
	if t := k.lease.confirmed.Load(); t != nil {
		last = *t
	}
	until := began.Add(max(overdueTime-began.Sub(last), 2*renewPause))
	wait.Notify(k.lease.wanted)
	for {
		n, r := k.news.Load(), k.broker.role()
		if t := r.confirmed.Load(); t != nil && !t.Before(began) {
			return r, true
		}
		if !k.awaitNews(ctx, n, until) {
			return r, false
		}
	}
}

// awaitConfirmed gives the call the result of confirmedRole.
func (r *routing) awaitConfirmed() bool {
	latest, confirmed := r.cluster.confirmedRole(r.call.ctx)
	r.call.use(latest)
	return confirmed
}

// Health returns why a node of a cluster sends its clients to other nodes, or nil. For a standby, which always does so,
// it returns its problem. It returns nil for a broker without a cluster. It never waits for the disk.
func (b *Broker) Health() error {
	if b.cluster == nil {
		return nil
	}
	s, confirmed := b.cluster.node.StatusNow(), &b.cluster.lease.confirmed
	if standby, is := s.Standby(s.Node); is && standby.Problem != "" {
		return errors.New(standby.Problem)
	} else if is {
		return nil
	}
	age := confirmed.age()
	if age < leaseTime && !s.Stalled {
		return nil
	}
	why := s.Waiting
	if own, _ := s.Member(s.Node); why == "" {
		why = fmt.Sprintf("node %d has not caught up with a majority, and its state is %q", s.Node, own.State)
	}
	if confirmed.Load() == nil {
		return errors.New(why)
	}
	return fmt.Errorf("%s (last up to date %v ago)", why, age.Round(time.Second))
}
