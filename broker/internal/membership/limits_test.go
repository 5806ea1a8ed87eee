package membership

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestJoin_TextsTooLong(t *testing.T) {
	long := strings.Repeat("x", 32768)
	for name, c := range map[string]struct {
		change func(*Join)
		want   string
	}{
		"member":        {func(e *Join) { e.NewID = long }, "42"},
		"instance":      {func(e *Join) { e.InstanceID = long }, "42"},
		"protocol type": {func(e *Join) { e.ProtocolType = long }, "23"},
		"protocol":      {func(e *Join) { e.Protocols[0].Name = long }, "23"},
	} {
		b := newBed(t)
		b.want(name, b.say(b.enter("a", c.change)), c.want)
		b.want(name+": records", fmt.Sprint(len(b.log)), "0")
	}
	b := newBed(t)
	b.hear(join(long), "42")
	b.hear(join("a").as(long), "42")
	b.hear(join(long[1:]), "1 [0 1 2 3]")
	b.crash()
	b.hear(beat(long[1:], 1), "1 null")
}

// TestLoad_LongMemberID: release 0.2.0 stored ids whose length does not fit its two bytes.
func TestLoad_LongMemberID(t *testing.T) {
	b := newBed(t)
	b.stable(5, "consumer", strings.Repeat("x", 32767+37))
	b.pass(10 * time.Second)
	b.state("Empty 6")
}

func TestJoin_ProtocolNamedTwice(t *testing.T) {
	b := newBed(t)
	b.config.InitialDelay = 0
	to := b.enter("a", func(e *Join) { e.Protocols = append(e.Protocols, e.Protocols[0]) })
	b.want("join", b.say(to), "1 range leader=a members=1")
}

// TestGroup_NoRoom: without memory there is no new member, id or assignment, and members go on.
func TestGroup_NoRoom(t *testing.T) {
	b := newBed(t)
	b.stable(5, "consumer", "m")
	b.env.Limits.Room = 0
	b.want("new member", b.say(b.enter("a", nil)), "15")
	b.want("new id", b.say(b.enter("a", func(e *Join) { e.NeedsID = true })), "15")
	b.hear(join("c"), "15")
	b.want("member", b.say(b.join(joining("m"))), "6 range leader=m members=1")
	b.want("larger assignment", b.say(b.sync("m", 6, map[string][]byte{"m": make([]byte, 1000)})), "15")
	b.join(joining("m"))
	b.want("assignment", b.say(b.sync("m", 7, map[string][]byte{"m": assigned(0)})), string(assigned(0)))

	b.env.Limits.Room, b.env.Limits.GroupBytes = 1<<30, 1<<20
	b.want("larger than a group", b.say(b.enter("a", func(e *Join) { e.Protocols[0].Metadata = make([]byte, 1<<20) })), "81")
	b.state("Stable 7")
}

func TestJoin_ManyPendingIDs(t *testing.T) {
	b := newBed(t)
	b.config.InitialDelay, b.env.Limits.GroupBytes = 0, 100_000
	for i := range 1000 {
		b.want("id", b.say(b.enter(fmt.Sprint(i), func(e *Join) { e.NeedsID = true })), "79")
	}
	if b.g.Bytes() > 30_000 || len(b.timers) > 50 {
		t.Errorf("the group has %d bytes and %d timers", b.g.Bytes(), len(b.timers))
	}
	b.want("join", b.say(b.join(joining("999"))), "1 range leader=999 members=1")
}

// TestSync_RecordTooLarge: a group whose assignments do not fit into a batch works, and joins
// again after a restart.
func TestSync_RecordTooLarge(t *testing.T) {
	b := newBed(t)
	b.completing(5)
	large := map[string][]byte{"m": assigned(0), "n": make([]byte, 2<<20)}
	b.want("sync", b.say(b.sync("m", 5, large)), string(assigned(0)))
	b.want("bytes of the other", fmt.Sprint(len(b.say(b.sync("n", 5, nil)))), fmt.Sprint(2<<20))
	b.crash()
	b.pulse("n", 5, "27")
	b.join(joining("n"))
	b.want("join", b.say(b.join(joining("m"))), "6 range leader=m members=2")
}

// TestAssign_RecordsTooLarge: targets that do not fit into one batch are stored in several, and a
// group that is too large to become a classic one loses its members all the same.
func TestAssign_RecordsTooLarge(t *testing.T) {
	b := newBed(t)
	b.g.Name, b.env.Limits.BatchBytes = strings.Repeat("g", 1000), 8000
	b.topic("t", 20)
	b.hear(join("modern"), "1 [0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19]")
	for i := range 19 {
		b.enter(fmt.Sprint("m", i), nil)
	}
	b.topic("t", 40)
	b.want("join", b.say(b.join(joining("m0"))), "21 range leader= members=0")
	b.crash()
	for id, target := range b.g.consumer.targets {
		b.want("partitions of "+id, fmt.Sprint(len(target)), "2")
	}
	b.hear(beat("modern", EpochLeave), "-1 null")
	b.pass(time.Minute)
	b.want("members", fmt.Sprint(len(b.g.Describe(&b.config).Members), b.g.Idle()), "0 true")
}
