package membership

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// crowd is a group of many members. Unlike a bed it takes constant time for a step.
type crowd struct {
	testing.TB
	g        Group
	env      Env
	ids      []string
	sessions map[string]uint64 // tokens
}

func newCrowd(t testing.TB, members int) *crowd {
	config := DefaultConfig()
	config.AssignAtOnceMax = 5
	topics := NewTopics([]Topic{{"t", topicID("t"), int32(2 * members)}, {"u", topicID("u"), int32(members)}})
	c := &crowd{TB: t, g: Group{Name: "g"}, env: Env{Now: time.Now(), Topics: topics, Config: &config, Limits: ample}, sessions: map[string]uint64{}}
	for i := range members {
		c.ids = append(c.ids, fmt.Sprint("m", i))
	}
	return c
}

func (c *crowd) step(e Event) {
	for _, t := range c.g.Step(c.env, e).Timers {
		if t.Kind == TimerSession {
			c.sessions[t.Member] = t.Token
		}
	}
	c.g.Batches()
}

func (c *crowd) fire(kind TimerKind) { c.step(Fired{kind, "", c.g.timers[timerID{kind, ""}]}) }

// each has every member send a request, or its session end.
func (c *crowd) each(event func(i int, id string) Event) {
	for i, id := range c.ids {
		c.step(event(i, id))
	}
}

func (c *crowd) want(state State, members int) {
	c.Helper()
	if d := c.g.Describe(c.env.Config); d.State != state || len(d.Members) != members {
		c.Fatalf("the group is %s with %d members, want %s with %d", d.State, len(d.Members), state, members)
	}
}

func (c *crowd) expire() {
	c.each(func(_ int, id string) Event { return Fired{TimerSession, id, c.sessions[id]} })
	c.want(Empty, 0)
}

// classic has static members join, sync and send a heartbeat.
func (c *crowd) classic() {
	c.each(func(_ int, id string) Event {
		e := joining("")
		e.NewID, e.InstanceID = id, id
		return e
	})
	for c.g.classic.state == Preparing {
		c.fire(TimerJoin)
	}
	c.each(func(_ int, id string) Event { return &Sync{MemberID: id, InstanceID: id, Generation: 1} })
	c.each(func(_ int, id string) Event { return &Heartbeat{MemberID: id, InstanceID: id, Generation: 1} })
	c.want(Stable, len(c.ids))
}

// consumers has members join, and send heartbeats until each has its partitions.
func (c *crowd) consumers(change func(i int, e *ConsumerHeartbeat)) {
	c.each(func(i int, id string) Event {
		e := join(id)
		change(i, e)
		return e
	})
	c.fire(TimerResolve)
	c.env.Now = c.env.Now.Add(assignInterval)
	for range 2 {
		c.each(func(_ int, id string) Event { return beat(id, c.g.consumer.at(id).Epoch).owns() })
	}
	c.want(Stable, len(c.ids))
}

// lives are the lives of a group from its first member to its last.
var lives = map[string]func(c *crowd){
	"classic members expire": func(c *crowd) { c.classic(); c.expire() },
	"classic members are removed at once": func(c *crowd) {
		c.classic()
		e := &Leave{}
		for _, id := range c.ids {
			e.Members = append(e.Members, Leaving{InstanceID: id})
		}
		c.step(e)
		c.want(Empty, 0)
	},
	"uniform": func(c *crowd) { c.consumers(func(int, *ConsumerHeartbeat) {}); c.expire() },
	"different topics": func(c *crowd) {
		c.consumers(func(i int, e *ConsumerHeartbeat) { e.Topics = []string{"t", "u"}[:1+i%2] })
		c.each(func(_ int, id string) Event { return beat(id, EpochLeave) })
		c.want(Empty, 0)
	},
	"range and a regular expression": func(c *crowd) {
		c.consumers(func(_ int, e *ConsumerHeartbeat) { e.Regex, e.Assignor = new("[tu]"), new(AssignorRange) })
		c.expire()
	},
}

// processorTime returns how long the thread of the goroutine ran for do.
func processorTime(t *testing.T, do func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	now := func() time.Duration {
		var at unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &at); err != nil {
			t.Fatal(err)
		}
		return time.Duration(at.Nano())
	}
	begin := now()
	do()
	return now() - begin
}

// TestGroup_LinearTime: twenty times the members take about twenty times the processor time, not
// four hundred times.
func TestGroup_LinearTime(t *testing.T) {
	sample.Slow(t)
	for name, life := range lives {
		small := processorTime(t, func() { life(newCrowd(t, 250)) })
		large := processorTime(t, func() { life(newCrowd(t, 5000)) })
		if t.Logf("%s: %v and %v", name, small, large); large > 100*small {
			t.Errorf("%s: 250 members take %v, and 5000 take %v", name, small, large)
		}
	}
}

func BenchmarkGroup(b *testing.B) {
	for name, life := range lives {
		for _, members := range []int{1000, 10_000} {
			b.Run(fmt.Sprintf("life=%s/members=%d", name, members), func(b *testing.B) {
				for b.Loop() {
					life(newCrowd(b, members))
				}
			})
		}
	}
}
