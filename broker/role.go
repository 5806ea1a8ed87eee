package broker

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/clientlog"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// role is a store with what the broker has made of it. A request loads the role once, and keeps it.
// A broker without a cluster has one role for all its life. A node gets a new one with each
// change of its store, while listeners and connections stay.
//
// Handlers can use every field, so a role has only the parts of the Broker that they need.
type role struct {
	// The same in all roles.
	options       *Options
	logger        *slog.Logger
	refusedLog    *clientlog.Log
	uncreatedLog  *clientlog.Log
	limitRefusals *refusal.Counts
	sizes         stateSizes
	connections   *atomic.Int64 // their number
	topology      *topology
	cluster       *clusterNode // nil: none
	waitMemory    *memory.Account
	sessions      *fetchsession.Cache
	versions      []kmsg.ApiVersionsResponseApiKey // of all APIs, by key
	stopping      context.Context                  // ends when the broker begins to stop

	// Set before the role is served.
	store     *oncelog.Store
	clusterID string
	users     *auth.Users
	acls      *auth.Authorizer
	groups    *groups.Coordinator
	queues    queues
	idsFullAt int64    // the memory of transactional ids from which new ones are refused if there is no other limit
	serial    int64    // from 1 on
	leads     bool     // it coordinates groups and transactions
	term      int32    // in which it leads a cluster
	identity  identity // of a follower

	source *node.Role // in a cluster; nil: the node has not opened its store yet

	orderedUntil time.Time // see checkOrder

	confirmed moment // in a cluster; see lease

	groupConfigs *groupConfigs
	levels       logLevels
	quotas       storedQuotas

	stateBytes atomic.Int64                    // of all kinds, as refreshLimits has last seen them
	warned     [refusal.Connections + 1]moment // see warnAbout

	partitionsMu sync.Mutex // held from the check of the limit until the partitions are created

	ending context.Context // ends with the role, or when the broker stops: long waits end then
	finish context.CancelFunc
	tasks  sync.WaitGroup
}

// role returns the present role.
func (b *Broker) role() *role { return b.present.Load() }

// newRole returns a role with the users and rules of a store. It writes nothing.
func (b *Broker) newRole(store *oncelog.Store, policy AccessOptions) (r *role, err error) {
	r = &role{
		options: &b.options, logger: b.logger, refusedLog: b.refusedLog, uncreatedLog: b.uncreatedLog, topology: &b.topology,
		cluster: b.topology.cluster, limitRefusals: &b.limitRefusals, waitMemory: b.waitMemory, connections: &b.connections,
		sessions: b.sessions, versions: listVersions(b.apis), stopping: b.stopping, store: store,
		serial: b.roles.Add(1), sizes: b.options.stateSizes(),
		levels: logLevels{topology: &b.topology, logger: b.logger, level: b.options.LogLevel, first: b.firstLevel},
	}
	if r.users, err = auth.LoadUsers(store, b.passwords); err != nil {
		return nil, err
	}
	if r.acls, err = auth.LoadAuthorizer(store, auth.Policy(policy)); err != nil {
		return nil, err
	}
	if b.options.Store.OffsetsRetention == 0 {
		owner.Inside(store).Offsets().KeepSent()
	}
	if err := r.enforceFound(); err != nil {
		return nil, err
	}
	if r.groupConfigs, err = loadGroupConfigs(store, b.options.Groups, b.options.Shares); err != nil {
		return nil, err
	}
	if err := r.quotas.load(store, b.logger); err != nil {
		return nil, err
	}
	if err := r.levels.byNode.Load(store, levelsProperty); err != nil {
		return nil, err
	}
	return r, nil
}

// lead returns the role that coordinates groups and transactions. The caller closes it.
func (b *Broker) lead(ctx context.Context, store *oncelog.Store) (*role, error) {
	r, err := b.newRole(store, b.options.Access)
	if err != nil {
		return nil, err
	}
	if r.clusterID, err = clusterID(store); err != nil {
		return nil, err
	}
	if err := r.takeOver(ctx); err != nil {
		return nil, err
	}
	if err := r.adoptTimers(); err != nil {
		return nil, err
	}
	r.recordSafeguards(ctx, len(r.users.Names()) > 0)
	for _, o := range r.options.Timers { // No client may create an input first. runTimers tries again, and logs the error.
		_ = r.prepareTimerInput(ctx, o.Topic)
	}
	r.declare(ctx)
	r.idsFullAt = owner.Inside(store.Transactions()).MemoryBytes() + b.options.storedMax()
	b.begin(ctx, r)
	r.leads = true
	r.refreshLimits()
	r.tasks.Go(func() { r.groups.KeepLoaded(r.ending) }) // ends with the role
	r.tasks.Go(r.watchLevels)                            // likewise
	for _, o := range r.options.Timers {
		r.tasks.Go(func() { r.runTimers(o) }) // likewise
	}
	return r, nil
}

// follow completes the role of a follower, which has no groups.
func (b *Broker) follow(ctx context.Context, r *role) {
	b.begin(ctx, r)
	r.groups.Close()
	r.refreshLimits()
	r.tasks.Go(r.watchLevels) // ends with the role
}

// begin starts a role that ends with ctx at the latest.
func (b *Broker) begin(ctx context.Context, r *role) {
	r.ending, r.finish = context.WithCancel(ctx)
	release := context.AfterFunc(r.stopping, r.finish)
	context.AfterFunc(r.ending, func() { release() })
	r.groups = groups.New(b.running, r.store, groups.Options{
		Logger: r.logger, Defaults: r.groupConfigs.defaults, ConfigOf: r.groupConfigs.of,
		Memory: b.groupMemory, StoredMax: b.options.storedMax(),
		Limit: r.groupLimit, Refusals: r.limitRefusals,
	})
	r.queues.begin(r, b.shareMemory)
	r.levels.apply()
}

// isLeading reports whether the role leads, as far as the node knows.
func (r *role) isLeading() bool { return r.leads && r.ending.Err() == nil }

// close ends the long waits of requests, the coordinator of groups, and the share sessions.
func (r *role) close() {
	r.finish()
	r.tasks.Wait()
	r.groups.Close()
	r.queues.sessions.Close()
}

// clusterProperty is the name of the cluster id, in the store and in Kafka's directories.
const clusterProperty = "cluster.id"

// clusterID returns the id of the cluster. A new store gets one that stays.
func clusterID(store *oncelog.Store) (string, error) {
	id, err := store.Property(clusterProperty)
	if err != nil || id != "" {
		return id, err
	}
	var random [16]byte
	if _, err := rand.Read(random[:]); err != nil {
		return "", err
	}
	id = base64.RawURLEncoding.EncodeToString(random[:])
	return id, store.SetProperty(context.Background(), clusterProperty, id)
}
