package membership

import (
	"fmt"
	"testing"
	"time"
)

func (b *bed) leave(members ...Leaving) string {
	to := b.to()
	b.step(&Leave{To: to, Members: members})
	return b.say(to)
}

// TestSession_ParkedSync: the session of a static member ends while its SyncGroup is parked, and a
// rebalance then answers that. The member leaves all the same.
func TestSession_ParkedSync(t *testing.T) {
	b := newBed(t)
	for i, id := range []string{"m", "n"} { // the leader has 9 s, the other 6 s
		b.enter(id, func(e *Join) { e.InstanceID, e.Session = id, time.Duration(9-3*i)*time.Second })
	}
	b.pass(6 * time.Second)
	b.sync("n", 1, nil)
	b.pass(2 * time.Minute)
	b.state("Empty 2")
}

// TestSession_LastRecordRefused: the log learns that the last member is gone once it takes records
// again.
func TestSession_LastRecordRefused(t *testing.T) {
	b := newBed(t)
	b.stable(5, "consumer", "m")
	b.refuse = CoordinatorNotAvailable
	b.pass(time.Minute)
	b.refuse = OK
	b.pass(retryInterval)
	b.crash()
	b.state("Empty 6")
}

// TestLeave_ConsumerMembers: an administrator removes KIP-848 members, and may name one twice.
func TestLeave_ConsumerMembers(t *testing.T) {
	b := newBed(t)
	b.hear(join("a").as("i"), "1 [0 1 2 3]")
	b.hear(join("b"), "2 []")
	b.want("refused", b.leave(Leaving{"b", "i"}, Leaving{"x", ""}, Leaving{"", "j"}, Leaving{}), "82 25 25 25")
	b.want("removed", b.leave(Leaving{"", "i"}, Leaving{"b", ""}, Leaving{"a", ""}), "0 0 0")
	b.state("Empty 3")
}

// TestDowngrade_StaticMember: the last KIP-848 member comes back with the classic protocol. There is
// a rebalance only if it reads other topics.
func TestDowngrade_StaticMember(t *testing.T) {
	for _, topic := range []string{"t", "u"} {
		b := newBed(t)
		b.hear(join("a").as("i"), "1 [0 1 2 3]")
		b.enter("m", nil)
		b.hear(beat("a", 1).as("i").owns(0, 1), "2 [0 1]")
		b.join(joining("m"))
		b.sync("m", 2, nil)
		b.hear(beat("a", EpochAway).as("i"), "-2 null")
		to := b.enter("a2", func(e *Join) { e.InstanceID, e.Protocols[0].Metadata = "i", subscribe(topic) })
		b.want("type", fmt.Sprint(b.g.Describe(&b.config).Consumer), "false")
		if topic != "t" {
			b.want("join", b.say(to), "parked")
			b.state("PreparingRebalance 3")
			continue
		}
		b.want("join", b.say(to), "2 range leader= members=0")
		b.crash()
		b.pulse("m", 2, "0")
		b.want("sync", b.say(b.sync("a2", 2, nil)), string(assigned(0, 1)))
	}
}
