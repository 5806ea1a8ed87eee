package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// clustered is what a broker has in addition as a node of a cluster. Its watcher gives the broker
// a role for each role of the node.
type clustered struct {
	// Set by join.
	*clusterNode
	broker *Broker
	lease  lease
	calls  chan struct{} // has an element for each request that is being forwarded
	opened chan struct{} // closed when the broker can answer other nodes

	news    atomic.Pointer[news]
	closing atomic.Bool
	late    lateOffsets

	newsMu sync.Mutex // held while news is replaced; leaf

	mu sync.Mutex // held while the role is replaced
	// Guarded by mu.
	failed time.Time // when a role could not be made
}

// clusterNode is the part of a cluster node that handlers can use: its status, and changes of the cluster.
type clusterNode struct {
	// Set by join.
	member *member.Member
	node   *node.Node

	view atomic.Pointer[view] // see look
}

// news is what the watcher saw last.
type news struct {
	unsettled time.Time     // since when requests have no leader to go to; zero: they have one
	next      chan struct{} // closed when there is newer
}

// join opens the node of a cluster, and starts the watcher.
func (b *Broker) join(dir string) error {
	b.topology.cluster = new(clusterNode)
	blank, err := b.blankRole()
	if err != nil {
		return err
	}
	b.present.Store(blank)
	info, err := json.Marshal(b.ownInfo())
	if err != nil {
		return err
	}
	k := &clustered{clusterNode: b.topology.cluster, broker: b, calls: make(chan struct{}, callsMax),
		opened: make(chan struct{})}
	k.lease.started, k.lease.wanted = time.Now(), make(chan struct{}, 1)
	k.news.Store(&news{unsettled: time.Now(), next: make(chan struct{})})
	o := member.Options(*b.options.Cluster)
	o.Store = b.options.storeOptions()
	if k.member, err = member.Open(dir, o, member.Guest{Info: info, Timers: describeTimers(b.options.Timers), Answer: k.answer}); err != nil {
		return err
	}
	k.node, b.cluster = k.member.Node(), k
	close(k.opened)
	b.work.Go(k.watch) // these three end when the broker stops
	b.work.Go(k.keepLease)
	b.work.Go(k.guard)
	return nil
}

// describeTimers returns a text that is the same for two nodes with the same timers.
func describeTimers(timers []oncelog.TimerOptions) string {
	var list []string
	for _, t := range timers {
		list = append(list, t.Topic+":"+t.To)
	}
	slices.Sort(list)
	return fmt.Sprintf("%.*s", node.InfoBytesMax, strings.Join(list, ","))
}

// Node returns the node of a broker with Options.Cluster, and otherwise nil. Close of the broker
// closes it.
func (b *Broker) Node() *cluster.Node {
	if b.cluster == nil {
		return nil
	}
	return (*cluster.Node)(b.cluster.member)
}

// blankRole returns the role of a node that has not opened its store yet. It does not know the
// stored users and rules.
func (b *Broker) blankRole() (*role, error) {
	store, err := oncelog.Open("none", oncelog.Options{FS: oncelog.NewMemFS(), Manual: true, Direct: true})
	if err != nil {
		return nil, err
	}
	policy := b.options.Access
	policy.AllowWithoutRule = false
	r, err := b.newRole(store, policy)
	if err = errors.Join(err, store.Close(context.Background())); err != nil {
		return nil, err
	}
	b.follow(b.stopping, r)
	r.finish()
	return r, nil
}

// Times of the watcher.
const (
	watchPause = 100 * time.Millisecond // between two looks at the users and rules of a follower
	rolePause  = time.Second            // after a role could not be made
)

// watch keeps the role of the broker that of the node, until the broker stops.
func (k *clustered) watch() {
	k.repeat(func() {
		if before := k.broker.role(); k.refresh() != before {
			k.announce()
		}
	})
}

// repeat calls do after each change of the node and after each watchPause, until the broker stops.
func (k *clustered) repeat(do func()) {
	tick := time.NewTicker(watchPause)
	defer tick.Stop()
	for {
		changed := k.node.Changed()
		do()
		select {
		case <-changed:
		case <-tick.C:
		case <-k.broker.stopping.Done():
			return
		}
	}
}

// announce wakes the requests that wait for a change.
func (k *clustered) announce() {
	k.newsMu.Lock()
	defer k.newsMu.Unlock()
	old, next := k.news.Load(), &news{next: make(chan struct{})}
	if !k.isSettled(k.broker.role()) {
		if next.unsettled = old.unsettled; next.unsettled.IsZero() {
			next.unsettled = time.Now()
		}
	}
	k.news.Store(next)
	close(old.next)
}

// isSettled reports whether a role serves as the leader, or knows another node that leads.
func (k *clustered) isSettled(r *role) bool { return r.serves() || k.look().otherLeader() >= 0 }

// refresh replaces the role of the broker if the node has another one, or if the users or rules of a
// follower have changed. Without a role of the node the broker keeps its last one, which has ended.
// It returns the role if that is up to date with the node's store, and otherwise nil.
func (k *clustered) refresh() *role {
	k.mu.Lock()
	defer k.mu.Unlock()
	b := k.broker
	old, source := b.role(), k.node.Role()
	if source != old.source {
		old.close()
	}
	switch {
	case source == nil || b.stopping.Err() != nil:
		return nil
	case source == old.source && (source.Leads || !old.isOutdated()):
		return old
	case time.Since(k.failed) < rolePause:
		return nil
	}
	r, err := k.roleFor(source)
	if err != nil {
		if source.Context.Err() == nil && b.stopping.Err() == nil {
			b.logger.Error("the node cannot serve clients", "error", err)
			k.failed = time.Now()
		}
		return nil
	}
	if r.source = source; source == old.source { // it has all that the old role had
		r.confirmed.Store(old.confirmed.Load())
	}
	b.present.Store(r)
	old.close()
	return r
}

