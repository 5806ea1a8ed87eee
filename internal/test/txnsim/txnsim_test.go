package txnsim

import (
	"flag"
	"testing"

	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
)

var runner = rig.NewRunner(flag.CommandLine, "txnsim", Run, (*Counts).add)

func init() {
	rig.PortionFlag(flag.CommandLine)
	rig.OverlapFlag(flag.CommandLine)
}

func TestHistories(t *testing.T) {
	n := sample.Size[int64](300, 100)
	runner.Test(t, n, n)
}

// TestHistories_Unclaimed plays a history whose bucket fails until the store is closed for the last time.
func TestHistories_Unclaimed(t *testing.T) {
	if v := runner.Replay(5800488404375934504); v != nil {
		t.Fatal(v.What)
	}
}

// TestHistories_WrongLastOffset plays a history in which a power loss is followed by a wrong base offset in the last
// synced batch of a compacted partition. Every start must refuse that partition.
func TestHistories_WrongLastOffset(t *testing.T) {
	if v := runner.Replay(1861726234274373687); v != nil {
		t.Fatal(v.What)
	}
}
