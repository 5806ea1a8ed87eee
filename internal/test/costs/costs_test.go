package costs

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

var (
	update  = flag.Bool("costs.update", false, "rewrite "+recordFile)
	earlier = flag.String("costs.earlier", "", "the product is an earlier one: write its counts to this file, and print how they differ")
)

const (
	recordFile = "costs.txt"
	// attempts is how often a count must be wrong in a row before the test fails.
	attempts = 5
)

// A section is one operation with its rows.
type section struct {
	name string
	needs
	samples []*pair
	measure func(t *testing.T, p *sample) *counts // It returns nil if the release lacks the operation.
}

// pair has a shape at its usual size and at the larger one.
type pair [2]sample

func pairsOf(shapes ...shape) (pairs []*pair) {
	for _, s := range shapes {
		pairs = append(pairs, &pair{{shape: &s, size: s.usual}, {shape: &s, size: larger * s.usual}})
	}
	return pairs
}

func (s section) rows(p *pair) [2]row {
	return [2]row{{s.name, p[0].shape.name, p[0].size}, {s.name, p[1].shape.name, p[1].size}}
}

// sectionsOf returns all sections. The clusters that they start run until t ends.
func sectionsOf(t *testing.T) (sections []section) {
	ofStores, ofClusters := pairsOf(shapes...), pairsOf(mixed)
	for _, o := range operations {
		sections = append(sections, section{o.name, o.needs, ofStores, onSite(o, false)})
	}
	for _, o := range nodeOperations {
		sections = append(sections, section{o.name, o.needs, ofClusters, onSite(o, true)})
	}
	// These come last, because running clusters would add their allocations to the other rows.
	trios := map[*sample]*trio{}
	t.Cleanup(func() {
		for _, c := range trios {
			if err := c.close(); err != nil {
				t.Error(err)
			}
		}
	})
	for _, o := range clusterOperations {
		sections = append(sections, section{o.name, o.needs, ofClusters, func(t *testing.T, p *sample) (cost *counts) {
			err := catch(func() {
				if trios[p] == nil {
					trios[p] = &trio{}
					trios[p].start(p)
				}
				cost = new(trios[p].measure(o))
			})
			if err != nil {
				t.Fatalf("%s %d: %v", p.shape.name, p.size, err)
			}
			return cost
		}})
	}
	return sections
}

// onSite returns the function that counts an operation on a copy of a sample.
func onSite(o operation, isNode bool) func(*testing.T, *sample) *counts {
	return func(t *testing.T, p *sample) *counts {
		s := &site{disk: &disk{MemFS: p.files.KillClone()}, sample: p, isNode: isNode}
		inBubble(t, p, func() {
			time.Sleep(time.Until(p.closed) + 10*time.Minute)
			defer s.close()
			s.start()
			o.run(s)
		})
		return s.cost
	}
}

// inBubble calls f with a simulated clock and one processor. All pools are empty at first, and no collection empties
// them meanwhile, so the allocations depend on nothing that has run before.
func inBubble(t *testing.T, p *sample, f func()) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GC()
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		if err := catch(f); err != nil {
			t.Fatalf("%s %d: %v", p.shape.name, p.size, err)
		}
	})
}

func TestCosts(t *testing.T) {
	if *update && isRace {
		t.Fatal("allocations cannot be counted under the race detector: update the file without it")
	}
	text, err := os.ReadFile(recordFile)
	if err != nil {
		t.Fatal(err)
	}
	recorded, err := parseTable(string(text))
	if err != nil {
		t.Fatalf("%s: %v", recordFile, err)
	}
	sections, found := sectionsOf(t), table{}
	for _, s := range sections {
		t.Run(s.name, func(t *testing.T) {
			for _, p := range s.samples {
				switch {
				case *earlier != "":
					s.compare(t, p, recorded, found)
				case *update:
					s.record(t, p, recorded)
				default:
					s.judge(t, p, recorded)
				}
			}
		})
	}
	switch {
	case *earlier != "":
		err = os.WriteFile(*earlier, []byte(found.format(sections)), 0o644)
	case *update:
		err = os.WriteFile(recordFile, []byte(recorded.format(sections)), 0o644)
	case recorded.format(sections) != string(text):
		t.Errorf("%s has other operations, shapes or notes than the suite: run \"make costs\"", recordFile)
	}
	if err != nil {
		t.Error(err)
	}
}

