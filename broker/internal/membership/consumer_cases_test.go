package membership

import (
	"fmt"
	"testing"
	"time"
)

// testCase is one of the numbered cases that describe what Kafka's coordinator answers. The
// wanted values are Kafka's.
type testCase struct {
	number int
	name   string
	run    func(b *bed)
}

// after runs an earlier case.
func (b *bed) after(number int) {
	b.t.Helper()
	for _, c := range append(consumerCases(), classicCases()...) {
		if c.number == number {
			c.run(b)
		}
	}
}

func TestStep_Cases(t *testing.T) {
	seen := map[int]bool{}
	for _, c := range append(consumerCases(), classicCases()...) {
		if seen[c.number] {
			t.Errorf("case %d is there twice", c.number)
		}
		seen[c.number] = true
		t.Run(fmt.Sprintf("%d %s", c.number, c.name), func(t *testing.T) { c.run(newBed(t)) })
	}
	if len(seen) != 60 {
		t.Errorf("%d cases, want 60", len(seen))
	}
}

func consumerCases() []testCase {
	return append(reconcileCases(), append(memberCases(), append(assignCases(), recoveryCases()...)...)...)
}

func reconcileCases() []testCase {
	return []testCase{
		{1, "first member", func(b *bed) { b.hear(join("a"), "1 [0 1 2 3]") }},
		{2, "nothing changed", func(b *bed) {
			b.after(1)
			records := len(b.log)
			b.hear(beat("a", 1), "1 null")
			b.want("records", fmt.Sprint(len(b.log)-records), "0")
		}},
		{3, "full request", func(b *bed) {
			b.after(1)
			e := join("a").owns(0, 1, 2, 3)
			e.Epoch = 1
			b.hear(e, "1 [0 1 2 3]")
		}},
		{4, "second member waits", func(b *bed) {
			b.after(1)
			b.hear(join("b"), "2 []")
			b.want("state of b", fmt.Sprint(b.g.consumer.current["b"].State), fmt.Sprint(MemberUnreleased))
		}},
		{5, "first member has to give up", func(b *bed) {
			b.after(4)
			b.hear(beat("a", 1), "1 [0 1]")
			b.want("pending", indexes(b.g.consumer.current["a"].Revoking.partitions()), "[2 3]")
		}},
		{6, "no owned partitions are no acknowledgement", func(b *bed) {
			b.after(5)
			b.hear(beat("a", 1), "1 null")
			b.want("pending", indexes(b.g.consumer.current["a"].Revoking.partitions()), "[2 3]")
		}},
		{7, "acknowledgement", func(b *bed) {
			b.after(5)
			b.hear(beat("a", 1).owns(0, 1), "2 null")
		}},
		{8, "heartbeat before the acknowledgement", func(b *bed) {
			b.after(5)
			b.hear(beat("b", 2), "2 null")
		}},
		{9, "partitions are free", func(b *bed) {
			b.after(7)
			b.hear(beat("b", 2), "2 [2 3]")
			b.state("Stable 2")
		}},
		{10, "no acknowledgement in time", func(b *bed) {
			b.after(5)
			b.pass(5 * time.Second)
			b.state("Assigning 3")
			b.hear(beat("a", 1), "25")
			b.hear(beat("b", 2), "3 [0 1 2 3]")
		}},
		{11, "answer to the acknowledgement is lost", func(b *bed) {
			b.after(7)
			b.hear(beat("a", 1).owns(0, 1), "2 null")
		}},
		{12, "former epoch without owned partitions", func(b *bed) {
			b.after(7)
			b.hear(beat("a", 1), "110")
		}},
		{13, "epoch of the future", func(b *bed) {
			b.after(7)
			b.hear(beat("a", 3), "110")
		}},
		{14, "group that never was", func(b *bed) {
			// Kafka answers 69, which ends Java consumers.
			b.hear(beat("x", 1), "25")
			b.want("known", fmt.Sprint(b.g.Known()), "false")
		}},
		{15, "unknown member", func(b *bed) {
			b.after(1)
			b.hear(beat("x", 1), "25")
		}},
	}
}

