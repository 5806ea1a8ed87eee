package bench

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Errors of reading and comparing reports.
var (
	ErrNoReport      = errors.New("bench: not a report")
	ErrNotComparable = errors.New("bench: the reports cannot be compared")
)

// Limits of ReadReport, in bytes.
const (
	reportLineMax = 8 << 20
	reportMax     = 256 << 20
)

// ReadReport reads a report that WriteJSON wrote. It returns ErrNoReport, with the line,
// if the input is not a report or has another format version.
func ReadReport(from io.Reader) (*Report, error) {
	b, err := io.ReadAll(io.LimitReader(from, reportMax+1))
	if err != nil {
		return nil, err
	}
	if len(b) > reportMax {
		return nil, fmt.Errorf("%w: longer than %d bytes", ErrNoReport, reportMax)
	}
	r, n := &Report{}, 0
	for line := range bytes.Lines(text.Decode(b)) { // an editor may have saved it
		if n++; n > 1 && len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		if err := r.readLine(n, line); err != nil {
			return nil, fmt.Errorf("%w: line %d: %w", ErrNoReport, n, err)
		}
	}
	if n == 0 {
		return nil, fmt.Errorf("%w: it is empty", ErrNoReport)
	}
	return r, nil
}

func (r *Report) readLine(n int, line []byte) error {
	if len(line) > reportLineMax {
		return fmt.Errorf("longer than %d bytes", reportLineMax)
	}
	var kind struct{ Kind string }
	if err := json.Unmarshal(line, &kind); err != nil {
		return err
	}
	if (kind.Kind == "run") != (n == 1) {
		return fmt.Errorf("kind %q: a report begins with a run, and has no other", kind.Kind)
	}
	switch kind.Kind {
	case "run":
		var run runLine
		if err := json.Unmarshal(line, &run); err != nil {
			return err
		}
		if run.Format != Format {
			return fmt.Errorf("format %d, this program reads %d", run.Format, Format)
		}
		r.Started, r.Profile, r.Engine, r.Machine, r.Interrupted = run.Started, run.Profile, run.Engine, run.Machine, run.Interrupted
	case "result":
		var one Result
		if err := json.Unmarshal(line, &one); err != nil {
			return err
		}
		r.Results = append(r.Results, one)
	case "row":
		var one Row
		if err := json.Unmarshal(line, &one); err != nil {
			return err
		}
		r.Rows = append(r.Rows, one)
	default:
		return fmt.Errorf("kind %q is unknown", kind.Kind)
	}
	return nil
}

// Verdict is the significance of a difference.
type Verdict string

// Verdicts.
const (
	Same    Verdict = "~"      // within random variation
	Better  Verdict = "better" // significantly better
	Worse   Verdict = "worse"  // significantly worse
	Unknown Verdict = "?"      // too few rounds for any result to be significant
)

// Difference compares the results of two reports that have the same name and side.
type Difference struct {
	Name    string  `json:"name"`
	Side    string  `json:"side"`
	Metric  Metric  `json:"metric"`
	A       Spread  `json:"a"`
	B       Spread  `json:"b"`
	Change  float64 `json:"change"` // of the medians, relative to A: 0.1 means 10 % more
	P       float64 `json:"p"`      // Mann-Whitney, two-sided
	Verdict Verdict `json:"verdict"`
}

// Comparison is the result of Compare.
type Comparison struct {
	Differences []Difference
	OnlyA       []string // results that are missing in the other report
	OnlyB       []string
	Notes       []string // differences of the machines or programs, which may be intended
}

// significance is the largest p at which a difference is significant.
const significance = 0.05

// Compare compares b with a. It returns ErrNotComparable, with all reasons, if the
// reports are from different machines or have no result in common.
func Compare(a, b *Report) (*Comparison, error) {
	if reasons := incomparable(&a.Machine, &b.Machine); len(reasons) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrNotComparable, strings.Join(reasons, "; "))
	}
	c := &Comparison{Notes: notes(a, b)}
	others := map[string]*Result{}
	for i := range b.Results {
		others[b.Results[i].key()] = &b.Results[i]
	}
	for i := range a.Results {
		one := &a.Results[i]
		other := others[one.key()]
		if other == nil {
			c.OnlyA = append(c.OnlyA, one.key())
			continue
		}
		delete(others, one.key())
		d, err := difference(one, other)
		if err != nil {
			return nil, err
		}
		c.Differences = append(append(c.Differences, d), costDifferences(one, other)...)
	}
	for i := range b.Results {
		if others[b.Results[i].key()] != nil {
			c.OnlyB = append(c.OnlyB, b.Results[i].key())
		}
	}
	if len(c.Differences) == 0 {
		return nil, fmt.Errorf("%w: no workload is in both", ErrNotComparable)
	}
	return c, nil
}

// key identifies results that can be compared. The name includes whether single appends
// are timed, because that changes the figure of a closed loop at level os.
func (r *Result) key() string { return r.Name + " " + r.Side }

