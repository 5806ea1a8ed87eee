package broker

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/membership"
)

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
