package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// GroupOptions configures the coordinator of consumer groups. The zero value has Kafka's
// defaults, but for InitialDelay.
type GroupOptions struct {
	// InitialDelay is how long the first members of an empty group wait for others to join.
	// It saves rebalances when many consumers start; Kafka's default is 3 s.
	InitialDelay time.Duration
	MembersMax   int // of one group; 0: no limit

	// SessionMin and SessionMax bound the session timeouts that members of the classic
	// protocol ask for; 0: 6 s and 30 min.
	SessionMin, SessionMax time.Duration
	// Session is the session timeout of members of the protocol "consumer" (KIP-848), and
	// Heartbeat their interval of heartbeats; 0: 45 s and 5 s.
	Session, Heartbeat time.Duration
	// These bound what clients configure for one group in place of Session and Heartbeat. 0: 45 s to
	// 60 s, and 5 s to 15 s, or as much wider as Session and Heartbeat need.
	OwnSessionMin, OwnSessionMax     time.Duration
	OwnHeartbeatMin, OwnHeartbeatMax time.Duration
}

func (o GroupOptions) ownBounds() (session, heartbeat Bounded[time.Duration]) {
	type times = Bounded[time.Duration]
	c := o.config()
	return times{c.ConsumerSession, o.OwnSessionMin, o.OwnSessionMax}.or(times{Min: 45 * time.Second, Max: time.Minute}),
		times{c.ConsumerHeartbeat, o.OwnHeartbeatMin, o.OwnHeartbeatMax}.or(times{Min: 5 * time.Second, Max: 15 * time.Second})
}

func (o GroupOptions) config() membership.Config {
	c := membership.DefaultConfig()
	c.InitialDelay, c.MembersMax = o.InitialDelay, o.MembersMax
	c.SessionMin, c.SessionMax = cmp.Or(o.SessionMin, c.SessionMin), cmp.Or(o.SessionMax, c.SessionMax)
	c.ConsumerSession, c.ConsumerHeartbeat = cmp.Or(o.Session, c.ConsumerSession), cmp.Or(o.Heartbeat, c.ConsumerHeartbeat)
	return c
}

func (o GroupOptions) validate() error {
	c := o.config()
	session, heartbeat := o.ownBounds()
	switch {
	case o.InitialDelay < 0 || o.MembersMax < 0 || c.SessionMin < 0 || c.ConsumerHeartbeat < 0 || session.Min < 0 || heartbeat.Min < 0:
		return fmt.Errorf("%w: Groups has a negative limit or time, want 0 or more", oncelog.ErrInvalidOptions)
	case c.SessionMax < c.SessionMin:
		return fmt.Errorf("%w: Groups.SessionMax is %v, want at least SessionMin, %v", oncelog.ErrInvalidOptions, c.SessionMax, c.SessionMin)
	case session.Max < session.Min || heartbeat.Max < heartbeat.Min:
		return fmt.Errorf("%w: a maximum for the configurations of groups is below its minimum", oncelog.ErrInvalidOptions)
	case c.ConsumerSession <= c.ConsumerHeartbeat:
		return fmt.Errorf("%w: Groups.Session is %v, want more than Heartbeat, %v", oncelog.ErrInvalidOptions, c.ConsumerSession, c.ConsumerHeartbeat)
	}
	return nil
}

// GroupStatus describes a consumer group or a share group that has members. The store has its offsets.
type GroupStatus struct {
	Name     string
	State    string // by Kafka's names, such as "Stable"
	Consumer bool   // it uses the protocol of KIP-848, not the classic one
	Members  int
	Share    bool // it is a share group (KIP-932)
}

// Groups returns the groups that have members, by name. In a cluster only the leader has any.
// The slice belongs to the caller.
func (b *Broker) Groups() (all []GroupStatus) {
	for _, g := range b.role().groups.Active() {
		all = append(all, GroupStatus(g))
	}
	return all
}

// Assigned returns the partitions that the members of a group have. In a cluster only the
// leader knows any. The slice belongs to the caller.
func (b *Broker) Assigned(group string) (all []oncelog.TopicPartition) {
	return b.role().groups.Assigned(group)
}

// GroupMember describes a member of a consumer group.
type GroupMember struct {
	ID, InstanceID string // InstanceID is "" unless the member is static (KIP-345)
	ClientID, Host string
	Assigned       []oncelog.TopicPartition
	// AssignedKnown is false while a classic group waits for a new assignment, and if its members are no
	// consumers, as in Kafka Connect.
	AssignedKnown bool
}

// Members returns the members of a group, by id. In a cluster only the leader knows any. The
// slices belong to the caller.
func (b *Broker) Members(group string) (all []GroupMember) {
	for _, m := range b.role().groups.Members(group) {
		all = append(all, GroupMember(m))
	}
	return all
}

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
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails
	return fmt.Sprintf("%s-%x-%x-%x-%x-%x", prefix, b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

func milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }
