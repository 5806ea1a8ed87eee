package clusterchaos

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// scene is one fault while it happens.
type scene struct {
	*run
	leader, follower, third int
	how                     cut
	hold                    time.Duration
	dice                    *rand.Rand    // for the choices of the fault, which must not change the order of later faults
	outage                  time.Duration // set by survive
	skipped                 string        // why the fault cannot be played
}

// fault begins and ends with all nodes running and all links whole.
type fault struct {
	name string
	play func(s *scene)
}

var faults = []fault{
	{"kill the leader", func(s *scene) { s.restart(syscall.SIGKILL, s.leader) }},
	{"kill the leader until the chain goes on", (*scene).killForLong},
	{"kill a follower", func(s *scene) { s.restart(syscall.SIGKILL, s.follower) }},
	{"stop the leader cleanly", func(s *scene) { s.restart(syscall.SIGTERM, s.leader) }},
	{"kill two", func(s *scene) { s.blackout(s.leader, s.follower) }},
	{"kill all three at once", func(s *scene) { s.blackout(nodes...) }},
	{"kill all while one lags; the leader stays down", (*scene).blackoutBehind},
	{"pause the leader", func(s *scene) { s.pause(s.leader) }},
	{"pause a follower", func(s *scene) { s.pause(s.follower) }},
	{"cut off the leader, both ways", func(s *scene) { s.sever(both(s.leader, s.follower, s.third)...) }},
	{"cut off a follower, both ways", func(s *scene) { s.sever(both(s.follower, s.leader, s.third)...) }},
	{"cut one link of the leader, both ways", func(s *scene) { s.sever(both(s.leader, s.follower)...) }},
	{"cut one way: from the leader", func(s *scene) { s.sever([2]int{s.leader, s.follower}, [2]int{s.leader, s.third}) }},
	{"cut one way: to the leader", func(s *scene) { s.sever([2]int{s.follower, s.leader}, [2]int{s.third, s.leader}) }},
	{"cut one way: to a follower", func(s *scene) { s.sever([2]int{s.leader, s.follower}, [2]int{s.third, s.follower}) }},
	{"wipe the leader", func(s *scene) { s.wipe(s.leader, false) }},
	{"wipe a follower", func(s *scene) { s.wipe(s.follower, false) }},
	{"wipe a follower, and kill it while it joins", func(s *scene) { s.wipe(s.follower, true) }},
	{"move the lead", func(s *scene) { s.lead(s.follower); s.survive() }},
	{"hang the disk of the leader", func(s *scene) { s.hang(s.leader, s.consume) }},
	{"hang the disk of a follower", func(s *scene) { s.hang(s.follower, s.consume) }},
	{"hang the disk of the leader, and kill it", func(s *scene) { s.hang(s.leader, func() { s.stop(syscall.SIGKILL, s.leader) }) }},
	{"flip a bit of a batch on the leader", func(s *scene) { s.damage(s.leader, flipBatch) }},
	{"flip a bit of a batch on a follower", func(s *scene) { s.damage(s.follower, flipBatch) }},
	{"shorten a segment on the leader", func(s *scene) { s.damage(s.leader, shortenSegment) }},
	{"shorten a segment on a follower", func(s *scene) { s.damage(s.follower, shortenSegment) }},
	{"flip a bit of a transaction index on the leader", (*scene).damageAborted},
	{"flip bits on two nodes, and wipe the third", (*scene).damageTwo},
	{"zero the end of a Raft log after a kill", (*scene).zeroAfterKill},
	{"zero the end of a Raft log; the other node that runs lags", (*scene).zeroWithLaggard},
	{"let a node lead whose clock is ahead", func(s *scene) { s.leadWithClock(+1, false) }},
	{"let a node lead whose clock is behind", func(s *scene) { s.leadWithClock(-1, false) }},
	{"let a wiped node lead whose clock is ahead", func(s *scene) { s.leadWithClock(+1, true) }},
	{"revoke rights while a follower is cut off", func(s *scene) { s.revokeWithout(s.follower, false) }},
	{"revoke rights while the leader is cut off", func(s *scene) { s.revokeWithout(s.leader, false) }},
	{"revoke rights while a node is down; it starts cut off", func(s *scene) { s.revokeWithout(s.follower, true) }},
}

// both returns the links between a node and others, in both directions.
func both(node int, others ...int) (list [][2]int) {
	for _, other := range others {
		list = append(list, [2]int{node, other}, [2]int{other, node})
	}
	return list
}

// torment plays all faults in a random order, and again, until each was played and the time is over.
func (r *run) torment(deck []fault, length time.Duration) {
	wanted, err := regexp.Compile(*only)
	if err != nil {
		r.fail(fmt.Errorf("-chaos.faults: %w", err))
		return
	}
	if deck = slices.DeleteFunc(slices.Clone(deck), func(f fault) bool { return !wanted.MatchString(f.name) }); len(deck) == 0 {
		r.fail(fmt.Errorf("no fault of this test matches %q", *only))
		return
	}
	for played, end := 0, time.Now().Add(length); ; {
		for _, i := range r.random.Perm(len(deck)) {
			if r.ctx.Err() != nil || played >= len(deck) && time.Now().After(end) {
				return
			}
			if r.random.IntN(2) == 0 { // else the fault meets nodes that recover from the last one
				r.settle()
			}
			r.inflict(deck[i])
			played++
		}
	}
}

