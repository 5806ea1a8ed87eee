package membership

import (
	"encoding/binary"
	"slices"
	"time"
)

func (c *client) actClassic(w *world) {
	if c.phase == steady && c.leads != nil && c.led != w.env.Topics {
		c.phase = toJoin // only the leader looks for new topics
	}
	switch {
	case c.phase == steady && w.rare(0.03):
		c.stopped = true
		id := c.id
		c.send(w, func(to *request) Event { return &Leave{To: to, Members: []Leaving{{id, c.instance}}} })
		c.disconnected()
		c.reset(w)
	case c.phase == toJoin || w.rare(0.02):
		if !c.cooperative {
			c.own = map[Partition]bool{}
		}
		newID := w.newID(c)
		c.phase = toJoin
		c.send(w, func(to *request) Event {
			return &Join{
				To: to, MemberID: c.id, InstanceID: c.instance, NewID: newID, Session: c.session, Rebalance: 15 * time.Second,
				ProtocolType: "consumer", Protocols: []Protocol{{"p", c.subscription(w)}}, NeedsID: c.instance == "", SkipsAssignment: true,
			}
		})
	case c.phase == toSync:
		assignments := c.lead(w)
		c.send(w, func(to *request) Event {
			return &Sync{To: to, MemberID: c.id, InstanceID: c.instance, Generation: c.epoch, Assignments: assignments}
		})
	case w.rare(0.1):
		c.commit(w)
	default:
		c.send(w, func(to *request) Event {
			return &Heartbeat{To: to, MemberID: c.id, InstanceID: c.instance, Generation: c.epoch}
		})
	}
}

// subscription is what the client says when it joins: version 2, with what it has.
func (c *client) subscription(w *world) []byte {
	b := append([]byte{0, 2}, subscribe(c.topics...)[2:]...)
	owned := appendAssignment(0, c.owned(), w.env.Topics)
	b = append(b, owned[2:len(owned)-4]...)
	return binary.BigEndian.AppendUint32(b, uint32(c.epoch))
}

// lead assigns the partitions of the topics in turn. What a member still has, no other one gets
// before it has joined again without it.
func (c *client) lead(w *world) map[string][]byte {
	if c.leads == nil {
		return nil
	}
	if !c.skips {
		c.led = w.env.Topics
	}
	owner, readers := map[Partition]string{}, map[string][]string{}
	for _, m := range c.leads {
		s, err := readSubscription(m.Metadata, w.env.Topics)
		if err != nil {
			w.fail("subscription of %s: %v", m.MemberID, err)
		}
		for _, p := range s.owned {
			owner[p] = m.MemberID
		}
		for _, t := range s.topics {
			readers[t] = append(readers[t], m.MemberID)
		}
	}
	targets := map[string]Partitions{}
	for name, ids := range readers {
		t := w.env.Topics.Named(name)
		if slices.Sort(ids); t == nil {
			continue
		}
		for i := range t.Partitions {
			p, to := Partition{t.ID, i}, ids[int(i)%len(ids)]
			if had := owner[p]; had == "" || had == to {
				targets[to] = targets[to].plus(Partitions{p})
			}
		}
	}
	assignments := map[string][]byte{}
	for id, p := range targets {
		assignments[id] = appendAssignment(0, p, w.env.Topics)
	}
	return assignments
}

func (c *client) joined(w *world, a Joined) {
	switch a.Code {
	case OK:
		c.id, c.epoch, c.phase, c.leads = a.MemberID, a.Generation, toSync, a.Members
		c.skips = a.SkipAssignment
	case MemberIDRequired:
		c.id = a.MemberID
	case UnknownMemberID:
		c.id = ""
		c.reset(w)
	case RebalanceInProgress, CoordinatorNotAvailable:
	case FencedInstanceID:
		c.reset(w)
		c.stopped = true
	default:
		w.fail("JoinGroup of %s is refused with %d", c.name, a.Code)
	}
}

// synced takes the names in the assignment for the topics that the group meant. A real client cannot
// distinguish later topics of those names, and its commits for them are accepted, as by Kafka.
func (c *client) synced(w *world, a Synced, topics *Topics) {
	switch a.Code {
	case OK:
		assigned, err := readAssignment(a.Assignment, topics)
		if err != nil {
			w.fail("assignment of %s: %v", c.name, err)
		}
		before := c.owned()
		c.phase, c.own = steady, map[Partition]bool{}
		for _, p := range assigned {
			c.own[p] = true
		}
		if len(before.without(assigned)) > 0 { // the others wait for these
			c.phase = toJoin
		}
	case RebalanceInProgress, CoordinatorNotAvailable:
		c.phase = toJoin
	case IllegalGeneration, FencedInstanceID:
		c.reset(w)
	case UnknownMemberID:
		c.id = ""
		c.reset(w)
	default:
		w.fail("SyncGroup of %s is refused with %d", c.name, a.Code)
	}
}
