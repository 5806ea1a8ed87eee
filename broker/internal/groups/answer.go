package groups

import (
	"context"
	"net"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// Answer is a group's answer to a request. It may come much later than the request, and must not be sent before
// the records that the group had written by then are durable.
type Answer struct {
	ready   chan struct{} // closed when the other fields are set
	body    membership.Body
	at      oncelog.Position
	machine *membership.Group // that gave the answer
}

// deliver passes answers to the requests that wait for them. If err is set, all of them fail.
func (g *liveGroup) deliver(answers []membership.Answer, err error) {
	for _, a := range answers {
		w := a.To.(*Answer)
		if w.body, w.at, w.machine = a.Body, g.at, g.machine; err != nil {
			w.body = membership.Failure(a.Body, MemberCode(err), err.Error())
		}
		close(w.ready)
	}
}

// Ask applies a client's request to a group. event returns the request as an event, with the given address for
// its answer.
func (c *Coordinator) Ask(ctx context.Context, name string, client net.Addr,
	event func(to any) membership.Event) (*Answer, error) {
	g, err := c.lock(ctx, name)
	if err != nil {
		return nil, err
	}
	w := &Answer{ready: make(chan struct{})}
	e := event(w)
	if err := c.checkPipeline(name, e); err != nil {
		c.unlock(g)
		c.logRefusal(client, name, err)
		return nil, err
	}
	switch e := e.(type) {
	case *membership.ShareHeartbeat:
		e.HasOffsets, err = c.hasOnlyOffsets(ctx, g)
	case *membership.Join:
		if e.MemberID != "" {
			e.HasOffsets, err = c.hasOnlyOffsets(ctx, g)
		}
	}
	if err != nil {
		c.unlock(g)
		return nil, err
	}
	refused := c.run(g, e)
	c.unlock(g)
	c.logRefusal(client, name, refused)
	return w, nil
}

// Poll returns the body of an answer if it can be sent at once, and otherwise nil.
func (c *Coordinator) Poll(w *Answer) membership.Body {
	select {
	case <-w.ready:
	default:
		return nil
	}
	if w.at.End == 0 {
		return w.body
	}
	p, err := c.store.Find(w.at.TopicPartition)
	if err != nil {
		return nil
	}
	if offsets, err := p.Offsets(); err != nil || offsets.HighWatermark < w.at.End {
		return nil
	}
	return w.body
}

// Await returns the body of an answer when it can be sent. The wait for the other members of the group also ends
// when stop is closed.
func (c *Coordinator) Await(ctx context.Context, stop <-chan struct{}, w *Answer) (membership.Body, error) {
	select {
	case <-w.ready:
		return w.body, c.awaitDurable(ctx, w)
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-stop:
		return nil, errStopped
	}
}

// awaitDurable waits for the records of an answer. If a flush fails, it is not known what is in the log, so
// the group is loaded again.
func (c *Coordinator) awaitDurable(ctx context.Context, w *Answer) error {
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
func (c *Coordinator) logRefusal(client net.Addr, group string, reason error) {
	if reason != nil {
		c.counts.Add(reason)
		c.refusals.Warn(client, reason, "group", group)
	}
}
