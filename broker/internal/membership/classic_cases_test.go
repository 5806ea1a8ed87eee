package membership

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// subscribe returns the metadata of a classic consumer, version 0.
func subscribe(topics ...string) []byte {
	b := binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(len(topics)))
	for _, t := range topics {
		b = grouprecord.AppendString(b, t)
	}
	return append(b, 0xff, 0xff, 0xff, 0xff)
}

// assigned returns the assignment of a classic consumer to partitions of topic t.
func assigned(of ...int32) []byte {
	b := append([]byte{0, 0, 0, 0, 0, 1, 0, 1, 't'}, binary.BigEndian.AppendUint32(nil, uint32(len(of)))...)
	for _, p := range of {
		b = binary.BigEndian.AppendUint32(b, uint32(p))
	}
	return append(b, 0xff, 0xff, 0xff, 0xff)
}

// joining is the JoinGroup of a classic consumer that has its id, version 3 by default.
func joining(member string) *Join {
	return &Join{
		MemberID: member, NewID: "new-" + member, Session: 10 * time.Second, Rebalance: 60 * time.Second,
		ProtocolType: "consumer", Protocols: []Protocol{{"range", subscribe("t")}},
	}
}

// join sends a JoinGroup and returns its number.
func (b *bed) join(e *Join) int {
	to := b.to()
	e.To = to
	b.step(e)
	return to
}

// enter has a new member join that names itself.
func (b *bed) enter(member string, change func(*Join)) int {
	e := joining("")
	if e.NewID = member; change != nil {
		change(e)
	}
	return b.join(e)
}

func (b *bed) sync(member string, generation int32, assignments map[string][]byte) int {
	to := b.to()
	b.step(&Sync{To: to, MemberID: member, Generation: generation, Assignments: assignments})
	return to
}

func (b *bed) pulse(member string, generation int32, want string) {
	b.t.Helper()
	to := b.to()
	b.step(&Heartbeat{To: to, MemberID: member, Generation: generation})
	b.want(fmt.Sprintf("heartbeat of %s in generation %d", member, generation), b.say(to), want)
}

// stable makes a classic group of members in a generation, by its record. The first one leads.
func (b *bed) stable(generation int32, protocolType string, members ...string) {
	v := &ClassicGroup{ProtocolType: protocolType, Protocol: "range", Generation: generation, Leader: members[0], Changed: b.env.Now}
	for i, id := range members {
		m := ClassicMember{ID: id, Rebalance: 60 * time.Second, Session: 10 * time.Second, Subscription: subscribe("t"), Assignment: assigned()}
		if i == 0 {
			m.Assignment = assigned(0, 1, 2, 3)
		}
		v.Members = append(v.Members, m)
	}
	r := Record{Key{Type: TypeClassic}, v}
	b.log = append(b.log, [2][]byte{r.AppendKey(nil, "g"), r.Encode()})
	b.crash()
}

func classicCases() []testCase { return append(mixedCases(), append(phaseCases(), syncCases()...)...) }

func mixedCases() []testCase {
	return []testCase{
		{45, "upgrade", func(b *bed) {
			b.stable(5, "consumer", "m")
			b.hear(join("b"), "6 []")
			b.state("Reconciling 6")
			b.pulse("m", 5, "27")
		}},
		{46, "classic member of a consumer group", func(b *bed) {
			b.after(45)
			b.want("join", b.say(b.join(joining("m"))), "6 range leader= members=0")
			b.want("sync", b.say(b.sync("m", 6, nil)), string(assigned(0, 1)))
			b.pulse("m", 6, "0")
		}},
		{47, "downgrade", func(b *bed) {
			b.after(46)
			b.hear(beat("b", -1), "-1 null")
			b.state("PreparingRebalance 6")
			b.pulse("m", 6, "27")
			b.want("join", b.say(b.join(joining("m"))), "7 range leader=m members=1")
		}},
		{48, "group of another protocol type", func(b *bed) {
			b.stable(5, "connect", "m")
			b.hear(join("b"), "69")
			b.state("Stable 5")
		}},
		{49, "empty classic group", func(b *bed) {
			b.stable(5, "consumer", "m")
			b.pass(10 * time.Second)
			b.state("Empty 6")
			b.hear(join("b"), "7 [0 1 2 3]")
			for _, r := range b.log {
				if r[0][1] < 2 {
					b.t.Error("the record of an offset was written")
				}
			}
		}},
		{50, "upgrade is switched off", func(b *bed) {
			b.config.NoUpgrade, b.config.NoDowngrade = true, true
			b.stable(5, "consumer", "m")
			b.hear(join("b"), "69")
		}},
	}
}

