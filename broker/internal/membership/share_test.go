package membership

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// shareBeat sends a heartbeat to a share group, and returns the answer as text.
func (b *bed) shareBeat(member string, epoch int32, topics ...string) string {
	to := b.to()
	b.step(&ShareHeartbeat{To: to, MemberID: member, Epoch: epoch, Topics: topics})
	return b.say(to)
}

// TestShare_Epochs has the epochs and codes of Kafka 4.4, whose first member gets the epoch 2.
func TestShare_Epochs(t *testing.T) {
	b := newBed(t)
	b.want("leave before the group exists", b.shareBeat("a", -1), "69")
	b.want("join without topics", b.shareBeat("a", 0), "42")
	b.want("an impossible epoch", b.shareBeat("a", -2), "42")
	b.want("a joins", b.shareBeat("a", 0, "t"), "2 [0 1 2 3]")
	b.want("nothing changes", b.shareBeat("a", 2), "2 null")
	b.want("b joins", b.shareBeat("b", 0, "t"), "3 [2 3]")
	b.want("a keeps half", b.shareBeat("a", 2), "3 [0 1]")
	b.want("a has missed that", b.shareBeat("a", 2), "3 [0 1]")
	b.want("an older epoch", b.shareBeat("a", 1), "110")
	b.want("a newer epoch", b.shareBeat("a", 4), "110")
	b.want("a stranger", b.shareBeat("c", 3), "25")
	b.config.ShareMembersMax = 2
	b.want("one too many", b.shareBeat("c", 0, "t"), "81")
	b.crash()
	b.want("after a restart", b.shareBeat("a", 3), "3 null")
	b.topic("t", 6)
	b.want("more partitions", b.shareBeat("a", 3), "4 [0 1 4]")
	b.pass(30 * time.Second)
	b.want("a lives", b.shareBeat("a", 4), "4 null")
	b.pass(20 * time.Second)
	b.want("b has timed out", b.shareBeat("a", 4), "5 [0 1 2 3 4 5]")
	b.want("a leaves", b.shareBeat("a", -1), "-1 null")
	if d := b.g.Describe(&b.config); d.State != Empty || d.Epoch != 6 || d.TargetEpoch != 6 || !b.g.Idle() {
		t.Errorf("the empty group is %+v", d)
	}
}

// TestShare_OneType: a share group refuses consumers and the reverse, also if it has only its progress.
func TestShare_OneType(t *testing.T) {
	consume := func(b *bed) string {
		e := join("m")
		e.To = b.to()
		b.step(e)
		return b.say(b.sent)
	}
	b := newBed(t)
	consume(b)
	b.want("in a consumer group", b.shareBeat("a", 0, "t"), "69")

	b = newBed(t)
	progress := grouprecord.AppendValue(nil, &grouprecord.ShareState{})
	b.log = [][2][]byte{{grouprecord.AppendKey(nil, grouprecord.TypeShareState, "g"), progress}}
	b.crash()
	b.want("a consumer", consume(b), "69")
	b.step(&Commit{To: b.to(), Generation: -1})
	b.want("a commit", b.say(b.sent), "69")
	b.want("a member", b.shareBeat("a", 0, "t"), "2 [0 1 2 3]")
}

// TestShare_Random: whatever members and topics do, and although appends fail, the group is what its records say,
// every member has a partition, and every partition a member.
func TestShare_Random(t *testing.T) {
	for seed := range uint64(30) {
		r, b := rand.New(rand.NewPCG(seed, 0)), newBed(t)
		b.topic("u", 3)
		subscriptions := [][]string{{"t"}, {"t", "u"}, {"u"}}[:1+seed%3]
		for range 60 {
			member := fmt.Sprint("m", r.IntN(9))
			if b.refuse = 0; r.IntN(6) == 0 {
				b.refuse = CoordinatorNotAvailable
			}
			switch r.IntN(8) {
			case 0:
				b.topic("t", 1+r.Int32N(12))
			case 1, 2:
				b.shareBeat(member, -1)
			default:
				b.shareBeat(member, 0, subscriptions[r.IntN(len(subscriptions))]...)
				if b.refuse == 0 {
					checkShared(b, seed)
				}
			}
			live, bytes, timers := b.g.Describe(&b.config), b.g.Bytes(), len(b.timers)
			if r.IntN(3) == 0 {
				b.crash()
			}
			if loaded := b.g.Describe(&b.config); !reflect.DeepEqual(live, loaded) || bytes != b.g.Bytes() || timers != len(live.Members) {
				t.Fatalf("seed %d: the group is %+v with %d timers, and its records say %+v", seed, live, timers, loaded)
			}
		}
	}
}

func checkShared(b *bed, seed uint64) {
	var all Partitions
	s := b.g.share
	for id, m := range s.members {
		target := s.targetOf(id)
		strange := func(p Partition) bool {
			t := b.env.Topics.Identified(p.Topic)
			return !slices.Contains(m.Topics, t.Name) || p.Index >= t.Partitions
		}
		if all = all.plus(target); len(target) == 0 || slices.ContainsFunc(target, strange) {
			b.t.Fatalf("seed %d: %s reads %v, and gets %s", seed, id, m.Topics, indexes(target))
		}
	}
	want := 0
	for name := range s.names {
		want += int(b.env.Topics.Named(name).Partitions)
	}
	if len(all) != want {
		b.t.Fatalf("seed %d: %d of %d partitions have a member", seed, len(all), want)
	}
}

// TestAssignSimple_Balanced: as with Kafka's assignor, the members of equal subscriptions differ by one partition at
// most, and a second run moves nothing.
func TestAssignSimple_Balanced(t *testing.T) {
	for partitions := range int32(10) {
		topics := []*Topic{{Name: "t", Partitions: partitions + 1}}
		var members []subscriber
		for n := range 25 {
			members = append(members, subscriber{id: fmt.Sprint(n), topics: topics})
			targets := assignSimple(members)
			var sizes []int
			for i := range members {
				members[i].before = targets[members[i].id]
				sizes = append(sizes, len(members[i].before))
			}
			if slices.Min(sizes) == 0 || slices.Max(sizes)-slices.Min(sizes) > 1 {
				t.Errorf("%d partitions are spread as %v", partitions+1, sizes)
			}
			if again := assignSimple(members); !reflect.DeepEqual(again, targets) {
				t.Errorf("%v became %v", targets, again)
			}
		}
	}
}
