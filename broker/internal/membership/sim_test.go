package membership

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// The simulation runs random histories of one group: members of both protocols, static ones,
// regular expressions; requests and answers that are lost, requests that arrive twice; members
// that die, leave and come back; topics that come and go; appends that are refused; crashes at
// any moment, which lose what is not flushed; timers. After each step it checks what must always
// hold (sim_check_test.go), and at the end that the group comes to rest, or that it becomes empty
// when all members are silent.

var (
	seedFlag     = flag.Uint64("group.seed", 0, "run the history of this seed alone, with its trace")
	traceFlag    = flag.Int("group.trace", 80, "how many lines of the trace are shown")
	durationFlag = flag.Duration("group.duration", 0, "run random histories for so long")
)

// histories is how many `go test` runs.
const histories = 400

// violation is something that must always hold, and did not.
type violation struct {
	seed  uint64
	what  string
	trace []string
}

func (v *violation) Error() string { return fmt.Sprintf("seed %d: %s", v.seed, v.what) }

// world is one history.
type world struct {
	seed  uint64
	rng   *rand.Rand
	trace []string
	keep  bool // the trace

	env       Env
	config    Config
	topics    map[string]Topic
	g         *Group
	log       []batch
	durable   int // batches
	held      []heldAnswer
	timers    map[timerID]running
	clients   []*client
	stored    int32 // epoch of the group in the newest record
	announced int32 // the same of what is durable
	epoch     int32 // of the group after the last step
	ids       int
	calm      bool // nothing rare happens
}

// batch is what one append stored.
type batch []encoded

type encoded struct{ key, value []byte }

// heldAnswer waits for the flush of what was appended before it.
type heldAnswer struct {
	answer   Answer
	position int
	topics   *Topics // when it was made
}

// request is one that a client sent.
type request struct {
	from     *client
	lost     bool // the client waits no more
	answered bool
	what     Event
}

func (w *world) chance(p float64) bool { return w.rng.Float64() < p }

// rare is chance for what a calm world has not.
func (w *world) rare(p float64) bool { return !w.calm && w.chance(p) }

func (w *world) note(format string, args ...any) {
	if w.keep {
		w.trace = append(w.trace, fmt.Sprintf(format, args...))
	}
}

func (w *world) fail(format string, args ...any) {
	panic(&violation{w.seed, fmt.Sprintf(format, args...), w.trace})
}

// run runs the history of a seed. The error is a *violation.
func run(seed uint64, keep bool) (err error) {
	w := &world{seed: seed, keep: keep, rng: rand.New(rand.NewPCG(seed, 11)), topics: map[string]Topic{}, timers: map[timerID]running{}}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *violation:
			err = r
		default:
			err = &violation{seed, fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), w.trace}
		}
	}()
	w.config = DefaultConfig()
	w.config.InitialDelay = []time.Duration{0, 3 * time.Second}[w.rng.IntN(2)]
	w.config.NoUpgrade, w.config.NoDowngrade = w.chance(0.1), w.chance(0.1)
	w.env = Env{Now: time.UnixMilli(1_700_000_000_000), Config: &w.config, Limits: ample}
	if w.chance(0.3) {
		w.config.AssignAtOnceMax = 1
	}
	w.g = &Group{Name: "g"}
	w.changeTopic("t", int32(1+w.rng.IntN(6)))
	kinds := w.rng.IntN(3) // all classic, all KIP-848, both
	for i := range 2 + w.rng.IntN(3) {
		w.clients = append(w.clients, w.newClient(i, kinds == 0 || kinds == 2 && w.chance(0.5)))
	}
	for range 50 + w.rng.IntN(250) {
		w.act()
	}
	if w.chance(0.3) {
		w.silence()
		return nil
	}
	w.rest()
	return nil
}

// act is one event of a history.
func (w *world) act() {
	if w.g.Idle() && w.chance(0.5) { // the caller need not keep it
		w.flush()
		w.g = w.load(w.compacted())
		w.step(Loaded{})
	}
	switch n := w.rng.IntN(100); {
	case n < 70:
		w.clients[w.rng.IntN(len(w.clients))].act(w)
	case n < 82:
		w.flush()
	case n < 94:
		w.pass(time.Duration(w.rng.IntN(4000)) * time.Millisecond)
	case n < 95:
		w.pass(time.Duration(w.rng.IntN(60)) * time.Second)
	case n < 97:
		w.crash()
	default:
		w.changeTopic([]string{"t", "u", "tu"}[w.rng.IntN(3)], int32(w.rng.IntN(7)))
	}
}

// changeTopic creates a topic, lets it grow, or deletes it.
func (w *world) changeTopic(name string, partitions int32) {
	if t := w.topics[name]; partitions > 0 && partitions < t.Partitions {
		return
	}
	t := w.topics[name]
	if t.ID == (TopicID{}) {
		w.ids++
		t = Topic{Name: name, ID: TopicID{byte(w.ids), name[0]}}
	}
	if t.Partitions = partitions; partitions > 0 {
		w.topics[name] = t
	} else {
		delete(w.topics, name)
	}
	var list []Topic
	for _, t := range w.topics {
		list = append(list, t)
	}
	w.env.Topics = NewTopics(list)
	w.note("topic %s has %d partitions", name, partitions)
}

// pass lets time pass, and fires what runs out in that time.
func (w *world) pass(d time.Duration) {
	w.note("%s pass", d)
	for end := w.env.Now.Add(d); ; {
		var next timerID
		var first running
		for id, r := range w.timers {
			if !r.at.After(end) && (first.token == 0 || r.at.Before(first.at) || r.at.Equal(first.at) && r.token < first.token) {
				next, first = id, r
			}
		}
		if first.token == 0 {
			w.env.Now = end
			return
		}
		delete(w.timers, next)
		w.env.Now = first.at
		w.step(Fired{next.kind, next.member, first.token})
	}
}

