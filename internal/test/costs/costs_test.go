package costs

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var (
	update  = flag.Bool("costs.update", false, "rewrite "+recordFile)
	earlier = flag.String("costs.earlier", "", "the product is an earlier one: write its counts to this file, and print how they differ")
	isTwin  = flag.Bool("costs.twin", false, "internal: count the rows that the standard input names")
)

const (
	recordFile    = "costs.txt"
	explainedFile = "explained.txt"
	// attempts is how often a count must be wrong in a row before the test fails.
	attempts = 5
)

// A section is one operation with its rows.
type section struct {
	name string
	needs
	samples []*pair
	measure func(t *testing.T, p *sample) *counts // It returns nil if the release lacks the operation.
	twin    *twin                                 // nil if the statements are not counted, or if this process is the twin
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

func sectionNamed(sections []section, name string) section {
	return sections[slices.IndexFunc(sections, func(s section) bool { return s.name == name })]
}

func (s section) pairOf(shape string) *pair {
	return s.samples[slices.IndexFunc(s.samples, func(p *pair) bool { return p[0].shape.name == shape })]
}

// sectionsOf returns all sections. The processes and clusters that they start run until t ends.
func sectionsOf(t *testing.T) (sections []section) {
	ofStores, ofClusters := pairsOf(shapes...), pairsOf(mixed)
	var w *twin
	if !isRace && !testing.Short() && !*isTwin {
		w = newTwin(t)
	}
	for _, o := range operations {
		sections = append(sections, section{o.name, o.needs, ofStores, onSite(o, asLibrary), w})
	}
	for _, o := range brokerOperations {
		sections = append(sections, section{o.name, o.needs, ofStores, onSite(o, asBroker), w})
	}
	for _, o := range nodeOperations {
		sections = append(sections, section{o.name, o.needs, ofClusters, onSite(o, asNode), w})
	}
	sections = append(sections, codecSections(w)...)
	sections = append(sections, commandSections(t, w != nil)...)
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
		}, nil})
	}
	return sections
}

