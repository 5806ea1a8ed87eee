package clustercmd

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cluster"
)

func TestProblems_SlowCopy(t *testing.T) {
	got := Problems(cluster.Status{Members: []cluster.MemberStatus{{Node: 1}, {Node: 2, SlowCopy: true}}})
	if len(got) != 1 || !strings.HasPrefix(got[0], "node 2 does not catch up") {
		t.Errorf("got %q", got)
	}
}

func TestSummary_LeaderWithoutAMajorityInSync(t *testing.T) {
	for leader, want := range map[int32]string{-1: "no leader with a majority", 2: "node 2 leads, but no majority is in sync"} {
		if got := Summary(cluster.Status{Leader: leader, Tolerates: -1}); got != want {
			t.Errorf("leader %d: got %q, want %q", leader, got, want)
		}
	}
}

// The nodes cannot repair what a founder has brought damaged, so the status must name the way out.
func TestProblems_DamageOnEveryNode(t *testing.T) {
	for damaged, wantAdvice := range []bool{false, true} {
		got := Problems(cluster.Status{Members: []cluster.MemberStatus{{Node: 1, Damaged: 1}, {Node: 2, Damaged: damaged}}})
		if strings.Contains(strings.Join(got, "\n"), "'oncelog repair'") != wantAdvice {
			t.Errorf("with %d damaged partitions on the second node, the problems are %q", damaged, got)
		}
	}
}

func TestProblems_OneProcedure(t *testing.T) {
	got := Problems(cluster.Status{Waiting: "node 1 waits; run 'oncelog cluster detach'", Members: []cluster.MemberStatus{{Node: 1, Damaged: 1}}})
	if strings.Count(strings.Join(got, "\n"), "cluster detach") != 1 {
		t.Errorf("got %q", got)
	}
}

func TestOlderNodes_NamesWhatKeepsTheLevelDown(t *testing.T) {
	members := []cluster.MemberStatus{{Node: 1, LevelMax: 4}, {Node: 2, LevelMax: 3, Version: "0.8.0"}}
	if got := olderNodes(cluster.Status{Members: members}); len(got) != 1 || !strings.HasPrefix(got[0], "node 2 runs 0.8.0") {
		t.Errorf("got %q", got)
	}
	if got := olderNodes(cluster.Status{Members: members[1:]}); got != nil {
		t.Errorf("got %q for nodes of one release", got)
	}
}
