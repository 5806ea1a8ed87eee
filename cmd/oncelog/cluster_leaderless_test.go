package main

import (
	"bytes"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// siteWithOrders returns three nodes, the first of which knows the topic orders with two partitions.
func siteWithOrders(t *testing.T) *site {
	s := newSite(t)
	for node := 1; node <= 3; node++ {
		s.serve(node, threeNodes)
	}
	s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
	s.want(0, "created", "topic create orders --partitions 2 --server HOST:19091")
	s.page(1, "", "orders")
	return s
}

// loseMajority kills the nodes 2 and 3, and waits until node 1 has noticed it.
func (s *site) loseMajority() {
	s.stop(2, syscall.SIGKILL)
	s.stop(3, syscall.SIGKILL)
	s.page(1, "health", "^503")
}

func TestCluster_TopicListWithoutLeader(t *testing.T) {
	sample.Slow(t)
	s := siteWithOrders(t)
	s.want(0, `^TOPIC.*\norders +2 +3 `, "topic list --server HOST:19091")

	const outdated = `(?s)may be outdated.*\norders +2 +3 `
	s.loseMajority()
	s.want(0, outdated, "topic list --timeout 2m --server HOST:19091")
	s.want(0, outdated, "topic list --server HOST:19092,HOST:19091,HOST:19093")

	// Scripts repeat the command to wait for a cluster, so it fails while a node has met no other.
	s.stop(1, syscall.SIGKILL)
	s.serve(1, threeNodes)
	s.want(2, "until it has found a leader", "topic list --server HOST:19091")
}

func TestCluster_ConsumeWaitsForALeader(t *testing.T) {
	sample.Slow(t)
	s := siteWithOrders(t)
	s.produce(1, "apples")
	s.loseMajority()

	const consume = "consume --topic orders --format %v --server HOST:19091 --timeout "
	var out bytes.Buffer
	status := make(chan int, 1)
	go func() { status <- run(s.expand(consume+"2m"), &out, &out) }()
	s.want(2, `did not answer within 3s \(--timeout\)`, consume+"3s")

	s.serve(2, threeNodes)
	if got := <-status; got != 0 || !strings.Contains(out.String(), "apples") {
		t.Errorf("after the majority has returned, consume ends with the status %d:\n%s", got, &out)
	}
}
