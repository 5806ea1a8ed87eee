package clusterchaos

import (
	"math/rand/v2"
	"os"
	"syscall"
	"time"
)

// scene is one fault while it happens.
type scene struct {
	*run
	leader, follower, third int
	how                     cut
	hold                    time.Duration
	outage                  time.Duration // set by survive
}

// fault begins and ends with all nodes running and all links whole.
type fault struct {
	name string
	play func(s *scene)
}

var (
	isolateLeader = fault{"cut off the leader, both ways", func(s *scene) { s.sever(both(s.leader, s.follower, s.third)...) }}

	faults = []fault{
		{"kill the leader", func(s *scene) { s.restart(syscall.SIGKILL, s.leader) }},
		{"kill the leader until the chain goes on", (*scene).killForLong},
		{"kill a follower", func(s *scene) { s.restart(syscall.SIGKILL, s.follower) }},
		{"stop the leader cleanly", func(s *scene) { s.restart(syscall.SIGTERM, s.leader) }},
		{"kill two", func(s *scene) { s.blackout(s.leader, s.follower) }},
		{"kill all three at once", func(s *scene) { s.blackout(nodes...) }},
		{"kill all while one lags; the leader stays down", (*scene).blackoutBehind},
		{"pause the leader", func(s *scene) { s.pause(s.leader) }},
		{"pause a follower", func(s *scene) { s.pause(s.follower) }},
		isolateLeader,
		{"cut off a follower, both ways", func(s *scene) { s.sever(both(s.follower, s.leader, s.third)...) }},
		{"cut one link of the leader, both ways", func(s *scene) { s.sever(both(s.leader, s.follower)...) }},
		{"cut one way: from the leader", func(s *scene) { s.sever([2]int{s.leader, s.follower}, [2]int{s.leader, s.third}) }},
		{"cut one way: to the leader", func(s *scene) { s.sever([2]int{s.follower, s.leader}, [2]int{s.third, s.leader}) }},
		{"cut one way: to a follower", func(s *scene) { s.sever([2]int{s.leader, s.follower}, [2]int{s.third, s.follower}) }},
		{"wipe the leader", func(s *scene) { s.wipe(s.leader, false) }},
		{"wipe a follower", func(s *scene) { s.wipe(s.follower, false) }},
		{"wipe a follower, and kill it while it joins", func(s *scene) { s.wipe(s.follower, true) }},
		{"move the lead", func(s *scene) { s.lead(s.follower); s.survive() }},
	}
)

// both returns the links between a node and others, in both directions.
func both(node int, others ...int) (list [][2]int) {
	for _, other := range others {
		list = append(list, [2]int{node, other}, [2]int{other, node})
	}
	return list
}

// torment plays all faults in a random order, and again, until each was played and the time is over.
func (r *run) torment(random *rand.Rand, deck []fault, length time.Duration) {
	for played, end := 0, time.Now().Add(length); ; {
		for _, i := range random.Perm(len(deck)) {
			if r.ctx.Err() != nil || played >= len(deck) && time.Now().After(end) {
				return
			}
			if random.IntN(2) == 0 { // else the fault meets nodes that recover from the last one
				r.settle()
			}
			s := &scene{run: r, how: []cut{stalled, reset, muted}[random.IntN(3)], hold: time.Duration(random.IntN(2500)) * time.Millisecond}
			leader, term := r.leader()
			step := 1 + random.IntN(2)
			s.leader, s.follower, s.third = leader, (leader+step-1)%3+1, (leader+2*step-1)%3+1
			r.note("%s (term %d, leader %d, follower %d, links %s, for %v)", deck[i].name, term, s.leader, s.follower, s.how, s.hold)
			deck[i].play(s)
			r.outages[deck[i].name] = append(r.outages[deck[i].name], s.outage)
			played++
		}
	}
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

func (s *scene) sever(list ...[2]int) {
	for _, link := range list {
		s.links.set(link[0], link[1], s.how)
	}
	s.survive()
	s.sleep(2 * time.Second) // longer than the timeout of an election
	s.survive()
	s.links.mend()
}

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