// incomparable lists the properties that differ but must be equal.
func incomparable(a, b *Machine) (reasons []string) {
	differ := func(what string, a, b any) {
		if a != b {
			reasons = append(reasons, fmt.Sprintf("%s: %v and %v", what, a, b))
		}
	}
	differ("CPU", a.CPU, b.CPU)
	differ("cores", a.Cores, b.Cores)
	differ("GOMAXPROCS", a.GOMAXPROCS, b.GOMAXPROCS)
	differ("architecture", a.Arch, b.Arch)
	differ("system", a.OS, b.OS)
	differ("file system", a.FileSystem, b.FileSystem)
	differ("device", a.Device, b.Device)
	differ("model of the device", a.Model, b.Model)
	differ("write cache", a.WriteCache, b.WriteCache)
	return reasons
}

// flushDrift is the factor between the flush times of two reports above which notes
// mentions them.
const flushDrift = 1.5

func notes(a, b *Report) (notes []string) {
	note := func(what string, a, b string) {
		if a != b {
			notes = append(notes, fmt.Sprintf("%s: %s and %s", what, a, b))
		}
	}
	note("engine", a.Engine, b.Engine)
	note("Go", a.Machine.Go, b.Machine.Go)
	note("kernel", a.Machine.Kernel, b.Machine.Kernel)
	note("mount options", a.Machine.Mount, b.Machine.Mount)
	if x, y := a.Machine.FlushP50, b.Machine.FlushP50; x > y*flushDrift || y > x*flushDrift {
		notes = append(notes, fmt.Sprintf("a flush took %.0f µs and %.0f µs (p50): figures at level fsync differ by that", x, y))
	}
	for i, r := range []*Report{a, b} {
		if r.Interrupted {
			notes = append(notes, fmt.Sprintf("%c was interrupted: fewer rounds", 'A'+i))
		}
	}
	return notes
}

func difference(a, b *Result) (Difference, error) {
	if a.Metric != b.Metric {
		return Difference{}, fmt.Errorf("%w: %s: in %s and in %s", ErrNotComparable, a.key(), a.Metric, b.Metric)
	}
	if what := configDifference(&a.Config, &b.Config); what != "" {
		return Difference{}, fmt.Errorf("%w: %s: %s differs", ErrNotComparable, a.key(), what)
	}
	d := Difference{Name: a.Name, Side: a.Side, Metric: a.Metric, A: spreadOf(a.Samples), B: spreadOf(b.Samples), P: stats.RankTest(a.Samples, b.Samples)}
	if d.A.Median != 0 {
		d.Change = d.B.Median/d.A.Median - 1
	}
	switch {
	case minP(len(a.Samples), len(b.Samples)) >= significance:
		d.Verdict = Unknown
	case d.P >= significance || d.Change == 0:
		d.Verdict = Same
	case d.Change > 0 == a.Metric.moreIsBetter():
		d.Verdict = Better
	default:
		d.Verdict = Worse
	}
	return d, nil
}

// countedChange is the largest relative change of a counted cost that background work explains.
const countedChange = 0.1

// costDifferences compares the costs that are counted. These are nearly the same in every
// round, so that one is enough.
func costDifferences(a, b *Result) (found []Difference) {
	for _, cost := range CostNames() {
		of, other := a.Costs[cost.Metric], b.Costs[cost.Metric]
		if len(of) == 0 || len(other) == 0 || cost.Metric == costTime || cost.Metric == costProcessor || cost.Metric == costHeld {
			continue
		}
		d := Difference{Name: a.Name, Side: a.Side, Metric: cost.Metric, A: spreadOf(of), B: spreadOf(other), Verdict: Same, P: 1}
		if d.A.Median != 0 {
			d.Change = d.B.Median/d.A.Median - 1
		}
		switch total := math.Abs(d.B.Median-d.A.Median) * float64(a.Ops[0]); {
		case total <= negligible[cost.Metric] || math.Abs(d.Change) <= countedChange && d.A.Median != 0:
		case d.B.Median < d.A.Median:
			d.Verdict, d.P = Better, 0
		default:
			d.Verdict, d.P = Worse, 0
		}
		found = append(found, d)
	}
	return found
}

// configDifference returns a setting that differs although the names of the results are
// equal, or "".
func configDifference(a, b *Config) string {
	switch {
	case a.SegmentBytes != b.SegmentBytes:
		return "segment size"
	case a.Bytes != b.Bytes:
		return "bytes a round"
	case a.Length != b.Length:
		return "length of a round"
	}
	return ""
}

// minP returns the smallest p that n and m samples can have: 2 of all ways to choose n of
// them.
func minP(n, m int) float64 {
	ways := 1.0
	for i := 1; i <= n; i++ {
		ways = ways * float64(m+i) / float64(i)
	}
	return 2 / ways
}
