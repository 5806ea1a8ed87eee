package membership

import "time"

// Group is the state of one group. The zero value with a name is a group that nothing is known
// of.
type Group struct {
	Name string

	// At most one of these is set. All nil or false: the group has offsets at most.
	classic  *classic
	consumer *consumer
	share    *shareGroup
	foreign  map[Key]bool // records of streams groups, and of unknown types

	timers map[timerID]uint64 // those that are set, with their tokens
	token  uint64

	// Of the current step:
	env  Env
	out  Output
	cuts []int    // indexes of records that may begin a batch, ascending
	undo []func() // what Refused runs, last first
}

// Env is what a step looks at besides the group and its event. The group does not change it.
type Env struct {
	Now    time.Time
	Topics *Topics
	Config *Config
	Limits Limits
}

// Event is something that happens to a group: a request, a timer, the result of an append. The
// package has all types.
type Event interface{ step(*Group) }

// Output is what a step asks the caller to do.
type Output struct {
	Records []Record
	Answers []Answer
	Timers  []Timer
	// Queues are topics of a share group. The store must track the group's progress in them before the records are
	// appended. If it cannot, the next event is Refused.
	Queues []TopicID
	Short  bool // a request was refused for lack of memory
}

// Answer answers a request.
type Answer struct {
	To   any // of the request
	Body Body
}

// Body is the content of an answer.
type Body interface {
	// Failed returns the answer to the same request with a code instead.
	Failed(Code) Body
}

// Failure returns the failed form of an answer, with the cause if the answer has a field for a message.
func Failure(b Body, code Code, cause string) Body {
	if _, hasMessage := b.(ConsumerHeard); hasMessage {
		return ConsumerHeard{Code: code, Message: cause}
	}
	return b.Failed(code)
}

// Step lets an event happen.
func (g *Group) Step(env Env, e Event) Output {
	if _, refused := e.(Refused); !refused {
		g.out, g.cuts, g.undo = Output{}, nil, nil
	}
	g.env = env
	e.step(g)
	return g.out
}

func (g *Group) answer(to any, b Body) { g.out.Answers = append(g.out.Answers, Answer{to, b}) }

// write adds a record to the output and applies it.
func (g *Group) write(r Record) {
	g.out.Records = append(g.out.Records, r)
	g.undo = append(g.undo, g.apply(r))
}

// Apply applies a record that was read from the log.
func (g *Group) Apply(r Record) { g.apply(r) }

// apply changes the state as a record says, and returns what undoes it.
func (g *Group) apply(r Record) (undo func()) {
	switch {
	case r.Key.Type == TypeClassic:
		return g.applyClassic(r)
	case isConsumer(r.Key.Type):
		return g.applyConsumer(r)
	case isShare(r.Key.Type):
		return g.applyShare(r)
	}
	before := g.foreign[r.Key]
	set := func(is bool) {
		if g.foreign == nil {
			g.foreign = map[Key]bool{}
		}
		if g.foreign[r.Key] = is; !is {
			delete(g.foreign, r.Key)
		}
	}
	set(r.Value != nil)
	return func() { set(before) }
}

// Known reports whether the group has a state of its own. Otherwise only offsets can be known
// of it.
func (g *Group) Known() bool { return g.classic != nil || g.consumer != nil || g.refusesConsumers() }

// refusesConsumers reports whether the group is of a type that has no consumers and no committed offsets.
func (g *Group) refusesConsumers() bool { return g.share != nil || len(g.foreign) > 0 }

// Idle reports whether the group has no members, and waits for nothing.
func (g *Group) Idle() bool { return len(g.timers) == 0 }

// Refused is the event that the records of the last step could not be appended, and never will
// be. The step is undone, and its requests are answered with the code.
type Refused struct {
	Code  Code
	Cause string
}

func (e Refused) step(g *Group) {
	failed, undo := g.out.Answers, g.undo
	g.out, g.cuts, g.undo = Output{}, nil, nil
	for i := len(undo) - 1; i >= 0; i-- {
		undo[i]()
	}
	for _, a := range failed {
		g.answer(a.To, Failure(a.Body, e.Code, e.Cause))
	}
	if c := g.consumer; c != nil { // what was found in the topics was not stored
		c.topics, c.assignedAt = nil, time.Time{}
		c.forgetResolving()
	}
	if g.share != nil {
		g.share.topics = nil
	}
	g.restoreTimers()
}

// Dropped is the event that the caller gives the group up, to load it again or not. Parked
// requests are answered with the code.
type Dropped struct{ Code Code }

func (e Dropped) step(g *Group) {
	if g.classic != nil {
		for _, m := range g.classic.sorted() {
			g.unpark(m, e.Code)
		}
	}
}

// Loaded is the event that all records of the group are applied.
type Loaded struct {
	Started time.Time // when the coordinator started; zero: just now
}

func (e Loaded) step(g *Group) {
	if g.consumer != nil {
		g.consumer.index()
	}
	if c := g.classic; c != nil {
		c.restored = len(c.members) > 0 || e.Started.IsZero() || c.changed.UnixMilli() < e.Started.UnixMilli()
		if len(c.members) > 0 && c.leader == "" { // the record was too large for the assignments
			c.leader = c.firstID()
			g.rebalance()
		}
	}
	g.restoreTimers()
}

// restoreTimers sets the timers that members need and lack, and cancels those of members that
// are gone.
func (g *Group) restoreTimers() {
	switch {
	case g.consumer != nil:
		g.restoreConsumerTimers()
	case g.classic != nil:
		g.restoreClassicTimers()
	case g.share != nil:
		g.restoreShareTimers()
	}
	for id := range g.timers {
		if id.member != "" && !g.hasMember(id.member) {
			g.cancel(id.kind, id.member)
		}
	}
}

// hasMember reports whether an id is that of a member, or one that a member may join with.
func (g *Group) hasMember(id string) bool {
	switch {
	case g.consumer != nil:
		return g.consumer.members[id] != nil
	case g.classic != nil:
		return g.classic.members[id] != nil || g.classic.expects(id)
	case g.share != nil:
		return g.share.members[id] != nil
	}
	return false
}
