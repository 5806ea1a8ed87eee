package bench

import (
	"errors"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	cases "github.com/oncelog/oncelog/internal/test/sample"
)

// knownGrowth has the costs that grow faster than they should, and are known to.
var knownGrowth = map[string]Growth{
	"scale/another-topic/allocated": GrowthLinear,
	"scale/another-topic/written":   GrowthLinear,
}

// allocatesTooMuch reports whether a row is about allocated bytes, and those grow faster than is allowed or known.
func allocatesTooMuch(row Row) bool {
	return strings.HasSuffix(row.ID, "/allocated") && !*row.Holds && growthOf(*row.Measured) > knownGrowth[row.ID]
}

// TestScale_Growth checks by counting that no cost grows faster with the size of the work than
// it should. Time and processor time do not count.
func TestScale_Growth(t *testing.T) {
	cases.Slow(t)
	if cases.IsRace {
		t.Skip("the race detector allocates")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // pools allocate a buffer for each processor
	space := workspace(t)
	synctest.Test(t, func(t *testing.T) { // background work comes at the same point of each run
		r, err := Scale(t.Context(), space, ScaleConfig{divide: 2})
		if err == nil && slices.ContainsFunc(r.Rows, allocatesTooMuch) {
			// On a busy machine, goroutines are preempted while they hold a pooled buffer, so the next one allocates
			// another. Scale takes the least of its rounds, which keeps only the growth that all of them show.
			r, err = Scale(t.Context(), space, ScaleConfig{divide: 2, Rounds: 4})
		}
		if err != nil {
			t.Fatal(err)
		}
		if want := len(ScaleWorks()) * len(CostNames()); len(r.Rows) != want {
			t.Fatalf("%d rows, want %d", len(r.Rows), want)
		}
		known := maps.Clone(knownGrowth)
		for _, row := range r.Rows {
			delete(known, row.ID)
			cost := row.ID[strings.LastIndex(row.ID, "/")+1:]
			if cost == "time" || cost == "processor" || cost == "held" {
				continue
			}
			if growth := growthOf(*row.Measured); !*row.Holds && growth > knownGrowth[row.ID] {
				t.Errorf("%s (%s): %s, exponent %.2f, want %s", row.ID, row.What, growth, *row.Measured, row.Goal)
			} else if *row.Holds && knownGrowth[row.ID] > 0 {
				t.Logf("%s is as it should be now: remove it from knownGrowth", row.ID)
			}
		}
		if len(known) > 0 {
			t.Errorf("no rows for %v", known)
		}
	})
}

// TestScale_NoticesQuadratic checks that work whose costs grow with the square of its size is
// reported, for each cost that is counted.
func TestScale_NoticesQuadratic(t *testing.T) {
	m := &scaleMeter{labels: t.Context(), config: &ScaleConfig{}, workspace: workspace(t), results: map[string]map[int]*Result{}}
	dir, err := m.directory()
	if err != nil {
		t.Fatal(err)
	}
	f, err := m.files.OpenFile(dir, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var kept [][]byte
	for _, n := range []int{30, 100} {
		err := m.measure("work", n, n, func() error {
			for range n * n {
				b := make([]byte, 1000)
				kept = append(kept, b)
				_, err := f.WriteAt(b, 0)
				if err == nil {
					_, err = f.ReadAt(b, 0)
				}
				if err := errors.Join(err, f.Datasync()); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	r := &Report{}
	r.addScaled(&scaledWork{"work", "work", "thing", GrowthLinear, GrowthLinear}, []int{30, 100}, m.results["work"])
	for _, row := range r.Rows {
		if strings.HasSuffix(row.ID, "/time") || strings.HasSuffix(row.ID, "/processor") {
			continue
		}
		if *row.Holds || *row.Measured < 1.6 || *row.Measured > 2.1 {
			t.Errorf("%s: exponent %.2f, holds %t", row.ID, *row.Measured, *row.Holds)
		}
	}
	if len(kept) == 0 || m.results["work"][100].Cost(costWritten) != 100*1000 {
		t.Errorf("costs %v", m.results["work"][100].Costs)
	}
}

// TestGrowthOf checks the words at both sides of their limits.
func TestGrowthOf(t *testing.T) {
	for _, c := range []struct {
		name  string
		cost  func(n float64) float64
		want  Growth
		small int
	}{
		{"constant", func(float64) float64 { return 1e6 }, GrowthConstant, 300},
		{"logarithm", math.Log2, GrowthConstant, 300},
		{"root", math.Sqrt, GrowthSublinear, 300},
		{"linear", func(n float64) float64 { return n }, GrowthLinear, 300},
		{"sorting", func(n float64) float64 { return n * math.Log2(n) }, GrowthLinear, 300},
		{"3/2", func(n float64) float64 { return n * math.Sqrt(n) }, GrowthSuperlinear, 300},
		{"square", func(n float64) float64 { return n * n }, GrowthQuadratic, 300},
		{"cube", func(n float64) float64 { return n * n * n }, GrowthQuadratic, 300},
	} {
		const many = 1e9 // so that nothing is negligible
		x := exponent(costWritten, c.small, 1000, many*c.cost(float64(c.small)), many*c.cost(1000))
		if got := growthOf(x); got != c.want {
			t.Errorf("%s: %s (%.2f), want %s", c.name, got, x, c.want)
		}
	}
	if x := exponent(costCalls, 300, 1000, 0, 2); growthOf(x) != GrowthConstant {
		t.Errorf("two calls are growth: %.2f", x)
	}
}

// TestCountingFS checks the counts of a store on a file system that was counted by hand.
func TestCountingFS(t *testing.T) {
	c := newCountingFS(oncelog.NewMemFS())
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(makeDirs(c, "a/b")) // a: Stat, Mkdir; b: Stat, Mkdir; the root: Stat
	f, err := c.OpenFile("a/b/file", os.O_RDWR|os.O_CREATE, 0o644)
	check(err)
	_, err = f.WriteVAt([][]byte{make([]byte, 10), make([]byte, 20)}, 0)
	check(err)
	_, err = f.WriteAt(make([]byte, 5), 30)
	check(err)
	_, err = f.ReadAt(make([]byte, 7), 0)
	check(err)
	check(f.Sync())
	check(f.Datasync())
	check(f.Close())
	check(c.SyncDir("a/b"))
	entries, err := c.ReadDir("a/b")
	check(err)
	got := []int64{c.calls.Load(), c.read.Load(), c.written.Load(), c.flushes.Load()}
	if want := []int64{5 + 8, 7 + 4, 35, 3}; !slices.Equal(got, want) || len(entries) != 1 {
		t.Errorf("calls, read, written, flushes: %v, want %v", got, want)
	}
}

func TestScaleConfig(t *testing.T) {
	for name, c := range map[string]struct {
		config ScaleConfig
		want   string
	}{
		"all":     {ScaleConfig{}, ""},
		"one":     {ScaleConfig{Only: []string{"verify"}, Times: 10}, ""},
		"unknown": {ScaleConfig{Only: []string{"verify", "nothing"}}, `"nothing" is not measured, want some of create-topic `},
		"times":   {ScaleConfig{Times: -1}, "sizes times -1"},
	} {
		e, err := c.config.Estimate()
		switch {
		case c.want == "" && (err != nil || e.Disk <= 0 || e.Time <= 0):
			t.Errorf("%s: %v, %v", name, e, err)
		case c.want != "" && (!errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// TestCompare_Costs checks that counted costs are compared without a test of significance, and
// that neither background work nor a few more calls are a difference.
func TestCompare_Costs(t *testing.T) {
	report := func(written, calls float64) *Report {
		return &Report{Results: []Result{{Name: "scale/transaction/partitions=100", Side: "engine", Metric: unitEach, Samples: []float64{1}, Ops: []int64{1000},
			Costs: map[Metric][]float64{costWritten: {written}, costCalls: {calls}, costProcessor: {written}}}}}
	}
	for _, c := range []struct {
		a, b *Report
		want []Verdict // of the time, the bytes written and the calls
	}{
		{report(1000, 1), report(1050, 1), []Verdict{Unknown, Same, Same}},
		{report(1000, 1), report(1200, 1.005), []Verdict{Unknown, Worse, Same}},
		{report(1000, 1), report(500, 0), []Verdict{Unknown, Better, Better}},
		{report(0, 1), report(500, 2), []Verdict{Unknown, Worse, Worse}},
	} {
		d, err := Compare(c.a, c.b)
		if err != nil {
			t.Fatal(err)
		}
		var got []Verdict
		for _, one := range d.Differences {
			got = append(got, one.Verdict)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("verdicts %v, want %v", got, c.want)
		}
	}
}
