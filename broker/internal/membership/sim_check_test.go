package membership

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"
)

// check checks what holds after every step.
func (w *world) check() {
	g := w.g
	if g.classic != nil && g.consumer != nil {
		w.fail("the group has both types")
	}
	epoch := w.checkTimers()
	if epoch < w.epoch || epoch < w.announced {
		w.fail("the epoch falls to %d from %d, announced %d", epoch, w.epoch, w.announced)
	}
	w.epoch = epoch
	w.checkOwners()
	w.checkCounts()
	if g.consumer != nil {
		w.checkConsumer()
	}
	if w.chance(0.1) {
		w.checkLoad()
	}
}

// checkTimers checks that no member can stay for ever, and returns the epoch of the group.
func (w *world) checkTimers() int32 {
	switch g := w.g; {
	case g.consumer != nil:
		for id := range g.consumer.members {
			w.checkSession(id)
		}
		return g.consumer.epoch
	case g.classic != nil:
		for id := range g.classic.pending {
			w.checkSession(id)
		}
		for id, m := range g.classic.members {
			w.checkSession(id)
			if (m.join != nil || m.sync != nil) && g.classic.state == Stable {
				w.fail("a request of %s is parked in a stable group", id)
			}
		}
		if g.classic.state == Preparing && !g.isSet(TimerJoin, "") || g.classic.state == Completing && !g.isSet(TimerSync, "") {
			w.fail("a rebalance has no timer")
		}
		return g.classic.generation
	}
	return w.epoch
}

// checkSession checks that the caller runs the session timer of a member or a pending id.
func (w *world) checkSession(id string) {
	name := timerID{TimerSession, id}
	if token := w.g.timers[name]; token == 0 || w.timers[name].token != token {
		w.fail("member %s has no session timer", id)
	}
}

// checkCounts checks the counts of the group against its members.
func (w *world) checkCounts() {
	if c := w.g.classic; c != nil {
		want := newClassic()
		for _, m := range c.sorted() {
			want.count(m)
		}
		for id := range c.pending {
			want.expect(id, 0)
		}
		if !maps.Equal(c.members, want.members) || !maps.Equal(c.instances, want.instances) || !maps.Equal(c.support, want.support) ||
			c.waiting != want.waiting || c.bytes != want.bytes || c.pendingBytes != want.pendingBytes {
			w.fail("the members are %+v, want %+v", &c.memberSet, &want.memberSet)
		}
	}
	if c := w.g.consumer; c != nil {
		for regex := range c.regexes {
			if c.expressions[regex] == nil {
				w.fail("the expression %s has a record and no member", regex)
			}
		}
	}
}

// silence has all clients die. The group must become empty, in memory and in the log, and keep no
// timer.
func (w *world) silence() {
	w.note("silence")
	w.pass(time.Minute) // appends may still be refused
	w.calm = true
	w.pass(newMemberTimeout + time.Minute)
	w.flush()
	for _, g := range []*Group{w.g, w.load(w.compacted())} {
		if d := g.Describe(&w.config); len(d.Members) > 0 || d.State != Empty && d.State != Dead {
			w.fail("after a long silence the group is %+v", d)
		}
	}
	if !w.g.Idle() || len(w.timers) > 0 || w.g.Bytes() > groupOverhead+len("g"+protocolConsumer) {
		w.fail("after a long silence the group has %d bytes and the timers %v", w.g.Bytes(), w.timers)
	}
}

// checkOwners checks that no two members believe that they have the same partition. A client
// that the group has removed, or that is of an earlier classic generation, does not count: it
// cannot commit.
func (w *world) checkOwners() {
	owner := map[Partition]string{}
	for _, c := range w.clients {
		if !w.isCurrent(c) {
			continue
		}
		for p := range c.own {
			if other, taken := owner[p]; taken && w.env.Topics.Identified(p.Topic) != nil {
				w.fail("%s and %s both have partition %v", other, c.name, p)
			}
			owner[p] = c.name
		}
	}
}

func (w *world) isCurrent(c *client) bool {
	switch g := w.g; {
	case g.consumer != nil && g.consumer.members[c.id] != nil:
		return !c.classic || g.consumer.at(c.id).Epoch == c.epoch
	case g.classic != nil && g.classic.members[c.id] != nil:
		return c.classic && g.classic.generation == c.epoch && c.phase == steady && !c.cooperative
	}
	return false
}