func phaseCases() []testCase {
	needsID := func(e *Join) { e.NeedsID = true }
	return []testCase{
		{51, "initial delay", func(b *bed) {
			first := b.enter("a", nil)
			b.pass(2 * time.Second)
			second := b.enter("b", nil)
			b.pass(3999 * time.Millisecond)
			b.want("before 6 s", b.say(first)+" "+b.say(second), "parked parked")
			b.pass(time.Millisecond)
			b.want("first", b.say(first), "1 range leader=a members=2")
			b.want("second", b.say(second), "1 range leader=a members=0")
		}},
		{52, "initial delay is limited", func(b *bed) {
			short := func(e *Join) { e.Rebalance = 4 * time.Second }
			first := b.enter("a", short)
			for _, id := range []string{"b", "c", "d"} {
				b.pass(time.Second)
				b.enter(id, short)
			}
			b.pass(999 * time.Millisecond)
			b.want("before 4 s", b.say(first), "parked")
			b.pass(time.Millisecond)
			b.want("at 4 s", b.say(first), "1 range leader=a members=4")
		}},
		{53, "id that is not used, in Stable", func(b *bed) {
			b.stable(5, "consumer", "m")
			b.want("join", b.say(b.enter("x", needsID)), "79")
			b.pulse("m", 5, "0")
			b.pass(9 * time.Second)
			b.pulse("m", 5, "0")
			b.pass(9 * time.Second)
			b.pulse("m", 5, "0")
			b.state("Stable 5")
		}},
		{54, "id that is not used, in the join phase", func(b *bed) {
			b.stable(5, "consumer", "m", "n")
			first := b.join(joining("m")) // the leader joins again
			b.enter("x", needsID)
			second := b.join(joining("n"))
			b.pass(9999 * time.Millisecond)
			b.want("before the id expires", b.say(first)+" "+b.say(second), "parked parked")
			b.pass(time.Millisecond)
			b.want("after", b.say(first), "6 range leader=m members=2")
		}},
		{55, "votes for a protocol", func(b *bed) {
			b.config.InitialDelay = time.Second
			first := 0
			for id, names := range map[string]string{"a": "XY", "b": "YX", "c": "YX"} {
				to := b.enter(id, func(e *Join) { e.Protocols = []Protocol{{names[:1], nil}, {names[1:], nil}} })
				first = max(first, to)
			}
			b.pass(2 * time.Second)
			b.want("protocol", strings.Fields(b.say(first))[1], "Y")
		}},
	}
}

// completing brings a group to the point where the JoinGroups of a leader m and a follower n
// were answered.
func (b *bed) completing(generation int32) {
	b.stable(generation-1, "consumer", "m", "n")
	b.join(joining("m"))
	b.join(joining("n"))
	b.state(fmt.Sprint("CompletingRebalance ", generation))
}

func syncCases() []testCase {
	return []testCase{
		{56, "follower without SyncGroup", func(b *bed) {
			b.completing(5)
			b.want("sync", b.say(b.sync("m", 5, map[string][]byte{"m": assigned(0)})), string(assigned(0)))
			for range 7 {
				b.pulse("n", 5, "0")
				b.pulse("m", 5, "0")
				b.pass(9 * time.Second)
			}
			b.pulse("n", 5, "25")
			b.pulse("m", 5, "27")
		}},
		{57, "crash before SyncGroup", func(b *bed) {
			b.completing(4)
			b.crash()
			b.state("Stable 3")
			b.want("sync", b.say(b.sync("m", 4, nil)), "27")                 // Kafka: 22
			b.want("sync of a new member", b.say(b.sync("x", 4, nil)), "27") // Kafka: 25
			b.want("sync of an old generation", b.say(b.sync("m", 2, nil)), "22")
		}},
		{58, "leader's assignment is not stored", func(b *bed) {
			b.completing(5)
			follower := b.sync("n", 5, nil)
			b.refuse = CoordinatorNotAvailable
			leader := b.sync("m", 5, map[string][]byte{"m": assigned(0), "n": assigned(1)})
			b.want("syncs", b.say(follower)+" "+b.say(leader), "15 15")
			b.state("PreparingRebalance 5")
		}},
		{59, "static leader is back", func(b *bed) {
			b.config.InitialDelay = 0
			static := func(id string, skips bool) func(*Join) {
				return func(e *Join) { e.InstanceID, e.NewID, e.SkipsAssignment = "i", id, skips }
			}
			b.enter("m", static("m", false))
			b.sync("m", 1, map[string][]byte{"m": assigned(0)})
			to := b.enter("", static("m2", true))
			b.want("version 9", b.say(to), "1 range leader=m2 members=1")
			b.want("skips the assignment", fmt.Sprint(b.answers[to].(Joined).SkipAssignment), "true")
			b.want("version 5", b.say(b.enter("", static("m3", false))), "1 range leader=m2 members=0")
			b.state("Stable 1")
		}},
		{60, "deletion", func(b *bed) {
			b.stable(5, "consumer", "m")
			b.want("with members", fmt.Sprint(b.g.CheckDelete()), "68")
			b.pass(10 * time.Second)
			b.want("empty", fmt.Sprint(b.g.CheckDelete()), "0")
		}},
	}
}

func TestLeave_LastClassicMember(t *testing.T) {
	b := newBed(t)
	b.stable(5, "consumer", "m", "n")
	to := b.to()
	b.step(&Leave{To: to, Members: []Leaving{{MemberID: "m"}, {MemberID: "x"}, {MemberID: "n"}}})
	b.want("codes", b.say(to), "0 25 0")
	b.state("Empty 6")
	b.crash()
	b.state("Empty 6")
}

// TestDescribe_Rebalance: as in Kafka, the old assignment is shown during a rebalance, until that is
// itself interrupted.
func TestDescribe_Rebalance(t *testing.T) {
	b := newBed(t)
	shown := func() string { return string(b.g.Describe(&b.config).Members[0].Assignment) }
	b.completing(5)
	b.want("in a rebalance", shown(), string(assigned(0, 1, 2, 3)))
	b.enter("x", nil)
	b.want("in the next one", shown(), "")
}
