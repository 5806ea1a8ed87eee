package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// ScaleProfile is the profile of the reports of Scale.
const ScaleProfile = "scale"

// ScaleConfig configures Scale.
type ScaleConfig struct {
	Only   []string // of ScaleWorks; none: all
	Times  int      // multiplies the sizes of the work; 0: 1
	Rounds int      // 0: 1
	// FS is the file system of the stores: the machine's, or one in memory. nil: in memory.
	FS       oncelog.FS
	Progress func(string) // as in Config

	divide int // of tests: divides the sizes; 0: 1
}

// scaledWork is work whose cost should grow with its size, or not at all.
type scaledWork struct {
	name string
	what string
	unit string // what its size counts
	most Growth // allowed
	held Growth // allowed for the memory that is allocated and held, if that is less
}

// setting has the works that are measured on the same stores, and their sizes.
type setting struct {
	sizes [3]int
	time  time.Duration // that a round takes, approximately
	disk  int64         // that a unit of the largest size takes, at most
	works []scaledWork
	run   func(ctx context.Context, m *scaleMeter, sizes []int) error
}

// settings returns all settings.
func settings() []setting {
	return []setting{
		{[3]int{100, 300, 1000}, 25 * time.Second, 128 << 10, partitionWorks, eachSize(scalePartitions)},
		{[3]int{50, 150, 500}, 10 * time.Second, 128 << 10, topicWorks, scaleTopics},
		{[3]int{200, 600, 2000}, 15 * time.Second, 64 << 10, segmentWorks, eachSize(scaleSegments)},
		{[3]int{10_000, 30_000, 100_000}, 5 * time.Second, 4 << 10, stateWorks, scaleState},
	}
}

// eachSize returns a function that calls run for each size.
func eachSize(run func(ctx context.Context, m *scaleMeter, n int) error) func(context.Context, *scaleMeter, []int) error {
	return func(ctx context.Context, m *scaleMeter, sizes []int) error {
		for _, n := range sizes {
			if err := errors.Join(run(ctx, m, n), m.remove()); err != nil {
				return err
			}
		}
		return nil
	}
}

// ScaleWorks returns the names of the works that Scale measures.
func ScaleWorks() []string {
	var names []string
	for _, s := range settings() {
		for _, w := range s.works {
			names = append(names, w.name)
		}
	}
	return names
}

// selected returns the settings that have the requested works, with the requested sizes.
func (c *ScaleConfig) selected() ([]setting, error) {
	for _, name := range c.Only {
		if !slices.Contains(ScaleWorks(), name) {
			return nil, fmt.Errorf("%w: %q is not measured, want some of %s", ErrInvalidConfig, name, strings.Join(ScaleWorks(), " "))
		}
	}
	if c.Times < 0 || c.Times > 1000 || c.Rounds < 0 || c.Rounds > roundsMax {
		return nil, fmt.Errorf("%w: sizes times %d, %d rounds; want 1 to 1000, and 1 to %d", ErrInvalidConfig, c.Times, c.Rounds, roundsMax)
	}
	var found []setting
	for _, s := range settings() {
		if !slices.ContainsFunc(s.works, func(w scaledWork) bool { return c.wants(w.name) }) {
			continue
		}
		for i := range s.sizes {
			s.sizes[i] = s.sizes[i] * max(c.Times, 1) / max(c.divide, 1)
		}
		found = append(found, s)
	}
	return found, nil
}

func (c *ScaleConfig) wants(name string) bool {
	return len(c.Only) == 0 || slices.Contains(c.Only, name)
}

// Estimate returns the disk space that Scale needs at most, and its approximate duration. The
// error is ErrInvalidConfig.
func (c ScaleConfig) Estimate() (Estimate, error) {
	found, err := c.selected()
	var e Estimate
	for i := range found {
		s := &found[i]
		e.Disk = max(e.Disk, storeBytes+3*int64(s.sizes[2])*s.disk)
		e.Time += time.Duration(max(c.Rounds, 1)*max(c.Times, 1)) * s.time
	}
	return e, err
}

// Scale measures what work of three sizes costs, and how each cost grows. The report has a
// result for each work and size, with its costs for each unit of the work, and a row for each
// cost, with the exponent of its growth between the two larger sizes. Errors are those of Run.
func Scale(ctx context.Context, w *Workspace, c ScaleConfig) (*Report, error) {
	r := &Report{Started: time.Now(), Profile: ScaleProfile}
	found, err := c.selected()
	if err != nil {
		return r, err
	}
	estimate, _ := c.Estimate() // checked
	if err := w.Check(estimate.Disk); err != nil {
		return r, err
	}
	if r.Machine, err = ThisMachine(ctx, w); err != nil {
		return r, err
	}
	m := &scaleMeter{labels: ctx, config: &c, workspace: w, results: map[string]map[int]*Result{}}
	for range max(c.Rounds, 1) {
		for i := range found {
			if err == nil {
				err = errors.Join(found[i].run(ctx, m, found[i].sizes[:]), m.remove())
			}
		}
	}
	if ctx.Err() != nil {
		r.Interrupted, err = true, ctx.Err()
	}
	for i := range found {
		for _, work := range found[i].works {
			if c.wants(work.name) {
				r.addScaled(&work, found[i].sizes[:], m.results[work.name])
			}
		}
	}
	return r, err
}