// checkCommit checks a commit that was accepted: no other member may have the partitions.
func (w *world) checkCommit(e *Commit) {
	switch g := w.g; {
	case !g.hasMember(e.MemberID):
		w.fail("%s commits and is no member", e.MemberID)
	case g.consumer != nil:
		for _, p := range e.Partitions {
			owner := g.consumer.owners[p]
			// A classic assignment has names, so a downgrade drops the partitions of a deleted topic. The member's epoch
			// stays valid until it joins again, as in Kafka.
			isDropped := owner == "" && g.consumer.members[e.MemberID].Classic != nil && w.env.Topics.Identified(p.Topic) == nil
			if owner != e.MemberID && !isDropped {
				w.fail("%s commits for %v, which is %s's", e.MemberID, p, owner)
			}
		}
	case g.classic.generation != e.Generation:
		w.fail("%s commits in generation %d", e.MemberID, e.Generation)
	}
}

// checkConsumer checks a KIP-848 group.
func (w *world) checkConsumer() {
	c := w.g.consumer
	if c.targetEpoch > c.epoch {
		w.fail("target epoch %d above the group's %d", c.targetEpoch, c.epoch)
	}
	held, targets := map[Partition]string{}, map[Partition]string{}
	for id := range c.members {
		now := c.at(id)
		if now.Epoch > c.targetEpoch {
			w.fail("epoch %d of %s above the target's %d", now.Epoch, id, c.targetEpoch)
		}
		for p := range now.held() {
			if held[p] != "" {
				w.fail("%s and %s both hold %v", held[p], id, p)
			}
			held[p] = id
		}
		for _, p := range c.targets[id] {
			if targets[p] != "" && c.targetEpoch == c.epoch { // a crash may leave a part of new targets
				w.fail("%v is in the targets of %s and %s", p, targets[p], id)
			}
			targets[p] = id
		}
		if now.State == MemberStable && now.Epoch == c.epoch && !now.Assigned.partitions().equal(c.targets[id]) {
			w.fail("stable member %s has %v, its target is %v", id, now.Assigned, c.targets[id])
		}
	}
	if !reflect.DeepEqual(held, c.owners) {
		w.fail("owners are %v, want %v", c.owners, held)
	}
}

// checkLoad checks that the log gives the same state.
func (w *world) checkLoad() {
	loaded := w.load(w.compacted())
	got, want := describeLoaded(loaded), describeLoaded(w.g)
	if got != want {
		w.fail("the log gives\n%s, want\n%s", got, want)
	}
}

// describeLoaded formats what the log has of a group.
func describeLoaded(g *Group) string {
	if g.consumer == nil {
		return fmt.Sprint("no consumer group; classic: ", g.classic != nil)
	}
	c := g.consumer
	s := fmt.Sprintln(c.epoch, c.targetEpoch, c.hash, c.instances, c.names, c.classics, c.support, c.bytes, slices.Sorted(maps.Keys(c.expressions)))
	for _, id := range c.sorted() {
		now := c.at(id)
		s += fmt.Sprintln(id, c.members[id].Topics, c.members[id].Regex, c.targets[id], now.Epoch, now.Previous, now.State, now.Assigned, now.Revoking)
	}
	var expressions []string
	for regex, r := range c.regexes {
		expressions = append(expressions, fmt.Sprint(regex, r.Topics))
	}
	slices.Sort(expressions)
	return s + fmt.Sprintln(expressions)
}

// rest has all clients run without losses, and checks that the group becomes stable, and every
// partition has a reader.
func (w *world) rest() {
	w.note("rest")
	w.calm = true
	for _, c := range w.clients {
		c.disconnected()
	}
	for range 100 {
		for _, c := range w.clients {
			c.act(w)
			w.flush()
		}
		w.pass(2 * time.Second)
	}
	d := w.g.Describe(&w.config)
	if d.State != Stable {
		w.fail("the group does not come to rest: %+v", d)
	}
	read := map[Partition]string{}
	for _, c := range w.clients {
		if c.waiting != nil {
			w.fail("at the end %s waits for an answer", c.name)
		}
		for p := range c.own {
			if read[p] != "" {
				w.fail("at the end %s and %s both have %v", read[p], c.name, p)
			}
			read[p] = c.name
		}
	}
	// A static member that comes back in the middle of a cooperative rebalance of a classic group
	// ends it: the partitions that it was to give up wait for the next rebalance. So it is in Kafka.
	if w.g.classic != nil && slices.ContainsFunc(w.clients, func(c *client) bool { return c.cooperative && c.instance != "" }) {
		return
	}
	for _, t := range w.topics {
		wanted := slices.ContainsFunc(w.clients, func(c *client) bool {
			return w.g.hasMember(c.id) && (slices.Contains(c.topics, t.Name) || c.regex != "" && t.Name[0] == 't')
		})
		for i := range t.Partitions {
			if p := (Partition{t.ID, i}); wanted && read[p] == "" {
				w.fail("at the end no member has %s-%d", t.Name, i)
			}
		}
	}
}