func (k *clustered) roleFor(source *node.Role) (r *role, err error) {
	b := k.broker
	if source.Leads {
		if err := k.admit(source); err != nil {
			return nil, err
		}
		if r, err = b.lead(source.Context, source.Store); err == nil {
			r.term, r.orderedUntil = source.Term, k.look().orderedUntil()
			r.tasks.Go(func() { k.freeInherited(r) })
		}
		return r, err
	}
	texts, err := identityOf(source.Store) // first: a change in between then shows as one
	if err != nil {
		return nil, err
	}
	if r, err = b.newRole(source.Store, b.options.Access); err != nil {
		return nil, err
	}
	r.identity, r.clusterID = texts, texts[0]
	b.follow(source.Context, r)
	return r, nil
}

// identity has the properties that a role is made of: the cluster id, users, rules, log levels,
// the configurations of groups, and quotas.
type identity [6]string

func identityOf(store *oncelog.Store) (texts identity, err error) {
	names := identity{
		clusterProperty, auth.UsersProperty, auth.RulesProperty, levelsProperty, groupConfigsProperty, quotasProperty,
	}
	for i, name := range names {
		if texts[i], err = store.Property(name); err != nil {
			break
		}
	}
	return texts, err
}

// isOutdated reports whether the store of a follower has other properties than its role, or cannot
// be read.
func (r *role) isOutdated() bool {
	texts, err := identityOf(r.store)
	return err != nil || texts != r.identity
}

// handOverMax is how long a broker that stops keeps its connections, to name the next leader.
const handOverMax = time.Second

// leave begins to close the node, and returns when another one leads. The function that it returns
// waits until the node is closed.
func (k *clustered) leave(ctx context.Context) (closed func() error) {
	led := k.node.Status().Leader == k.broker.topology.node()
	result := make(chan error, 1)
	done, cancel := context.WithTimeout(ctx, handOverMax)
	defer cancel()
	go func() { // ends with ctx at the latest
		result <- k.member.Close(ctx)
		cancel()
	}()
	for led && done.Err() == nil {
		next := k.news.Load().next
		if k.look().otherLeader() >= 0 {
			break
		}
		select {
		case <-next:
		case <-done.Done():
		}
	}
	k.closing.Store(true)
	return func() error { return <-result }
}

const (
	// appendBlockedMax is how long an append may take before the store counts as blocked.
	appendBlockedMax = 5 * time.Second
	blockedPause     = time.Second // between two searches for such an append
)

// guard wakes the requests that wait for a leader, and ends those that the node cannot complete. Unlike
// watch it never uses the store, so it also runs while the disk hangs.
func (k *clustered) guard() {
	searched, warned := time.Now(), false
	k.repeat(func() {
		k.announce()
		if time.Since(searched) >= blockedPause {
			searched = time.Now()
			k.reportBlockedAppend()
		}
		age := k.lease.confirmed.age()
		if age >= leaseTime {
			k.endRequests(age >= overdueTime)
		}
		// The log may be on the disk that hangs, so it comes last.
		if overdue := age >= overdueTime && k.lease.confirmed.Load() != nil; overdue && !warned && !k.look().IsStandby() {
			warned = true
			k.broker.logger.Warn("the node sends its clients to other nodes", "reason", k.broker.Health())
		} else if age < leaseTime && warned {
			warned = false
			k.broker.logger.Info("the node serves clients again")
		}
	})
}

var errOverdue = errors.New("broker: the node cannot complete a request, so the client has to ask another node; see /health or 'oncelog cluster status'")

// endRequests ends the waits for records. With closing it also closes the connections whose requests are
// still running. Those may be blocked in the kernel, where nothing interrupts them.
func (k *clustered) endRequests(closing bool) {
	var busy, closed []*conn
	k.broker.eachConn(func(c *conn) {
		if c.admitted.Load() > 0 {
			busy = append(busy, c)
		}
	})
	for _, c := range busy {
		// The context of the connection stays: a change that completes later must also reach the role.
		c.hurry()
		if closing && c.beginParting() {
			c.closeWrite()
			closed = append(closed, c)
		}
	}
	for _, c := range closed {
		c.logClosed(errOverdue)
	}
}

// reportBlockedAppend reports a Produce that is blocked in the store, so that the node can hand the
// lead over. A request that waits for memory is not the fault of the store.
func (k *clustered) reportBlockedAppend() {
	if !k.broker.role().isLeading() || k.broker.account.Scarce() {
		return
	}
	blocked := false
	k.broker.eachConn(func(c *conn) {
		q := c.appending.Load()
		blocked = blocked || q != nil && time.Since(q.began) > appendBlockedMax
	})
	if blocked {
		k.node.ReportStall()
	}
}

// checkCluster checks the options of a cluster against the others.
func (o *Options) checkCluster() error {
	bad := func(text string) error { return fmt.Errorf("%w: %s", oncelog.ErrInvalidOptions, text) }
	switch c := o.Cluster; {
	case len(o.Rack) > rackBytesMax || !persisted.ValidText(o.Rack):
		return bad(fmt.Sprintf("Rack is not UTF-8, or has more than %d bytes", rackBytesMax))
	case c == nil:
		return nil
	case o.VirtualBrokers > 1:
		return bad("VirtualBrokers is above 1, and clients of a cluster see its real nodes")
	case *o.NodeID != int(c.Node):
		return bad("NodeID differs from Cluster.Node: leave it out")
	case !reflect.ValueOf(c.Store).IsZero():
		return bad("Cluster.Store is set: the options of the store are in Store")
	}
	return (*member.Options)(o.Cluster).Validate()
}

const rackBytesMax = 255
