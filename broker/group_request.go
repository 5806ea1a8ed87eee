package broker

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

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

// askGroup has a group handle a request. event returns the request with the address of its
// answer.
func askGroup[B membership.Body](c *call, name string, event func(to any) membership.Event, respond func(B) kmsg.Response) reply {
	var none B
	fail := func(err error) kmsg.Response { return respond(none.Failed(memberCode(err)).(B)) }
	g, err := c.groups.lock(c.ctx, name)
	if err != nil {
		return ready(fail(err))
	}
	w := &groupAnswer{ready: make(chan struct{})}
	refused := c.groups.run(g, event(w))
	c.groups.unlock(g)
	c.logRefusal(name, refused)
	if w.isDurable(c.store) {
		return ready(respond(w.body.(B)))
	}
	return later(func(ctx context.Context) kmsg.Response {
		select {
		case <-w.ready:
		case <-ctx.Done():
			return fail(ctx.Err())
		case <-c.ending.Done():
			return fail(errStopped)
		}
		if err := c.groups.await(ctx, w); err != nil {
			return fail(err)
		}
		return respond(w.body.(B))
	})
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

// newMemberID returns an id for a member, which begins with what the client calls itself, as far
// as a string of the protocol has room for that.
func newMemberID(prefix string) string {
	const prefixMax = math.MaxInt16 - len("-00000000-0000-0000-0000-000000000000")
	if len(prefix) > prefixMax {
		prefix = strings.ToValidUTF8(prefix[:prefixMax], "")
	}
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails
	return fmt.Sprintf("%s-%x-%x-%x-%x-%x", prefix, b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

func milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

// nullable returns nil for an empty string.
func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
