package broker

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/clientlog"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/stored"
)

// coordinator runs the state machines of all groups: it passes them requests and timers, stores
// their records, and holds their answers back until what they rest on is durable.
//
// It keeps a group only while that has timers, which means members. Any other group is what the
// store says, and is read from there for each request.
type coordinator struct {
	// Set by newCoordinator.
	store     *oncelog.Store
	logger    *slog.Logger
	config    membership.Config
	own       *stored.Configs // of single groups
	ctx       context.Context // ends with the broker
	started   time.Time
	memory    *memory.Share // for the groups in the map
	storedMax int64         // see Broker.storedMax

	closed   atomic.Bool
	fullAt   atomic.Int64 // memory of the store for groups and offsets, above which there are no new ones; 0: not known yet
	topics   topicsCache
	refusals *clientlog.Log

	mu     sync.Mutex // leaf
	groups map[string]*liveGroup
}

func newCoordinator(b *Broker, store *oncelog.Store, own *stored.Configs) *coordinator {
	return &coordinator{
		store: store, logger: b.logger, config: b.options.Groups.config(), own: own, ctx: b.running, started: time.Now(),
		memory: b.groupMemory, storedMax: b.storedMax(),
		topics: topicsCache{store: store}, refusals: clientlog.Warnings(b.logger, "refused a request of a group"),
		groups: map[string]*liveGroup{},
	}
}

// liveGroup is a group in memory.
type liveGroup struct {
	name  string
	users int // calls between lock and unlock; guarded by the mu of the coordinator

	mu sync.Mutex // held while a step runs and its records are appended, not over their flush
	// Guarded by mu.
	machine *membership.Group // nil: not loaded
	at      oncelog.Position
	timers  map[timerName]*time.Timer
	charged int // bytes
}

// lock returns a group, loaded, with its mu held. unlock must follow unless there is an error.
func (c *coordinator) lock(ctx context.Context, name string) (*liveGroup, error) {
	g := c.enter(name)
	if err := c.load(ctx, g); err != nil {
		c.unlock(g)
		return nil, err
	}
	return g, nil
}

// enter is lock without loading the group.
func (c *coordinator) enter(name string) *liveGroup {
	c.mu.Lock()
	g := c.groups[name]
	if g == nil {
		g = &liveGroup{name: name}
		c.groups[name] = g
	}
	g.users++
	c.mu.Unlock()
	g.mu.Lock()
	return g
}

// unlock charges the memory of a group, or forgets the group if it is idle, and releases its mu.
func (c *coordinator) unlock(g *liveGroup) {
	defer g.mu.Unlock()
	bytes := 0
	if g.machine != nil && !g.machine.Idle() {
		bytes = g.machine.Bytes()
	} else {
		g.machine, g.timers, g.at = nil, nil, oncelog.Position{}
	}
	if more := bytes - g.charged; more > 0 {
		c.memory.Force(more) // the step has kept to the room that limits gave it
	} else if more < 0 {
		c.memory.Release(-more)
	}
	g.charged = bytes
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.users--; g.users == 0 && g.machine == nil {
		delete(c.groups, g.name)
	}
}

// load reads the records of a group if that is not done.
func (c *coordinator) load(ctx context.Context, g *liveGroup) error {
	if c.closed.Load() {
		return errStopped
	}
	if g.machine != nil {
		return nil
	}
	records, err := c.store.Groups().Records(ctx, g.name)
	if err != nil {
		return err
	}
	m := &membership.Group{Name: g.name}
	for _, r := range records {
		_, record, err := membership.Decode(r.Key, r.Value)
		if err != nil {
			return err
		}
		m.Apply(record)
	}
	g.machine = m
	if m.Known() {
		_ = c.run(g, membership.Loaded{Started: c.started}) // it writes nothing
	}
	return nil
}

// loadInterval is how often keepLoaded looks for groups.
const loadInterval = 30 * time.Second

// keepLoaded loads the groups that have members in the store, so that their timers run: at the
// start, and then those that were dropped or could not be read. It returns when ctx ends.
func (c *coordinator) keepLoaded(ctx context.Context) {
	tick := time.NewTicker(loadInterval)
	defer tick.Stop()
	for {
		groups, _ := c.store.Groups().List(ctx) // what cannot be read is tried again, and fails when it is used
		c.fullAt.CompareAndSwap(0, c.store.Groups().MemoryBytes()+c.storedMax)
		for _, info := range groups {
			if info.Members == 0 || ctx.Err() != nil {
				continue
			}
			if g, err := c.lock(ctx, info.Name); err == nil {
				c.unlock(g)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// isFull reports whether the groups and offsets of the store take all the memory that they may.
func (c *coordinator) isFull() bool {
	fullAt := c.fullAt.Load()
	return fullAt > 0 && c.store.Groups().MemoryBytes() > fullAt
}

// names returns the names of the groups in memory.
func (c *coordinator) names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.groups))
}

// close stops all timers. When it returns, the coordinator does not use the store any more.
func (c *coordinator) close() {
	c.closed.Store(true)
	for _, name := range c.names() {
		g := c.enter(name)
		c.drop(g, errStopped)
		c.unlock(g)
	}
	c.refusals.Flush()
}

// delete deletes a group. Its lock is held until that is durable: a member that joins meanwhile
// would be deleted too.
func (c *coordinator) delete(ctx context.Context, name string) error {
	g, err := c.lock(ctx, name)
	if err != nil {
		return err
	}
	defer c.unlock(g)
	if code := g.machine.CheckDelete(); code != membership.OK {
		return refusal.New(int16(code), "the group has members, or is not a consumer group")
	}
	err = c.store.Groups().Delete(ctx, name)
	c.drop(g, errStopped) // what is stored decides, also after an error
	return err
}
