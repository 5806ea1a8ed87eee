package queuesim

import (
	"flag"
	"testing"

	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
)

var runner = rig.NewRunner(flag.CommandLine, "queuesim", Run, (*Counts).add)

func init() {
	rig.PortionFlag(flag.CommandLine)
	rig.OverlapFlag(flag.CommandLine)
}

func TestHistories(t *testing.T) {
	n := sample.Size[int64](300, 20)
	runner.Test(t, n, n)
}
