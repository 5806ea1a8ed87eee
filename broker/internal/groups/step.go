package groups

import (
	"errors"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
)

// All methods in this file are called with the mu of the group held.

// run applies an event to a group, and delivers the answers. If the step was refused for a reason that is
// not in the request, it returns the reason, for the log.
func (c *Coordinator) run(g *liveGroup, e membership.Event) error {
	view := c.topics.now()
	env := membership.Env{Now: time.Now(), Topics: view.topics, Config: c.configOf(g.name),
		Limits: c.limits(g, view.batchBytes)}
	full := c.checkNew(g)
	if full != nil {
		env.Limits.Room = 0
	}
	before := g.machine.Summary()
	out := g.machine.Step(env, e)
	some, err := c.publish(g, out.Queues)
	if beat, ok := e.(*membership.ShareHeartbeat); ok && beat.Epoch != 0 && err == errSharesStored {
		err = errSharesRetry
	}
	switch {
	case err != nil && (some || errors.Is(err, oncelog.ErrOutcomeUnknown)):
		g.deliver(out.Answers, err)
		c.drop(g, err)
		return err
	case err != nil:
		c.arm(g, out.Timers)
		out = g.machine.Step(env, membership.Refused{Code: MemberCode(err), Cause: err.Error()})
	case out.Short && full != nil:
		c.arm(g, out.Timers)
		g.deliver(out.Answers, full)
		return full
	case out.Short:
		err = errGroupMemory
	}
	c.arm(g, out.Timers)
	g.deliver(out.Answers, nil)
	c.logRebalance(g, before, e)
	return err
}

// limits returns what a group may take. No group gets more than half of the memory of all. The last
// eighth is for groups that have members, so that they can rebalance however many others begin.
func (c *Coordinator) limits(g *liveGroup, batchBytes int) membership.Limits {
	l := membership.Limits{Room: c.memory.Max() - c.memory.Used(), GroupBytes: c.memory.Max() / 2,
		BatchBytes: batchBytes}
	if g.machine.Idle() {
		l.Room -= c.memory.Max() / 8
	}
	return l
}

// publish appends the records of the last step, after the store has taken its queues. It reports whether some
// records are appended.
func (c *Coordinator) publish(g *liveGroup, queues []membership.TopicID) (some bool, err error) {
	if err := c.trackQueues(g, queues); err != nil {
		return false, err
	}
	for _, records := range g.machine.Batches() {
		list := make([]storage.GroupRecord, len(records))
		for i, r := range records {
			list[i] = storage.GroupRecord(r)
		}
		at, err := owner.Inside(c.store.Groups()).PublishRecords(c.ctx, g.name, list)
		if err != nil {
			return some, err
		}
		g.at, some = at, true
	}
	return some, nil
}

// drop forgets the state of a group after an error: the log is authoritative, so the group is
// loaded again.
func (c *Coordinator) drop(g *liveGroup, err error) {
	if g.machine == nil {
		return
	}
	out := g.machine.Step(membership.Env{Now: time.Now(), Config: &c.config}, membership.Dropped{Code: MemberCode(err)})
	g.deliver(out.Answers, nil)
	for _, t := range g.timers {
		t.Stop()
	}
	g.machine, g.timers, g.at = nil, nil, oncelog.Position{}
}

type timerName struct {
	kind   membership.TimerKind
	member string
}

// arm sets and cancels timers.
func (c *Coordinator) arm(g *liveGroup, timers []membership.Timer) {
	for _, t := range timers {
		name := timerName{t.Kind, t.Member}
		if before := g.timers[name]; before != nil {
			before.Stop()
			delete(g.timers, name)
		}
		if t.After < 0 {
			continue
		}
		if g.timers == nil {
			g.timers = map[timerName]*time.Timer{}
		}
		var timer *time.Timer // guarded by the mu of the group
		timer = time.AfterFunc(t.After, func() {
			now := c.enter(g.name)
			defer c.unlock(now)
			if now == g && g.timers[name] == timer && !c.closed.Load() { // else it was stopped too late
				delete(g.timers, name)
				_ = c.run(g, membership.Fired{Kind: t.Kind, Member: t.Member, Token: t.Token}) // the group tries again
			}
		})
		g.timers[name] = timer
	}
}
