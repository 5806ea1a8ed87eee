package broker

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// groupAnswer is the answer of a group to a request. It may come much later, and must not leave
// before what the group had published by then is durable.
type groupAnswer struct {
	ready   chan struct{} // closed when the other fields are set
	body    membership.Body
	at      oncelog.Position
	machine *membership.Group // that gave the answer
}

// deliver passes answers on. With an error the requests failed.
func (g *liveGroup) deliver(answers []membership.Answer, err error) {
	for _, a := range answers {
		w := a.To.(*groupAnswer)
		if w.body, w.at, w.machine = a.Body, g.at, g.machine; err != nil {
			w.body = a.Body.Failed(memberCode(err))
		}
		close(w.ready)
	}
}

// isDurable reports whether an answer is there and can leave at once.
func (w *groupAnswer) isDurable(store *oncelog.Store) bool {
	select {
	case <-w.ready:
	default:
		return false
	}
	if w.at.End == 0 {
		return true
	}
	return visible(store, w.at)
}

// await waits until an answer can leave. If a flush fails, it is not known what is in the log, so
// the group is loaded again.
func (c *coordinator) await(ctx context.Context, w *groupAnswer) error {
	errs := c.store.Await(ctx, []oncelog.Position{w.at}, oncelog.DurabilityDefault)
	if errs == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	g := c.enter(w.machine.Name)
	defer c.unlock(g)
	if g.machine == w.machine {
		c.drop(g, errs[0])
	}
	return errs[0]
}

// logRefusal logs why the coordinator could not do what a client asked, unless that is nil. Most
// responses have room for a code only.
func (c *call) logRefusal(group string, reason error) {
	if reason != nil {
		c.groups.refusals.Warn(c.conn.net.RemoteAddr(), reason, "group", group)
	}
}