// step does what the shell of a coordinator does.
func (w *world) step(e Event) {
	w.note("%T%+v", e, e)
	if w.env.Limits = ample; w.rare(0.03) {
		w.env.Limits.Room = 0
	}
	if w.rare(0.1) { // it makes the group cut batches and shrink records; the log takes all
		w.env.Limits.BatchBytes = 400 + w.rng.IntN(400)
	}
	out := w.g.Step(w.env, e)
	w.arm(out)
	if len(out.Records) > 0 && w.rare(0.02) {
		w.note("refused")
		out = w.g.Step(w.env, Refused{Code: CoordinatorNotAvailable})
		w.arm(out)
		w.epoch = 0
	}
	for _, r := range out.Records {
		w.note("  record %+v %+v", r.Key, r.Value)
		switch v := r.Value.(type) {
		case Epoch:
			w.stored = v.Epoch
		case *ClassicGroup:
			w.stored = v.Generation
		}
	}
	for _, records := range w.g.Batches() {
		var b batch
		for _, r := range records {
			b = append(b, encoded{r.Key, r.Value})
		}
		w.log = append(w.log, b)
	}
	if commit, is := e.(*Commit); is && out.Answers[0].Body.(Coded).Code == OK {
		w.checkCommit(commit)
	}
	for _, a := range out.Answers {
		r := a.To.(*request)
		if r.answered {
			w.fail("a request is answered twice: %+v", a.Body)
		}
		r.answered = true
		w.held = append(w.held, heldAnswer{a, len(w.log), w.env.Topics})
	}
	w.check()
}

func (w *world) arm(out Output) {
	for _, t := range out.Timers {
		id := timerID{t.Kind, t.Member}
		if w.timers[id] = (running{t.Token, w.env.Now.Add(t.After)}); t.After < 0 {
			delete(w.timers, id)
		}
	}
}

// flush makes durable what was appended, and releases the answers that waited for it.
func (w *world) flush() {
	w.durable = len(w.log)
	held := w.held
	w.held = nil
	for _, h := range held {
		if r := h.answer.To.(*request); !r.lost {
			w.note("%s hears %+v", r.from.name, h.answer.Body)
			r.lost, r.from.waiting = true, nil
			r.from.hear(w, h.answer.Body, h.topics)
		}
	}
	w.announced = max(w.announced, w.stored)
}

// crash ends the coordinator. Some of what was not flushed is lost, from the end.
func (w *world) crash() {
	w.durable += w.rng.IntN(len(w.log) - w.durable + 1)
	w.log = w.log[:w.durable]
	w.note("crash; %d batches are left", w.durable)
	w.held, w.timers = nil, map[timerID]running{}
	for _, c := range w.clients {
		c.disconnected()
	}
	w.g, w.epoch, w.stored = w.load(w.compacted()), 0, 0
	w.step(Loaded{})
}

func (w *world) load(log []encoded) *Group {
	g := &Group{Name: "g"}
	for _, r := range log {
		_, record, err := Decode(r.key, r.value)
		if err != nil {
			w.fail("decode: %v", err)
		}
		g.Apply(record)
	}
	return g
}

// compacted returns the log after a compaction of a part of it: only the last record of a key is
// left in that part, and deletions may be forgotten.
func (w *world) compacted() (all []encoded) {
	for _, b := range w.log {
		all = append(all, b...)
	}
	upTo, last := w.rng.IntN(len(all)+1), map[string]int{}
	for i, r := range all[:upTo] {
		last[string(r.key)] = i
	}
	var kept []encoded
	forget := w.chance(0.5)
	for i, r := range all {
		if i >= upTo || last[string(r.key)] == i && (r.value != nil || !forget) {
			kept = append(kept, r)
		}
	}
	return kept
}

func report(t *testing.T, err error) {
	t.Helper()
	v, ok := errors.AsType[*violation](err)
	if !ok {
		t.Fatal(err)
	}
	if again, ok := errors.AsType[*violation](run(v.seed, true)); ok {
		v = again
	}
	t.Fatalf("%s\n%s\nreplay with: go test ./broker/internal/membership -run Histories -group.seed=%d", strings.Join(v.trace[max(len(v.trace)-*traceFlag, 0):], "\n"), v.what, v.seed)
}

// In this history, a static member does not join again after a restart, and the group's record has no subscriptions.
func TestGroup_StaticMemberWithoutSubscription(t *testing.T) {
	if err := run(17573272799789369228, false); err != nil {
		report(t, err)
	}
}

// In this history, a classic member commits for a topic that was deleted before a downgrade and an upgrade of its group.
func TestGroup_CommitForDeletedTopic(t *testing.T) {
	if err := run(12846161827215209597, false); err != nil {
		report(t, err)
	}
}

func TestGroup_Histories(t *testing.T) {
	sample.Slow(t)
	if *seedFlag != 0 {
		if err := run(*seedFlag, true); err != nil {
			report(t, err)
		}
		return
	}
	seeds := chance.Source(t)
	begin, n := time.Now(), 0
	for ; n < histories || time.Since(begin) < *durationFlag; n++ {
		seed := uint64(n + 1)
		if n >= histories/2 {
			seed = seeds.Uint64()
		}
		if err := run(seed, false); err != nil {
			report(t, err)
		}
	}
	t.Logf("%d histories in %s", n, time.Since(begin).Round(time.Millisecond))
}
