package broker

import (
	"cmp"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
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