func memberCases() []testCase {
	return []testCase{
		{16, "member leaves", func(b *bed) {
			b.after(9)
			b.hear(beat("a", -1), "-1 null")
			b.hear(beat("b", 2), "3 [0 1 2 3]")
		}},
		{17, "last member leaves", func(b *bed) {
			b.after(1)
			b.hear(beat("a", -1), "-1 null")
			b.state("Empty 2")
		}},
		{18, "epoch goes on", func(b *bed) {
			b.after(17)
			b.hear(join("c"), "3 [0 1 2 3]")
		}},
		{19, "static member is back", func(b *bed) {
			b.hear(join("a").as("i"), "1 [0 1 2 3]")
			b.hear(beat("a", -2).as("i"), "-2 null")
			b.hear(join("a2").as("i"), "1 [0 1 2 3]")
			b.state("Stable 1")
		}},
		{20, "instance id in use", func(b *bed) {
			b.hear(join("a").as("i"), "1 [0 1 2 3]")
			b.hear(join("a2").as("i"), "111")
		}},
		{21, "former static member", func(b *bed) {
			b.after(19)
			b.hear(beat("a", 1).as("i"), "82")
		}},
		{22, "static member away for too long", func(b *bed) {
			b.hear(join("a").as("i"), "1 [0 1 2 3]")
			b.hear(beat("a", -2).as("i"), "-2 null")
			b.pass(45 * time.Second)
			b.state("Empty 2")
		}},
		{23, "leave for a while without instance id", func(b *bed) {
			b.after(1)
			b.hear(beat("a", -2), "42")
		}},
		{24, "no member id", func(b *bed) {
			b.hear(join(""), "42")
			old := join("")
			old.Version, old.NewID = 0, "made"
			b.hear(old, "1 [0 1 2 3]")
			b.hear(beat("made", 1), "1 null")
		}},
		{35, "commit while revoking", func(b *bed) {
			b.after(5)
			b.commit(&Commit{MemberID: "a", Generation: 1, KnowsEpochs: true}, "0")
		}},
		{36, "commit with the former epoch", func(b *bed) {
			b.after(7) // as in Kafka 4.4: 0 and 1 were assigned in epoch 1, 2 was given up
			b.commit(&Commit{MemberID: "a", Generation: 1, KnowsEpochs: true, Partitions: Partitions{{topicID("t"), 1}}}, "0")
			b.commit(&Commit{MemberID: "a", Generation: 1, KnowsEpochs: true, Partitions: Partitions{{topicID("t"), 1}, {topicID("t"), 2}}}, "113")
			b.hear(beat("b", 2), "2 [2 3]")
			b.commit(&Commit{MemberID: "b", Generation: 1, KnowsEpochs: true, Partitions: Partitions{{topicID("t"), 2}}}, "113")
		}},
		{37, "commit of an old version", func(b *bed) {
			b.after(1)
			b.commit(&Commit{MemberID: "a", Generation: 1}, "35")
		}},
		{38, "commit without a member", func(b *bed) {
			b.after(1)
			b.commit(&Commit{Generation: -1, KnowsEpochs: true}, "25")
			b.hear(beat("a", -1), "-1 null")
			b.commit(&Commit{Generation: -1, KnowsEpochs: true}, "0")
		}},
		{39, "fetch of offsets", func(b *bed) {
			b.after(1)
			b.want("stale epoch", fmt.Sprint(b.g.CheckEpoch("a", 0)), "113")
			b.want("no member", fmt.Sprint(b.g.CheckEpoch("", -1)), "0")
		}},
		{40, "commit in a transaction with the former epoch", func(b *bed) {
			b.after(7)
			b.commit(&Commit{MemberID: "a", Generation: 1, Transactional: true, Partitions: Partitions{{topicID("t"), 2}}}, "22")
		}},
	}
}

func (b *bed) commit(e *Commit, want string) {
	b.t.Helper()
	to := b.to()
	e.To = to
	b.step(e)
	b.want(fmt.Sprintf("commit of %s with epoch %d", e.MemberID, e.Generation), b.say(to), want)
}
