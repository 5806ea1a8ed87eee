package txnsim

import (
	"flag"
	"testing"

	"github.com/oncelog/oncelog/internal/test/rig"
)

var runner = rig.NewRunner(flag.CommandLine, "txnsim", Run, (*Counts).add)

func init() { rig.ShareFlag(flag.CommandLine) }

func TestHistories(t *testing.T) { runner.Test(t, 300, 300) }
