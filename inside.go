package oncelog

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/log"
)

// storeInside has the operations of a store that only this module may call. owner.Inside returns it.
type storeInside struct{ Of *Store }

type storeAccess = owner.Access[storeInside]

func (in storeInside) Catalog() *catalog.Catalog  { return in.Of.catalog }
func (in storeInside) Clock() *clock.Clock        { return in.Of.clock }
func (in storeInside) Offsets() *offsets.Store    { return in.Of.groups.offsets }
func (in storeInside) Shares() *share.Coordinator { return in.Of.shares }

// Log returns the log of a partition. If a damaged partition can be read in part, it returns the log together with
// the error.
func (in storeInside) Log(tp TopicPartition) (*log.Log, error) { return in.Of.catalog.Partition(tp) }

// FS returns the file system of the store, or nil if the store is read-only.
func (in storeInside) FS() FS {
	if in.Of.options.ReadOnly {
		return nil
	}
	return in.Of.catalog.FS()
}

// TierOptions returns the options of the store's tiered storage.
func (in storeInside) TierOptions() TierOptions { return in.Of.options.Tier }

// InMemory reports whether the options have a MemFS, which the result of FS hides.
func (in storeInside) InMemory() bool {
	_, inMemory := in.Of.options.FS.(*MemFS)
	return inMemory
}

// CheckTopic returns the error for giving a configuration to an existing or new topic. It changes nothing.
func (in storeInside) CheckTopic(name string, config TopicConfig) error {
	c := catalog.TopicConfig(config)
	return cmp.Or(in.Of.checkSupported(name, &c), in.Of.catalog.CheckConfig(name, c))
}

// LiveDefaults returns the defaults without a copy, or nil until Configure. They must not be modified.
func (in storeInside) LiveDefaults() *topicconfig.Defaults { return in.Of.defaults.Load() }

// CountWait counts the wait of a caller of Store.Fetch that watches the logs itself.
func (in storeInside) CountWait() { in.Of.waits.Add(1) }

// Download returns the download for which an empty result of Store.Fetch waits, or nil. The channel is closed no later
// than those of the following results.
func (storeInside) Download(r *FetchResult) <-chan struct{} { return r.pending }

// AllowLate lets a fetch with InPlace leave the batches after its first bytes unverified. The caller must pass each
// result to VerifyTo of its inside before it uses the bytes that Fetched.View shows.
func (storeInside) AllowLate(o *FetchOptions, firstBytes int) { o.lateFrom = firstBytes }

// RunJob makes one attempt of a worker pool on the caller's goroutine, for simulators. The lock is not renewed.
func (in storeInside) RunJob(ctx context.Context, o PoolOptions, producer *Producer, d *Delivery, handle func(*Txn) error) error {
	p := &pool{store: in.Of, queue: d.queue, o: o.withDefaults(),
		logger: slog.New(slog.DiscardHandler), caller: ctx, working: ctx, finishing: ctx, interrupt: func() {}}
	p.receiving, p.stop = context.WithCancel(ctx)
	defer p.stop()
	p.handle = func(_ context.Context, _ *Delivery, tx *Txn) error {
		p.stop() // A pool that takes no more jobs does not pause after this one.
		return handle(tx)
	}
	p.fail((&poolWorker{pool: p, member: &setMember{producer: producer}, attempts: ctx}).process(d))
	return p.err
}

// anyLog has the operations of package log that concern no single log.
var anyLog = owner.Inside((*log.Log)(nil))

// groupsInside has the operations of Groups that only a broker calls.
type groupsInside struct{ Of *Groups }

type groupsAccess = owner.Access[groupsInside]

// queueInside has the operations of a queue that only simulators call.
type queueInside struct{ Of *Queue }

type queueAccess = owner.Access[queueInside]

// TryReceive is Queue.Receive for simulators. It returns nil instead of waiting for a record.
func (in queueInside) TryReceive(ctx context.Context) (*Delivery, error) {
	return in.Of.tryReceive(ctx)
}

// nodeStores has the stores of one cluster node. The first one follows, and Promote puts a
// second one on the same catalog.
type nodeStores struct {
	first    *Store
	leader   atomic.Pointer[Store]
	defaults string // the property that first is configured with
}

// ErrOwned means that a node of a cluster owns the store, and must be asked instead.
var ErrOwned = log.ErrOwned

// OpenNode opens the directory of a cluster node. It needs no open store.
func (storeInside) OpenNode(dir string, o Options, n catalog.Node) (*nodeStores, error) {
	s, err := open(dir, o, n)
	if err != nil {
		return nil, err
	}
	return &nodeStores{first: s, defaults: s.catalog.StoredProperty(topicconfig.DefaultsProperty)}, nil
}

// Catalog returns the catalog of the stores.
func (h *nodeStores) Catalog() *catalog.Catalog { return h.first.catalog }

// First returns the store that OpenNode has opened.
func (h *nodeStores) First() *Store { return h.first }

// Promote returns the store of a leader, which starts as a store does after a crash: it completes
// decided transactions, and configures the topics.
func (h *nodeStores) Promote(ctx context.Context, term int32, q quorum.Quorum) (*Store, error) {
	f := h.first
	m := f.catalog.Member()
	if err := m.Promote(ctx, term, q); err != nil {
		return nil, err
	}
	s := &Store{options: f.options, catalog: f.catalog, files: f.files, now: f.now, clock: f.clock, tier: f.tier, producers: &openProducers{}}
	s.newestGroups = f.newestGroups
	if err := s.start(ctx); err != nil {
		m.Depose(err)
		return nil, err
	}
	if f.groups.offsets.KeepsSent() { // The program may commit before its broker has the new store.
		s.groups.offsets.KeepSent()
	}
	h.leader.Store(s)
	m.Serve()
	return s, nil
}

// Refresh makes the store of a follower use the defaults of topics that it has applied. One goroutine
// at a time may call it.
func (h *nodeStores) Refresh(ctx context.Context) error {
	s := h.first
	now := s.catalog.StoredProperty(topicconfig.DefaultsProperty)
	if now == h.defaults || s.options.Kafka == nil {
		return nil
	}
	h.defaults = now
	return s.configure(context.WithoutCancel(ctx), *s.options.Kafka)
}

// Work is Store.Work for the present role.
func (h *nodeStores) Work(ctx context.Context) {
	if s := h.leader.Load(); s != nil {
		s.Work(ctx)
	} else {
		h.first.Work(ctx)
	}
}

// Resigning is called before a leader hands its lead over, while it can still append. The records that its queues
// hold then cost no delivery, and those that its producers hold are appended.
func (h *nodeStores) Resigning(ctx context.Context) {
	if s := h.leader.Load(); s != nil {
		if err := s.stopProducers(ctx); err != nil && s.options.Logger != nil {
			s.options.Logger.Warn("append the last records before the node hands its lead over", "error", err)
		}
		s.shares.Stop(ctx, ErrNotLeader, false)
	}
}

// LastPoint returns the function that tries a last restore point after a term, or nil if the store has
// written none in the background.
func (h *nodeStores) LastPoint() func(context.Context) {
	if s := h.leader.Load(); s != nil && s.writesLastPoint() {
		return s.writeLastPoint
	}
	return nil
}

// Close closes the stores.
func (h *nodeStores) Close(ctx context.Context) error {
	s := cmp.Or(h.leader.Load(), h.first)
	s.isServed.Store(true)
	s.finishWork(ctx)
	if s != h.first {
		h.first.stopWork(ctx)
	}
	return s.close(ctx)
}
