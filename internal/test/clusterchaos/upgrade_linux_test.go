package clusterchaos

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// TestUpgrade takes a cluster from an earlier release to this one while all clients work.
func TestUpgrade(t *testing.T) {
	if *oldCommand == "" {
		t.Skip("run make cluster-upgrade")
	}
	r := newRun(t)
	for _, node := range nodes {
		r.old[node].Store(true)
	}
	r.judge(r.play(func() {
		for _, step := range upgradeSteps {
			r.inflict(step)
		}
	}))
}

// The versions that a node can run.
const (
	oldVersion = true
	newVersion = false
)

// upgradeSteps are played in this order. A node that is copied is the only one of its version, so its
// source has the other version.
var upgradeSteps = []fault{
	{"the old nodes write, close segments and compact", func(s *scene) { s.sleep(8 * time.Second); s.survive() }},
	{"upgrade node 1, which leads", func(s *scene) { s.lead(1); s.replace(1, syscall.SIGTERM, newVersion) }},
	{"one new node: each leads", (*scene).leadEach},
	{"each program backs up a node of the other one", func(s *scene) { s.backUp(2, *command); s.backUp(1, *oldCommand) }},
	{"copy from an old node to an empty new one", func(s *scene) { s.lead(2); s.wipe(1, false) }},
	{"one new node: kill each while it leads", (*scene).killEach},
	{"upgrade node 2, which follows", func(s *scene) { s.lead(3); s.replace(2, syscall.SIGTERM, newVersion) }},
	{"two new nodes: each leads", (*scene).leadEach},
	{"copy from a new node to an empty old one", func(s *scene) { s.lead(1); s.wipe(3, false) }},
	{"two new nodes: kill each while it leads", (*scene).killEach},
	{"take node 2 back after a clean stop, and let it lead", func(s *scene) { s.lead(2); s.goBack(2, syscall.SIGTERM) }},
	{"upgrade node 2 after a kill", func(s *scene) { s.replace(2, syscall.SIGKILL, newVersion) }},
	{"upgrade node 3", func(s *scene) { s.replace(3, syscall.SIGTERM, newVersion) }},
	{"three new nodes: wipe node 3, and let each lead", func(s *scene) { s.wipe(3, false); s.leadEach() }},
	{"take node 3 back after a kill, and let it lead", func(s *scene) { s.lead(3); s.goBack(3, syscall.SIGKILL) }},
	{"upgrade node 3 again", func(s *scene) { s.replace(3, syscall.SIGTERM, newVersion) }},
	{"oncelog cluster upgrade", func(s *scene) {
		_, err := s.cluster("upgrade", nodes...)
		s.must(err)
		s.leadEach()
	}},
}

// replace restarts a node with a version of the program, as an operator does: while all are in sync.
func (s *scene) replace(node int, signal syscall.Signal, old bool) {
	s.settle()
	s.stop(signal, node)
	s.old[node].Store(old)
	s.survive()
	s.start(node)
	s.settle()
}

// backUp copies a node over the network with a program, and verifies the copy.
func (s *scene) backUp(node int, program string) {
	to := s.data(node) + ".backup"
	for _, args := range [][]string{
		{"backup", "--peer", address(portPeers, node), "--cluster-key", keyFile(s.dir), to},
		{"verify", to},
	} {
		if out, err := exec.CommandContext(s.ctx, program, args...).CombinedOutput(); err != nil {
			s.fail(fmt.Errorf("%s %v: %w\n%s", program, args, err, out))
		}
	}
	s.must(os.RemoveAll(to))
}

// goBack gives a node the old program, and reads from it what the new one has stored.
func (s *scene) goBack(node int, signal syscall.Signal) {
	s.replace(node, signal, oldVersion)
	s.leadAndRead(node)
}

func (s *scene) leadEach() {
	for _, node := range nodes {
		s.leadAndRead(node)
	}
}

// leadAndRead makes a node the leader, waits for a write, and reads all of its records for the checker.
func (s *scene) leadAndRead(node int) {
	s.lead(node)
	s.survive()
	s.seen = append(s.seen, s.read(topicNames))
}

func (s *scene) killEach() {
	for _, node := range nodes {
		s.lead(node)
		s.survive()
		s.restart(syscall.SIGKILL, node)
	}
}
