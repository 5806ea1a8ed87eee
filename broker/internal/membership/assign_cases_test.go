package membership

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// settle has all members send heartbeats until nothing changes, and returns the partitions of
// each.
func (b *bed) settle() string {
	b.t.Helper()
	for range 20 {
		for _, id := range b.g.consumer.sorted() {
			now := b.g.consumer.at(id)
			e := beat(id, now.Epoch)
			e.Owned = append(Partitions{}, now.Assigned.partitions()...)
			e.To = b.to()
			b.step(e)
		}
	}
	if d := b.g.Describe(&b.config); d.State != Stable {
		b.t.Errorf("the group is %s", d.State)
	}
	var all []string
	for _, id := range b.g.consumer.sorted() {
		all = append(all, id+" "+indexes(b.g.consumer.at(id).Assigned.partitions()))
	}
	return strings.Join(all, " ")
}

func (b *bed) joinAll(assignor string, members ...string) {
	for _, id := range members {
		e := join(id)
		if e.To = b.to(); assignor != "" {
			e.Assignor = &assignor
		}
		b.step(e)
	}
}

func regex(member, expression string) *ConsumerHeartbeat {
	e := join(member)
	e.Topics, e.Regex = nil, &expression
	return e
}

func assignCases() []testCase {
	return []testCase{
		{25, "range, one topic", func(b *bed) {
			b.topic("t", 7)
			b.joinAll("range", "c", "a", "b")
			b.want("assignment", b.settle(), "a [0 1 2] b [3 4] c [5 6]")
		}},
		{26, "range, two topics", func(b *bed) {
			b.topic("t", 7)
			b.topic("u", 3)
			for _, id := range []string{"c", "a", "b"} {
				e, assignor := join(id), "range"
				if e.To, e.Assignor = b.to(), &assignor; id != "b" {
					e.Topics = []string{"t", "u"}
				}
				b.step(e)
			}
			b.want("assignment", b.settle(), "a [t0 t1 t2 u0 u1] b [3 4] c [t5 t6 u2]")
		}},
		{27, "uniform, members come and go", func(b *bed) {
			b.topic("t", 10)
			b.joinAll("", "m-a")
			b.joinAll("", "m-b")
			b.want("with a and b", b.settle(), "m-a [0 1 2 3 4] m-b [5 6 7 8 9]")
			b.joinAll("", "m-c")
			b.want("with c", b.settle(), "m-a [0 1 2 3] m-b [5 6 7] m-c [4 8 9]")
			b.joinAll("", "m-d")
			b.want("with d", b.settle(), "m-a [0 1 2] m-b [5 6] m-c [4 8 9] m-d [3 7]")
			b.hear(beat("m-b", -1), "-1 null")
			b.want("without b", b.settle(), "m-a [0 1 2] m-c [4 8 9] m-d [3 5 6 7]")
		}},
		{28, "more members than partitions", func(b *bed) {
			b.topic("t", 1)
			b.joinAll("", "a", "b", "c")
			if got := b.settle(); strings.Count(got, "[0]") != 1 || strings.Count(got, "null") != 2 {
				b.t.Errorf("%s, want one partition at one member", got)
			}
		}},
		{29, "votes for an assignor", func(b *bed) {
			b.joinAll("range", "a")
			b.joinAll("", "b", "c")
			b.want("assignor", b.g.Describe(&b.config).Protocol, "range")
		}},
		{30, "invalid regular expression", func(b *bed) {
			b.hear(regex("a", "("), "128")
			b.hear(regex("a", "(?=a)"), "128")
		}},
		{31, "regular expression", func(b *bed) {
			b.topic("tu", 1)
			b.topic("other", 1)
			b.hear(regex("a", "t.*"), "1 []")
			b.pass(time.Millisecond)
			b.hear(beat("a", 1), "2 [t0 t1 t2 t3 tu0]")
		}},
		{32, "topic grows", func(b *bed) {
			b.after(1)
			b.topic("t", 6)
			b.hear(beat("a", 1), "2 [0 1 2 3 4 5]")
		}},
		{33, "topic is deleted", func(b *bed) {
			b.after(1)
			b.topic("t", 0)
			b.hear(beat("a", 1).owns(), "2 []")
			b.want("target", fmt.Sprint(len(b.g.consumer.targets["a"])), "0")
		}},
		{34, "topic comes later", func(b *bed) {
			b.topic("t", 0)
			b.hear(join("a"), "1 []")
			b.topic("t", 2)
			b.hear(beat("a", 1), "2 [0 1]")
		}},
	}
}

func recoveryCases() []testCase {
	return []testCase{
		{41, "crash while reconciling", func(b *bed) {
			b.after(4)
			b.crash()
			b.hear(beat("a", 1), "1 [0 1]")
			b.want("pending", indexes(b.g.consumer.current["a"].Revoking.partitions()), "[2 3]")
		}},
		{42, "crash before a join is durable", func(b *bed) {
			b.after(1)
			durable := len(b.log)
			b.hear(join("b"), "2 []") // the shell does not release this answer
			b.log = b.log[:durable]
			b.crash()
			b.hear(beat("b", 2), "25")
			b.hear(beat("a", 1), "1 null")
		}},
		{43, "tombstones come first", func(b *bed) {
			for _, t := range []grouprecord.Type{TypeCurrent, TypeTarget, TypeMember} {
				b.log = append(b.log, [2][]byte{Record{Key: Key{t, "m"}}.AppendKey(nil, "g"), nil})
			}
			b.crash()
			b.want("known", fmt.Sprint(b.g.Known()), "false")
		}},
		{44, "records of other protocols", func(b *bed) {
			for _, t := range []grouprecord.Type{17, 23, 99} {
				b.log = append(b.log, [2][]byte{Record{Key: Key{Type: t}}.AppendKey(nil, "g"), {0, 0, 1, 2, 3}})
			}
			b.crash()
			b.want("known", fmt.Sprint(b.g.Known()), "true")
			b.hear(join("a"), "69")
		}},
	}
}

func TestAssignUniform_DifferentTopics(t *testing.T) {
	b := newBed(t)
	b.topic("t", 6)
	b.topic("u", 2)
	for id, topics := range map[string][]string{"a": {"t", "u"}, "b": {"t"}, "c": {"u"}} {
		e := join(id)
		e.To, e.Topics = b.to(), topics
		b.step(e)
	}
	b.settle()
	// Eight partitions, of which c can have two at most: three for each of the others.
	for id, want := range map[string]int{"a": 3, "b": 3, "c": 2} {
		if got := len(b.g.consumer.at(id).Assigned); got != want {
			t.Errorf("%s has %d partitions, want %d", id, got, want)
		}
	}
}
