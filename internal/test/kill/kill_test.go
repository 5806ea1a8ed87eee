package kill

import (
	"cmp"
	"flag"
	"os"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/test/rig"
)

var (
	roundsFlag = flag.Int("kill.rounds", 0, "number of processes to kill (default: a few)")
	seedFlag   = flag.Uint64("kill.seed", 0, "seed of the first life, increased by 1 for each further one; 0: random")
	dirFlag    = flag.String("kill.dir", "", "parent of the data directories, on the file system to test; the directory of a failed life is kept (default: a temporary directory, which is removed)")
)

// Default numbers of kills.
const (
	killsDefault         = 10
	pipelineKillsDefault = 6
)

// killsOfALife is the number of kills in a life. The next life has an empty directory and
// another workload.
const killsOfALife = 10

// lifeKinds is the number of lives in a row that have all sizes of segments, and so a large batch.
// Every other kind of event occurs in each whole life.
const lifeKinds = 3

func TestMain(m *testing.M) {
	rig.PortionFlag(flag.CommandLine)
	rig.OverlapFlag(flag.CommandLine)
	if what := os.Getenv(childEnv); what != "" {
		os.Exit(runChild(what))
	}
	os.Exit(m.Run())
}

// TestKill kills processes that append, and checks that nothing acknowledged is lost.
func TestKill(t *testing.T) {
	parent := *dirFlag
	if parent == "" {
		parent = t.TempDir()
	}
	seed := *seedFlag
	if seed == 0 {
		seed = chance.Source(t).Uint64N(1 << 32)
	}
	kills := cmp.Or(*roundsFlag, killsDefault)
	t.Logf("%d kills, from seed %d on, in %s", kills, seed, parent)
	begin := time.Now()
	var total counts
	var sum tally
	for left := kills; left > 0; seed++ {
		rounds := min(left, killsOfALife)
		l, err := newLife(parent, seed)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.live(t.Context(), rounds); err != nil {
			t.Fatalf("%v\nfiles are in %s\nto repeat it, with other timing:\n  go test -tags invariants ./internal/test/kill -v -run TestKill -kill.rounds=%d -kill.seed=%d -kill.dir=DIR",
				err, l.home, rounds, seed)
		}
		if err := os.RemoveAll(l.home); err != nil {
			t.Fatal(err)
		}
		left -= rounds
		total.add(l.counts)
		sum.add(l.known.tally)
		t.Logf("%v: seed %d: %d of %d kills (%d while recovering, %d while closing, %d on the direct path), %d clean stops; appends: %d acknowledged, all there; of others %d there whole, %d not; %.1f MB",
			time.Since(begin).Round(time.Second), seed, total.kills, kills, total.recovering, total.closing, total.direct, total.stops,
			sum.acked, sum.unanswered, sum.lost, float64(sum.bytes)/1e6)
	}
	t.Logf("%+v %+v", total, sum)
	if kills >= killsOfALife {
		for what, n := range map[string]int{
			"kills while recovering": total.recovering, "kills while closing": total.closing, "kills on the direct path": total.direct,
			"clean stops": total.stops, "acknowledged": sum.acked, "not acknowledged, and there": sum.unanswered, "not acknowledged, and lost": sum.lost,
			"published, and lost": sum.unordered, "deleted records": int(sum.deleted),
			"segments rolled": total.rolls, "checkpoints": total.checkpoints, "appends that waited for memory": total.waits,
			"turns of the journal": total.turns, "openings that sync behind": total.behind,
		} {
			if n == 0 {
				t.Errorf("%s: none in %d kills", what, kills)
			}
		}
	}
	if kills >= lifeKinds*killsOfALife && sum.large == 0 {
		t.Errorf("large batches: none in %d kills", kills)
	}
}

func (c *counts) add(o counts) {
	c.killCounts.add(o.killCounts)
	c.behind += o.behind
	c.rolls += o.rolls
	c.checkpoints += o.checkpoints
	c.waits += o.waits
	c.turns += o.turns
}

func (t *tally) add(o tally) {
	t.acked += o.acked
	t.unanswered += o.unanswered
	t.lost += o.lost
	t.unordered += o.unordered
	t.large += o.large
	t.deleted += o.deleted
	t.bytes += o.bytes
}
