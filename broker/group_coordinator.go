package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// coordinator runs the state machines of all groups: it passes them requests and timers, stores
// their records, and holds their answers back until what they rest on is durable.
type coordinator struct {
	store  *oncelog.Store
	config membership.Config
	ctx    context.Context // ends with the broker

	mu     sync.Mutex // leaf
	groups map[string]*liveGroup
	sweep  int // number of groups at which those without a state are forgotten
	closed bool

	topics topicsCache
}

// sweepMin is the smallest number of groups in memory at which some are forgotten.
const sweepMin = 1 << 12

func newCoordinator(ctx context.Context, store *oncelog.Store, o GroupOptions) *coordinator {
	return &coordinator{ctx: ctx, store: store, config: o.config(), groups: map[string]*liveGroup{}, sweep: sweepMin, topics: topicsCache{store: store}}
}

// liveGroup is a group in memory.
type liveGroup struct {
	name string

	mu      sync.Mutex        // held while a step runs and its records are appended, not over their flush
	machine *membership.Group // nil: not loaded
	at      oncelog.Position
	timers  map[timerName]*time.Timer
	gone    bool // from the map of the coordinator
}

type timerName struct {
	kind   membership.TimerKind
	member string
}

// errStopped is returned when the broker stops.
var errStopped = &refusal{errorcode.CoordinatorNotAvailable, "the broker stops"}

// lock returns a group with its mu held, loaded.
func (c *coordinator) lock(ctx context.Context, name string) (*liveGroup, error) {
	for {
		c.mu.Lock()
		if c.closed {
			c.mu.Unlock()
			return nil, errStopped
		}
		g := c.groups[name]
		if g == nil {
			c.forgetSomeLocked()
			g = &liveGroup{name: name}
			c.groups[name] = g
		}
		c.mu.Unlock()
		if g.mu.Lock(); g.gone {
			g.mu.Unlock()
			continue
		}
		if err := c.load(ctx, g); err != nil {
			g.mu.Unlock()
			return nil, err
		}
		return g, nil
	}
}

// forgetSomeLocked forgets groups that have offsets at most, if there are many.
func (c *coordinator) forgetSomeLocked() {
	if len(c.groups) < c.sweep {
		return
	}
	for name, g := range c.groups {
		if !g.mu.TryLock() {
			continue
		}
		if g.machine == nil || !g.machine.Known() {
			g.gone = true
			delete(c.groups, name)
		}
		g.mu.Unlock()
	}
	c.sweep = max(sweepMin, 2*len(c.groups))
}

// load reads the records of a group if that is not done.
func (c *coordinator) load(ctx context.Context, g *liveGroup) error {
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
	c.run(g, membership.Loaded{})
	return nil
}

// loadAll loads all groups with members, whose timers run from then on.
func (c *coordinator) loadAll() {
	groups, _ := c.store.Groups().List(c.ctx) // a group that cannot be read fails when it is used
	for _, info := range groups {
		if info.Members == 0 {
			continue
		}
		if g, err := c.lock(c.ctx, info.Name); err == nil {
			g.mu.Unlock()
		}
	}
}

// run lets an event happen. Called with the mu of the group held.
func (c *coordinator) run(g *liveGroup, e membership.Event) {
	env := membership.Env{Now: time.Now(), Topics: c.topics.now(), Config: &c.config}
	out := g.machine.Step(env, e)
	if len(out.Records) > 0 {
		at, err := c.publish(g.name, out.Records)
		if errors.Is(err, oncelog.ErrOutcomeUnknown) {
			g.deliver(out.Answers, err)
			c.drop(g, err)
			return
		}
		if err != nil {
			c.arm(g, out.Timers)
			out = g.machine.Step(env, membership.Refused{Code: groupCode(err)})
		} else {
			g.at = at
		}
	}
	c.arm(g, out.Timers)
	g.deliver(out.Answers, nil)
}

// publish appends records as one batch.
func (c *coordinator) publish(name string, records []membership.Record) (oncelog.Position, error) {
	list := make([]oncelog.GroupRecord, len(records))
	for i, r := range records {
		list[i] = oncelog.GroupRecord{Key: r.AppendKey(nil, name), Value: r.Encode()}
	}
	return c.store.Groups().PublishRecords(c.ctx, name, list)
}

// groupCode returns the code for a group whose records cannot be read or written. Clients try
// again with most of them.
func groupCode(err error) membership.Code {
	switch codeOf(err) {
	case errorcode.InvalidGroupID:
		return membership.InvalidGroupID
	case errorcode.MessageTooLarge, errorcode.RecordListTooLarge:
		return membership.Unknown
	}
	return membership.CoordinatorNotAvailable
}

// drop forgets the state of a group after an error: what is in the log decides, and it is loaded
// again when it is needed. Called with the mu of the group held.
func (c *coordinator) drop(g *liveGroup, err error) {
	if g.machine == nil {
		return
	}
	out := g.machine.Step(membership.Env{Now: time.Now(), Config: &c.config}, membership.Dropped{Code: groupCode(err)})
	g.deliver(out.Answers, nil)
	for _, t := range g.timers {
		t.Stop()
	}
	g.machine, g.timers, g.at = nil, nil, oncelog.Position{}
}

// arm sets and cancels timers.
func (c *coordinator) arm(g *liveGroup, timers []membership.Timer) {
	for _, t := range timers {
		name := timerName{t.Kind, t.Member}
		if before := g.timers[name]; before != nil {
			before.Stop() // one that has fired is recognised by its token
			delete(g.timers, name)
		}
		if t.After < 0 {
			continue
		}
		if g.timers == nil {
			g.timers = map[timerName]*time.Timer{}
		}
		machine, fired := g.machine, membership.Fired{Kind: t.Kind, Member: t.Member, Token: t.Token}
		g.timers[name] = time.AfterFunc(t.After, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.machine == machine && !c.isClosed() {
				c.run(g, fired)
			}
		})
	}
}

func (c *coordinator) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// close stops all timers. When it returns, the coordinator does not use the store any more.
func (c *coordinator) close() {
	c.mu.Lock()
	c.closed = true
	groups := slices.Collect(maps.Values(c.groups))
	c.mu.Unlock()
	for _, g := range groups {
		g.mu.Lock()
		c.drop(g, errStopped)
		g.mu.Unlock()
	}
}