// run returns the counts at both sizes, or false if the release lacks the operation.
func (s section) run(t *testing.T, p *pair) (costs [2]counts, ok bool) {
	for i := range p {
		if p[i].files == nil {
			inBubble(t, &p[i], p[i].build)
		}
		cost := s.measure(t, &p[i])
		if cost == nil {
			if *earlier == "" {
				t.Fatal("the operation has counted nothing")
			}
			return costs, false
		}
		costs[i] = *cost
	}
	return costs, true
}

// median returns the median of three runs.
func (s section) median(t *testing.T, p *pair) (costs [2]counts, ok bool) {
	var usual, large []counts
	for range 3 {
		if costs, ok = s.run(t, p); !ok {
			return costs, false
		}
		usual, large = append(usual, costs[0]), append(large, costs[1])
	}
	return [2]counts{pick(usual, 1), pick(large, 1)}, true
}

func (s section) growth(p *pair, costs [2]counts) verdict {
	return s.checkGrowth(p[0].shape.grows, costs[0], costs[1])
}

// judge makes both checks. The order of goroutines can still change a count a little, so it reports only the counts
// that are wrong in every attempt.
func (s section) judge(t *testing.T, p *pair, recorded table) {
	rows := s.rows(p)
	for _, r := range rows {
		if _, ok := recorded[r]; !ok {
			t.Fatalf("%s lacks the row %q: run \"make costs\"", recordFile, r)
		}
	}
	var growth verdict
	var changes [2]verdict
	var last string
	for attempt := range attempts {
		costs, _ := s.run(t, p)
		confirm := func(v *verdict, now verdict) {
			if attempt > 0 {
				now = now.confirm(*v)
			}
			*v = now
		}
		confirm(&growth, s.growth(p, costs))
		for i, r := range rows {
			confirm(&changes[i], s.checkChange(recorded[r], costs[i], changeMax))
		}
		if growth == (verdict{}) && changes == ([2]verdict{}) {
			if attempt > 0 {
				t.Logf("%s has needed %d attempts, because of %s", p[0].shape.name, attempt+1, last)
			}
			return
		}
		last = fmt.Sprintf("%q", []verdict{growth, changes[0], changes[1]})
	}
	s.reportGrowth(t, p, growth)
	for i, v := range changes {
		if v != (verdict{}) {
			t.Errorf("%s %d: %v. If that is intended, run \"make costs\".", rows[i].shape, rows[i].size, v)
		}
	}
}

func (s section) reportGrowth(t *testing.T, p *pair, v verdict) {
	if v != (verdict{}) {
		t.Errorf("%s from %d to %d: %v. Remove that growth, or declare it in the needs of the operation.", p[0].shape.name, p[0].size, p[1].size, v)
	}
}

// record puts the counts into the table. It keeps the rows that have hardly changed, so that a diff shows the others.
func (s section) record(t *testing.T, p *pair, recorded table) {
	costs, _ := s.median(t, p)
	s.reportGrowth(t, p, s.growth(p, costs))
	for i, r := range s.rows(p) {
		before, ok := recorded[r]
		if !ok || s.checkChange(before, costs[i], 1.05) != (verdict{}) {
			recorded[r] = costs[i]
		}
	}
}

// compare puts the counts of an earlier product into found. It prints where they grow too much, and where those of the
// file are over twice or under half as large.
func (s section) compare(t *testing.T, p *pair, recorded, found table) {
	costs, ok := s.run(t, p)
	rows := s.rows(p)
	if !ok {
		if p == s.samples[0] {
			fmt.Printf("absent then: %s\n", s.name)
		}
		return
	}
	if v := s.growth(p, costs); v != (verdict{}) {
		fmt.Printf("grew then:   %v: %v\n", rows[1], v)
	}
	for i, r := range rows {
		found[r] = costs[i]
		if v := s.checkChange(costs[i], recorded[r], 2); v != (verdict{}) {
			fmt.Printf("since then:  %v: %v\n", r, v)
		}
	}
}