// scaleMeter measures works and collects their costs.
type scaleMeter struct {
	labels    context.Context // has the labels for profiles that apply between the works
	config    *ScaleConfig
	workspace *Workspace
	results   map[string]map[int]*Result // by work and size

	dir   string // of the present stores; "": none
	files countingFS
	made  int
}

// directory returns a new directory for a store.
func (m *scaleMeter) directory() (string, error) {
	if m.dir == "" {
		dir, err := m.workspace.NewDir()
		if err != nil {
			return "", err
		}
		files := m.config.FS
		if files == nil {
			files = oncelog.NewMemFS()
		}
		m.dir, m.files = dir, newCountingFS(files)
	}
	m.made++
	return filepath.Join(m.dir, fmt.Sprintf("store-%d", m.made)), makeDirs(m.files.FS, m.dir)
}

// memoryFile is the size of journal and mapped file of a store in memory, where they cost as
// much as the rest.
const memoryFile = 8 << 20

// options returns the default options of a store, on the counted file system.
func (m *scaleMeter) options() oncelog.Options {
	o := oncelog.Options{FS: m.files}
	if _, ok := m.files.FS.(*oncelog.MemFS); ok {
		o.JournalBytes, o.TailBytes = memoryFile, memoryFile
	}
	return o
}

// remove removes the present stores, which are closed.
func (m *scaleMeter) remove() error {
	m.dir = ""
	return m.workspace.removeTrials()
}

// measure adds what a call costs to the results of a work of size n. units is the number of
// units that the call works on. If the work is not wanted, measure only calls.
func (m *scaleMeter) measure(work string, n, units int, call func() error) error {
	if !m.config.wants(work) {
		return call()
	}
	if m.config.Progress != nil {
		m.config.Progress(fmt.Sprintf("scale: %s: %d", work, n))
	}
	before := processorsNow()
	var c costs
	err := inStage(m.labels, work, func() (err error) {
		c, err = measureCosts(m.files.fileCounts, call)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s, size %d: %w", work, n, err)
	}
	if m.results[work] == nil {
		m.results[work] = map[int]*Result{}
	}
	r := m.results[work][n]
	if r == nil {
		r = &Result{Side: "engine", Metric: unitEach, Costs: map[Metric][]float64{}}
		m.results[work][n] = r
	}
	r.Rounds++
	r.Ops, r.Bytes = append(r.Ops, int64(units)), append(r.Bytes, 0)
	r.Seconds = append(r.Seconds, c[costTime]/1e9)
	r.Others = append(r.Others, processorsNow().othersSince(before))
	r.Samples = append(r.Samples, c[costTime]/1e3/float64(units))
	for cost, total := range c {
		r.Costs[cost] = append(r.Costs[cost], total/float64(units))
	}
	return nil
}

// unitEach is the time for each unit of a work.
const unitEach Metric = "µs each"

// addScaled adds the results of a work, and a row for each of its costs.
func (r *Report) addScaled(w *scaledWork, sizes []int, results map[int]*Result) {
	for _, n := range sizes {
		if one := results[n]; one != nil {
			one.Name, one.Measured = fmt.Sprintf("scale/%s/%ss=%d", w.name, w.unit, n), spreadOf(one.Samples)
			r.Results = append(r.Results, *one)
		}
	}
	small, large := results[sizes[len(sizes)-2]], results[sizes[len(sizes)-1]]
	for _, cost := range CostNames() {
		row := Row{ID: "scale/" + w.name + "/" + strings.ReplaceAll(cost.Name, " ", "-"), What: w.what, Metric: exponentOf, Interrupted: large == nil}
		most := w.most
		if cost.Metric == costHeld || cost.Metric == costAllocated {
			most = min(most, w.held)
		}
		judged := cost.Metric != costTime // what others do on the machine shows there
		if row.Goal = most.String(); most == GrowthLinear {
			row.Goal = "at most linear"
		}
		if !judged {
			row.Goal = ""
		}
		if large != nil {
			// The smallest sample was disturbed least.
			total := func(one *Result) float64 { return slices.Min(one.Costs[cost.Metric]) * float64(one.Ops[0]) }
			x := exponent(cost.Metric, sizes[len(sizes)-2], sizes[len(sizes)-1], total(small), total(large))
			row.Measured, row.Note = &x, growthOf(x).String()
			if judged {
				holds := growthOf(x-growthNoise[cost.Metric]) <= most
				row.Holds = &holds
			}
		}
		r.Rows = append(r.Rows, row)
	}
}

// exponentOf is the unit of the rows of Scale: x if a cost grows with the size of the work to
// the power of x.
const exponentOf Metric = "exponent"