// onSite returns the function that counts an operation on a copy of a sample.
func onSite(o operation, r role) func(*testing.T, *sample) *counts {
	return func(t *testing.T, p *sample) *counts {
		s := &site{disk: &disk{MemFS: p.files.KillClone()}, sample: p, role: r}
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
	if *isTwin {
		serveAsTwin(t, sectionsOf(t))
		return
	}
	if *update && (isRace || testing.Short()) {
		t.Fatal("-race and -short leave out some counts: update the file without them")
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
	reasons, err := os.ReadFile(explainedFile)
	if err != nil {
		t.Fatal(err)
	}
	explained, err := parseExplanations(string(reasons), sections)
	if err != nil {
		t.Fatalf("%s: %v", explainedFile, err)
	}
	for _, s := range sections {
		t.Run(s.name, func(t *testing.T) {
			for _, p := range s.samples {
				switch {
				case *earlier != "":
					s.compare(t, p, s.recordedIn(t, p, recorded), explained, found)
				case *update:
					s.record(t, p, recorded)
				default:
					for _, complaint := range s.judge(t, p, s.recordedIn(t, p, recorded)) {
						t.Error(complaint)
					}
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

// count returns the counts of this process for one sample, or nil if the release lacks the operation.
func (s section) count(t *testing.T, p *sample) *counts {
	if p.files == nil {
		inBubble(t, p, p.build)
	}
	return s.measure(t, p)
}

// countWithTwin is count, and adds the counts that the twin takes meanwhile.
func (s section) countWithTwin(t *testing.T, r row, p *sample) *counts {
	instrumented := counts{statements: unknown, wakeups: unknown}
	if s.twin != nil {
		s.twin.ask(r)
	}
	cost := s.count(t, p)
	if s.twin != nil {
		s.twin.answer(&instrumented)
	}
	if cost != nil && cost[statements] == 0 { // A command has counted its own.
		cost[statements], cost[wakeups] = instrumented[statements], instrumented[wakeups]
	}
	return cost
}

// run returns the counts at both sizes, or false if the release lacks the operation.
func (s section) run(t *testing.T, p *pair) (costs [2]counts, ok bool) {
	for i, r := range s.rows(p) {
		var cost *counts
		if err := catch(func() { cost = s.countWithTwin(t, r, &p[i]) }); err != nil {
			t.Fatalf("%s %d: %v", r.shape, r.size, err)
		}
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

// persisting returns the complaints that check makes in every attempt, because the order of goroutines can still change a
// count a little. The first verdict is about the growth, and the others are about the two sizes.
func (s section) persisting(t *testing.T, p *pair, check func(costs [2]counts) [3]verdict) (v [3]verdict) {
	for attempt := range attempts {
		costs, _ := s.run(t, p)
		last := v
		v = check(costs)
		for i := range v {
			if attempt > 0 {
				v[i] = v[i].confirm(last[i])
			}
		}
		if v == ([3]verdict{}) {
			if attempt > 0 {
				t.Logf("%s has needed %d attempts, because of %q", p[0].shape.name, attempt+1, last)
			}
			break
		}
	}
	return v
}

// judge makes both checks, and returns what is wrong.
func (s section) judge(t *testing.T, p *pair, recorded [2]counts) (complaints []string) {
	v := s.persisting(t, p, func(costs [2]counts) [3]verdict {
		return [3]verdict{s.growth(p, costs), s.checkChange(recorded[0], costs[0], changeMax), s.checkChange(recorded[1], costs[1], changeMax)}
	})
	if v[0] != (verdict{}) {
		complaints = append(complaints, growthComplaint(p, v[0]))
	}
	for i, change := range v[1:] {
		if change != (verdict{}) {
			complaints = append(complaints, fmt.Sprintf("%s %d: %v. If that is intended, run \"make costs\".", p[i].shape.name, p[i].size, change))
		}
	}
	return complaints
}

func growthComplaint(p *pair, v verdict) string {
	return fmt.Sprintf("%s from %d to %d: %v. Remove that growth, or declare it in the needs of the operation.", p[0].shape.name, p[0].size, p[1].size, v)
}

// recordedIn returns the counts that the file has for both sizes.
func (s section) recordedIn(t *testing.T, p *pair, recorded table) (costs [2]counts) {
	for i, r := range s.rows(p) {
		c, ok := recorded[r]
		if !ok {
			t.Fatalf("%s lacks the row %q: run \"make costs\"", recordFile, r)
		}
		costs[i] = c
	}
	return costs
}

// record puts the counts into the table. It keeps the rows that have hardly changed, so that a diff shows the others.
func (s section) record(t *testing.T, p *pair, recorded table) {
	rows := s.rows(p)
	isCurrent := func(r row, now counts) bool {
		before, ok := recorded[r]
		return ok && s.checkChange(before, now, 1.05) == verdict{}
	}
	costs, _ := s.run(t, p)
	if !isCurrent(rows[0], costs[0]) || !isCurrent(rows[1], costs[1]) || s.growth(p, costs) != (verdict{}) {
		costs, _ = s.median(t, p)
	}
	if v := s.growth(p, costs); v != (verdict{}) {
		t.Error(growthComplaint(p, v))
	}
	for i, r := range rows {
		if !isCurrent(r, costs[i]) {
			recorded[r] = costs[i]
		}
	}
}

// compare puts the counts of an earlier product into found. It prints where they grow too much, and where those of the
// file are over twice or under half as large. It fails for a count that has doubled without an explanation.
func (s section) compare(t *testing.T, p *pair, now [2]counts, explained explanations, found table) {
	then, ok := s.run(t, p)
	rows := s.rows(p)
	if !ok {
		if p == s.samples[0] {
			fmt.Printf("absent then: %s\n", s.name)
		}
		return
	}
	if v := s.growth(p, then); v != (verdict{}) {
		fmt.Printf("grew then:   %v: %v\n", rows[1], v)
	}
	for i, r := range rows {
		found[r] = then[i]
		if v := s.checkChange(then[i], now[i], doubled); v != (verdict{}) {
			fmt.Printf("since then:  %v: %v\n", r, v)
		}
	}
	unexplained := func(then [2]counts) [3]verdict {
		return [3]verdict{{}, s.checkDoubling(then[0], now[0], explained[s.name]), s.checkDoubling(then[1], now[1], explained[s.name])}
	}
	if unexplained(then) == ([3]verdict{}) {
		return
	}
	v := s.persisting(t, p, unexplained)
	for i, rise := range v[1:] {
		if rise != (verdict{}) {
			t.Errorf("%s %d: %v. Remove that cost, or give its reason in %s.", p[i].shape.name, p[i].size, rise, explainedFile)
		}
	}
}
