package kill

import (
	"cmp"
	"os"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/chance"
)

// TestPipeline kills processes that consume, transform and produce, and checks that every
// record was processed exactly once.
func TestPipeline(t *testing.T) {
	parent, kills, seed := *dirFlag, cmp.Or(*roundsFlag, pipelineKillsDefault), *seedFlag
	if parent == "" {
		parent = t.TempDir()
	}
	if seed == 0 {
		seed = chance.Source(t).Uint64N(1 << 32)
	}
	t.Logf("%d kills, from seed %d on, in %s", kills, seed, parent)
	begin := time.Now()
	var total pipelineCounts
	for left := kills; left > 0; seed++ {
		rounds := min(left, killsOfALife)
		l, err := newPipelineLife(parent, seed)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.live(t.Context(), rounds); err != nil {
			t.Fatalf("%v\nlevels %q; files are in %s\nto repeat it, with other timing:\n  go test -tags invariants ./internal/test/kill -v -run TestPipeline -kill.rounds=%d -kill.seed=%d -kill.dir=DIR",
				err, levels[levelOf(seed)].name, l.home, rounds, seed)
		}
		if err := os.RemoveAll(l.home); err != nil {
			t.Fatal(err)
		}
		left -= rounds
		total.add(&l.counts)
		f := total.figures
		t.Logf("%v: seed %d, %s: %d of %d kills (%d while recovering, %d while closing, %d on the direct path; %d left ongoing transactions), %d clean stops; records: %d in, %d done, %d lost, %d doubled, %d at read_uncommitted; transactions: %d acknowledged, %d given up",
			time.Since(begin).Round(time.Second), seed, levels[levelOf(seed)].name, total.kills, kills, total.recovering, total.closing, total.direct, total.undecided, total.stops,
			f.In, f.Committed, f.Lost, f.Doubled, f.Uncommitted, f.Acked, f.GivenUp)
	}
	for i, n := range total.level {
		t.Logf("%d kills at %s", n, levels[i].name)
	}
	if kills >= killsOfALife {
		for what, n := range map[string]int{
			"kills while recovering": total.recovering, "kills while closing": total.closing, "kills on the direct path": total.direct,
			"kills that left ongoing transactions": total.undecided, "acknowledged": total.figures.Acked, "given up": total.figures.GivenUp,
			"records": int(total.figures.In), "records of transactions that were not committed": int(total.figures.Uncommitted - total.figures.Committed),
		} {
			if n == 0 {
				t.Errorf("%s: none in %d kills", what, kills)
			}
		}
	}
}

func (c *pipelineCounts) add(o *pipelineCounts) {
	c.killCounts.add(o.killCounts)
	c.undecided += o.undecided
	for i, n := range o.level {
		c.level[i] += n
	}
	f, g := &c.figures, &o.figures
	f.In += g.In
	f.Offsets += g.Offsets
	f.Committed += g.Committed
	f.Uncommitted += g.Uncommitted
	f.Lost += g.Lost
	f.Doubled += g.Doubled
	f.GivenUp += g.GivenUp
	f.Acked += g.Acked
}
