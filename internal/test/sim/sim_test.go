package sim

import (
	"flag"
	"testing"

	"github.com/oncelog/oncelog/internal/test/rig"
)

var runner = rig.NewRunner(flag.CommandLine, "sim", Run, (*Counts).add)

func init() { rig.ShareFlag(flag.CommandLine) }

func TestHistories(t *testing.T) {
	fixed, random := int64(1000), int64(2000)
	if raceDetector {
		fixed, random = fixed/20, random/20
	}
	runner.Test(t, fixed, random)
}
