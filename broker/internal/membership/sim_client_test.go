package membership

import (
	"fmt"
	"slices"
	"time"
)

// client is a consumer that does what its last answer says.
type client struct {
	name     string
	instance string // "": a dynamic member
	id       string
	epoch    int32 // or generation
	topics   []string
	regex    string
	own      map[Partition]bool // what it reads
	waiting  *request
	stopped  bool

	// Of KIP-848:
	assigned Partitions
	full     bool // the next heartbeat says everything
	changed  bool // own has changed since the last heartbeat

	// Of the classic protocol:
	classic     bool
	cooperative bool
	session     time.Duration
	phase       phase
	leads       []JoinedMember
	led         *Topics // that the leader last assigned
	skips       bool    // what it assigns now does not count
}

// phase is how far a classic client is in a rebalance.
type phase int

const (
	toJoin phase = iota
	toSync
	steady
)

func (w *world) newClient(n int, classic bool) *client {
	c := &client{name: fmt.Sprint("c", n), classic: classic, cooperative: w.chance(0.4), topics: []string{"t"}}
	c.session = []time.Duration{10 * time.Second, 20 * time.Second}[w.rng.IntN(2)] // around the rebalance timeout
	if w.chance(0.3) {
		c.instance = c.name
	}
	switch {
	case !classic && w.chance(0.2):
		c.topics, c.regex = nil, []string{"t.*", "t.?"}[w.rng.IntN(2)]
	case w.chance(0.3):
		c.topics = []string{"t", "u"}
	}
	c.reset(w)
	return c
}

// reset forgets what the client has, so that it joins anew.
func (c *client) reset(w *world) {
	c.own, c.assigned, c.epoch, c.full, c.phase, c.leads = map[Partition]bool{}, nil, 0, true, toJoin, nil
	if !c.classic && (c.id == "" || w.chance(0.3)) {
		c.id = w.newID(c)
	}
}

func (w *world) newID(c *client) string {
	w.ids++
	return fmt.Sprint(c.name, "-", w.ids)
}

// disconnected ends the wait for an answer.
func (c *client) disconnected() {
	if c.waiting != nil {
		c.waiting.lost, c.waiting, c.full = true, nil, true
		c.phase = toJoin
	}
}

func (c *client) act(w *world) {
	switch {
	case c.stopped:
		if c.stopped = w.rare(0.8); !c.stopped {
			w.note("%s starts", c.name)
			if c.instance != "" && w.rare(0.3) { // with the other protocol
				c.classic, c.id, c.regex, c.topics = !c.classic, "", "", []string{"t"}
			}
			if c.classic {
				c.id = ""
			}
			c.reset(w)
		}
	case c.waiting != nil:
		if w.rare(0.1) {
			w.note("%s waits no more", c.name)
			c.disconnected()
		}
	case w.rare(0.02):
		w.note("%s dies", c.name)
		c.stopped = true
	case c.classic:
		c.actClassic(w)
	default:
		c.actModern(w)
	}
}

// send sends a request, which may be lost or arrive twice.
func (c *client) send(w *world, build func(to *request) Event) {
	r := &request{from: c}
	c.waiting = r
	if w.rare(0.05) {
		w.note("a request of %s is lost", c.name)
		return
	}
	r.what = build(r)
	if w.step(r.what); w.rare(0.05) {
		again := &request{from: c, lost: true}
		again.what = build(again)
		w.note("once more:")
		w.step(again.what)
	}
}

func (c *client) actModern(w *world) {
	switch {
	case c.epoch > 0 && w.rare(0.03):
		epoch := EpochLeave
		if c.instance != "" && w.chance(0.7) {
			epoch = EpochAway
		}
		c.stopped, c.own = true, map[Partition]bool{}
		c.send(w, func(to *request) Event { e := c.heartbeat(to); e.Epoch = epoch; return e })
		c.disconnected()
	case c.epoch > 0 && w.rare(0.1):
		c.commit(w)
	case w.chance(0.3) || w.calm && len(c.owned().without(c.assigned)) > 0:
		for p := range c.own {
			if !c.assigned.has(p) {
				delete(c.own, p)
				c.changed = true
			}
		}
	default:
		if w.rare(0.03) && c.regex == "" {
			c.topics, c.full = [][]string{{"t"}, {"u"}, {"t", "u"}}[w.rng.IntN(3)], true
		}
		all, changed := c.full || c.epoch == 0, c.changed
		c.full, c.changed = false, false
		c.send(w, func(to *request) Event {
			e := c.heartbeat(to)
			if all || changed {
				e.Owned = c.owned()
			}
			if all {
				e.Rebalance, e.Topics = 10*time.Second, append([]string{}, c.topics...)
				if c.regex != "" {
					e.Regex = &c.regex
				}
			}
			return e
		})
	}
}

func (c *client) heartbeat(to *request) *ConsumerHeartbeat {
	e := beat(c.id, c.epoch)
	if e.To = to; c.instance != "" {
		e.InstanceID = &c.instance
	}
	return e
}

func (c *client) owned() Partitions {
	list := Partitions{}
	for p := range c.own {
		list = append(list, p)
	}
	return NewPartitions(list)
}

func (c *client) commit(w *world) {
	partitions := c.owned()
	if len(partitions) == 0 {
		return
	}
	c.send(w, func(to *request) Event {
		return &Commit{To: to, MemberID: c.id, InstanceID: c.instance, Generation: c.epoch, KnowsEpochs: true, Partitions: partitions}
	})
}

func (c *client) hear(w *world, b Body, topics *Topics) {
	switch a := b.(type) {
	case ConsumerHeard:
		c.heard(w, a)
	case Coded:
		c.coded(w, a.Code)
	case Joined:
		c.joined(w, a)
	case Synced:
		c.synced(w, a, topics)
	}
}

func (c *client) heard(w *world, a ConsumerHeard) {
	switch a.Code {
	case OK:
		c.epoch = a.Epoch
		if a.Assigned != nil {
			c.assigned = a.Assigned
			for _, p := range a.Assigned {
				if !c.own[p] {
					c.own[p], c.changed = true, true
				}
			}
			c.changed = c.changed || !slices.Equal(c.owned(), a.Assigned)
		}
	case UnknownMemberID, FencedMemberEpoch:
		c.reset(w)
	case CoordinatorNotAvailable:
		c.full = true
	case FencedInstanceID, UnreleasedInstanceID, GroupIDNotFound:
		c.reset(w)
		c.stopped = true
	default:
		w.fail("%s is refused with %d %s", c.name, a.Code, a.Message)
	}
}

// coded is the answer to a heartbeat of a classic client, or to a commit.
func (c *client) coded(w *world, code Code) {
	if !c.classic {
		return
	}
	switch code {
	case RebalanceInProgress:
		c.phase = toJoin
	case IllegalGeneration, FencedInstanceID:
		c.reset(w)
	case UnknownMemberID:
		c.id = ""
		c.reset(w)
	}
}