// inflict plays one fault.
func (r *run) inflict(f fault) {
	if r.ctx.Err() != nil {
		return
	}
	s := &scene{run: r, how: []cut{stalled, reset, muted}[r.random.IntN(3)], hold: time.Duration(r.random.IntN(2500)) * time.Millisecond}
	leader, term := r.leader()
	step := 1 + r.random.IntN(2)
	s.leader, s.follower, s.third = leader, (leader+step-1)%3+1, (leader+2*step-1)%3+1
	s.dice = rand.New(rand.NewPCG(r.random.Uint64(), 0))
	r.note("%s (term %d, leader %d, follower %d, links %s, for %v)", f.name, term, s.leader, s.follower, s.how, s.hold)
	f.play(s)
	t := r.tallyOf(f.name)
	t.times, t.outage, t.skipped = t.times+1, max(t.outage, s.outage), s.skipped
}

// survive waits until a write that begins from here on is acknowledged, and then a little longer.
func (s *scene) survive() {
	begin := s.history.now()
	s.await("an acknowledged write", func() bool { return s.history.wroteSince(begin) })
	s.outage = max(s.outage, s.history.now()-begin)
	s.sleep(s.hold)
}

func (s *scene) restart(signal syscall.Signal, node int) {
	s.stop(signal, node)
	s.survive()
	s.start(node)
}

// killForLong finds clients that go on only when the node is back, or when the next fault wakes them.
func (s *scene) killForLong() {
	s.stop(syscall.SIGKILL, s.leader)
	s.survive()
	sent := s.sent.Load()
	s.await("the end of the chain without the former leader", func() bool { return s.arrived[0].Load() >= sent })
	s.start(s.leader)
}

func (s *scene) blackout(which ...int) {
	s.stop(syscall.SIGKILL, which...)
	s.sleep(s.hold / 2)
	s.start(which...)
	s.survive()
}

// blackoutBehind leaves the newest acknowledged writes on only one of the nodes that run.
func (s *scene) blackoutBehind() {
	s.signal(syscall.SIGSTOP, s.follower)
	s.survive()
	s.stop(syscall.SIGKILL, nodes...)
	s.start(s.follower, s.third)
	s.survive()
	s.start(s.leader)
}

func (s *scene) pause(node int) {
	s.signal(syscall.SIGSTOP, node)
	s.survive()
	s.signal(syscall.SIGCONT, node)
}

// sever cuts links until the consumers have shown progress.
func (s *scene) sever(list ...[2]int) {
	s.cut(list...)
	s.consume()
	s.links.mend()
}

// cut cuts links, and returns when the remaining majority takes writes.
func (s *scene) cut(list ...[2]int) {
	for _, link := range list {
		s.links.set(link[0], link[1], s.how)
	}
	s.survive()
	s.sleep(2 * time.Second) // longer than the timeout of an election
	s.survive()
}

// consume waits until both consumers have all records that were sent so far. They and the copiers were
// attached before the fault and still reach every node, so a node that cannot serve must send them away.
func (s *scene) consume() {
	sent := s.sent.Load()
	s.await("progress of the consumer at the leader", func() bool { return s.arrived[0].Load() >= sent })
	s.await("progress of the consumer in the rack of node 2", func() bool { return s.arrived[1].Load() >= sent })
}

// hang blocks the writes and syncs of a node, and calls during when the others take writes.
func (s *scene) hang(node int, during func()) {
	if err := s.disks[node].hang(); err != nil {
		s.skipped = err.Error()
		return
	}
	s.survive()
	during()
	s.disks[node].resume()
	if _, runs := s.pids()[node]; !runs {
		s.start(node)
	}
}

// revokeWithout keeps a node from the others until rights that it knows must have stopped working.
func (s *scene) revokeWithout(node int, down bool) {
	s.settle()
	if down {
		s.stop(syscall.SIGKILL, node)
	}
	s.cut(both(node, without(node)...)...)
	cutAt := s.history.now()
	s.await("a revocation", func() bool { return s.access.revokedSince(cutAt) })
	s.sleep(revokedMax)
	if down {
		s.start(node)
	}
	s.sleep(3 * time.Second)
	s.links.mend()
}

// without returns the other nodes.
func without(node int) []int { return []int{node%3 + 1, (node+1)%3 + 1} }

// wipe replaces a disk as the operator must: while all other nodes are in sync.
func (s *scene) wipe(node int, interrupt bool) {
	s.settle()
	s.stop(syscall.SIGKILL, node)
	s.must(os.RemoveAll(s.data(node)))
	s.survive()
	s.start(node)
	if interrupt {
		s.await("the first file of the node", func() bool {
			files, _ := os.ReadDir(s.data(node)) // it is missing at first
			return len(files) > 0
		})
		s.sleep(s.hold / 4)
		s.stop(syscall.SIGKILL, node)
		s.start(node)
	}
	s.settle()
}
