package broker

import (
	"context"
	"math"
	"strings"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// askGroup has a group handle a request. event returns the request with the address of its
// answer.
func askGroup[B membership.Body](c *call, name string, event func(to any) membership.Event, respond func(B) kmsg.Response) reply {
	var none B
	fail := func(err error) kmsg.Response {
		return respond(membership.Failure(none, groups.MemberCode(err), *message(err)).(B))
	}
	answer, err := c.groups.Ask(c.ctx, name, c.client.socket.RemoteAddr(), event)
	if err != nil {
		return ready(fail(err))
	}
	if body := c.groups.Poll(answer); body != nil {
		return ready(respond(body.(B)))
	}
	return later(func(ctx context.Context) kmsg.Response {
		body, err := c.groups.Await(ctx, c.ending.Done(), answer)
		if err != nil {
			return fail(err)
		}
		return respond(body.(B))
	})
}

// newMemberID returns an id for a member, which begins with what the client calls itself, as far
// as a string of the protocol has room for that.
func newMemberID(prefix string) string {
	const prefixMax = math.MaxInt16 - len("-00000000-0000-0000-0000-000000000000")
	if len(prefix) > prefixMax {
		prefix = strings.ToValidUTF8(prefix[:prefixMax], "")
	}
	return prefix + "-" + uuid.New().String()
}

func milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }
