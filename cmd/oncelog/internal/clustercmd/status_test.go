package clustercmd

import (
	"testing"

	"github.com/oncelog/oncelog/cluster"
)

func TestSummary_LeaderWithoutAMajorityInSync(t *testing.T) {
	for leader, want := range map[int32]string{-1: "no leader with a majority", 2: "node 2 leads, but no majority is in sync"} {
		if got := Summary(cluster.Status{Leader: leader, Tolerates: -1}); got != want {
			t.Errorf("leader %d: got %q, want %q", leader, got, want)
		}
	}
}
