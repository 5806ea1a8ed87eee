package bench

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/textfile"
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
	for line := range bytes.Lines(textfile.Decode(b)) { // an editor may have saved it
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
		r.Broker = run.Broker
		r.method = run.Method
	case "result":
		var one Result
		if err := json.Unmarshal(line, &one); err != nil {
			return err
		}
		one.Name = strings.Replace(one.Name, "/level=", "/durability=", 1) // Releases up to 0.12.0 saved the other word.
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

// Difference compares one figure of two results that measure the same work with the same side.
type Difference struct {
	Name    string  `json:"name"` // of the result in A
	Side    string  `json:"side"`
	Metric  Metric  `json:"metric"`
	A       Spread  `json:"a"`
	B       Spread  `json:"b"`
	Change  float64 `json:"change"` // of the medians, relative to A: 0.1 means 10 % more; 0 if the median of A is 0
	P       float64 `json:"p"`      // two-sided: Mann-Whitney, or a t-test for three or four rounds; 1 for fewer
	Verdict Verdict `json:"verdict"`

	Reason  string         `json:"reason,omitempty"`  // why the verdict is Unknown
	Options []OptionChange `json:"options,omitempty"` // in which the two results differ
}

// Comparison is the result of Compare.
type Comparison struct {
	Differences []Difference
	OnlyA       []string // results that are missing in the other report
	OnlyB       []string
	Notes       []string       // differences of the machines or programs, which may be intended
	Options     []OptionChange // in which any of the compared results differ
	Machines    []OptionChange // in which the processors, the systems or the drives differ
}

// Compare compares b with a: the main figure of each result, its p99 latency, and its counted costs.
// The runs may differ in options and in their machines, which the Comparison names. Compare returns
// ErrNotComparable if the reports have no result in common.
func Compare(a, b *Report) (*Comparison, error) {
	if (a.Profile == ServerProfile) != (b.Profile == ServerProfile) {
		return nil, fmt.Errorf("%w: only one of them measures a running broker", ErrNotComparable)
	}
	c := &Comparison{Notes: notes(a, b), Machines: machineChanges(&a.Machine, &b.Machine)}
	partners := partnersOf(a, b)
	c.Notes = append(c.Notes, separateDrives(a, b, partners)...)
	for i, partner := range partners {
		one := &a.Results[i]
		if partner < 0 {
			c.OnlyA = append(c.OnlyA, one.key())
			continue
		}
		other := &b.Results[partner]
		if one.Load != other.Load {
			c.Notes = append(c.Notes, fmt.Sprintf("the workloads differ: A has %s, and B has %s", one.Load, other.Load))
		}
		found, err := differences(one, other, slices.Concat(replicaChange(a, b), optionChanges(one, other)))
		if err != nil {
			return nil, err
		}
		c.Differences = append(c.Differences, found...)
	}
	for i := range b.Results {
		if !slices.Contains(partners, i) {
			c.OnlyB = append(c.OnlyB, b.Results[i].key())
		}
	}
	if len(c.Differences) == 0 {
		return nil, fmt.Errorf("%w: no workload is in both: A has %s; B has %s", ErrNotComparable, workloadsText(a), workloadsText(b))
	}
	c.Options = summarizeOptions(c.Differences)
	if len(c.Machines) > 0 { // A change of the references is then the result, and no drift.
		return c, nil
	}
	discountDrift(c.Differences)
	if slices.ContainsFunc(c.Differences, showsDrift) {
		c.Notes = append(c.Notes, "a reference program changed too, so the machine may have caused the other changes")
	}
	return c, nil
}

// separateDrives removes the partners of the drive's reference if it did other work in each report. It then returns a note.
func separateDrives(a, b *Report, partners []int) (notes []string) {
	const note = "the references differ: %q overwrites its files in %c and fills new files in %c, " +
		"so neither its rates nor oncelog's shares of them can be compared"
	if a.fillsNewFiles() == b.fillsNewFiles() {
		return nil
	}
	earlier, later := 'A', 'B'
	if a.fillsNewFiles() {
		earlier, later = later, earlier
	}
	for i, partner := range partners {
		if partner >= 0 && a.Results[i].Side == rawDriveSide {
			partners[i] = -1
			notes = []string{fmt.Sprintf(note, rawDriveSide, earlier, later)}
		}
	}
	return notes
}

func (r *Report) fillsNewFiles() bool { return r.method >= methodNewFiles }

// isMeasuredOtherwise reports whether a later version of the method can change the engine's figures in a report.
func (r *Report) isMeasuredOtherwise(later int) bool {
	const manyWriters = 256 // With fewer, a histogram for each made little difference.
	if r.method >= later {
		return false
	}
	return r.method < methodWarmMemory || slices.ContainsFunc(r.Results, func(one Result) bool {
		hadManyHistograms := one.Latency != nil && one.Config.Writers >= manyWriters && r.Profile != ServerProfile
		return hadManyHistograms || one.Side == rawDriveSide
	})
}

// workloadsText names the first workload of a report, and counts the others.
func workloadsText(r *Report) string {
	names := map[string]bool{}
	for i := range r.Results {
		names[r.Results[i].Name] = true
	}
	switch len(names) {
	case 0:
		return "no results"
	case 1:
		return r.Results[0].Name
	}
	return fmt.Sprintf("%s and %d more", r.Results[0].Name, len(names)-1)
}

// showsDrift reports whether a reference program did the same work at another speed.
func showsDrift(d Difference) bool {
	return d.ofReference() && (d.Verdict == Better || d.Verdict == Worse)
}

// replicaChange returns the replication factors of two runs on brokers, if both are known and differ.
func replicaChange(a, b *Report) []OptionChange {
	if a.Broker == nil || b.Broker == nil || a.Broker.Replicas == b.Broker.Replicas {
		return nil
	}
	return []OptionChange{{Name: "replicas", A: strconv.Itoa(a.Broker.Replicas), B: strconv.Itoa(b.Broker.Replicas)}}
}

// key identifies a result within its report.
func (r *Result) key() string { return r.Name + " " + r.Side }

// machineChanges returns the properties in which two machines differ.
func machineChanges(a, b *Machine) (changes []OptionChange) {
	differ := func(what string, a, b any) {
		if a != b {
			changes = append(changes, OptionChange{Name: what, A: cmp.Or(fmt.Sprint(a), "unknown"), B: cmp.Or(fmt.Sprint(b), "unknown")})
		}
	}
	differ("CPU", a.CPU, b.CPU)
	if a.CPUGeneration != "" && b.CPUGeneration != "" { // Reports of release 0.9.0 and earlier lack it.
		differ("CPU generation", a.CPUGeneration, b.CPUGeneration)
	}
	differ("cores", a.Cores, b.Cores)
	differ("GOMAXPROCS", a.GOMAXPROCS, b.GOMAXPROCS)
	differ("architecture", a.Arch, b.Arch)
	differ("system", a.OS, b.OS)
	differ("file system", a.FileSystem, b.FileSystem)
	differ("device", a.Device, b.Device)
	differ("model of the device", a.Model, b.Model)
	differ("write cache", a.WriteCache, b.WriteCache)
	return changes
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
	if a.Broker != nil && b.Broker != nil {
		note("broker", a.Broker.Address, b.Broker.Address)
	}
	if x, y := a.Machine.FlushP50, b.Machine.FlushP50; x > y*flushDrift || y > x*flushDrift {
		notes = append(notes, fmt.Sprintf("a flush took %.0f µs in A and %.0f µs in B, which alone can explain a change with fsync durability", x, y))
	}
	for i, r := range []*Report{a, b} {
		if r.isMeasuredOtherwise(max(a.method, b.method)) {
			notes = append(notes, fmt.Sprintf("%c was measured with the method of an earlier release, which alone can explain a change of writes", 'A'+i))
		}
		for _, one := range r.Results {
			for _, warning := range one.Warnings {
				notes = append(notes, fmt.Sprintf("%c, %s: %s", 'A'+i, one.What(), warning))
			}
		}
		if r.Interrupted {
			notes = append(notes, fmt.Sprintf("%c was interrupted: fewer rounds", 'A'+i))
		}
		if others := r.Others(); others > BusyShare {
			notes = append(notes, fmt.Sprintf("other programs used %.0f%% of the processors during %c", 100*others, 'A'+i))
		}
	}
	return notes
}

// differences compares the figures of two results, which differ in these options.
func differences(a, b *Result, changes []OptionChange) ([]Difference, error) {
	metric, inA, inB := a.Metric, a.Samples, b.Samples
	// An option can change the main figure, such as from latency to MB/s. It can also change how many
	// records an operation has. The rate of records is comparable in both cases.
	otherBatches := a.Metric == MetricOps && a.Config.Workload == Append && a.Config.RecordsPerBatch != b.Config.RecordsPerBatch
	if a.Metric != b.Metric && a.Name == b.Name {
		return nil, fmt.Errorf("%w: %s: in %s and in %s", ErrNotComparable, a.key(), a.Metric, b.Metric)
	}
	if a.Metric != b.Metric || otherBatches {
		metric, inA = a.rates()
		_, inB = b.rates()
	}
	found := []Difference{judge(metric, inA, inB)}
	if a.Latency != nil && b.Latency != nil && metric != MetricP99 {
		found = append(found, p99Difference(a, b))
	}
	for _, cost := range CostNames() {
		inA, inB := a.Costs[cost.Metric], b.Costs[cost.Metric]
		counted := cost.Metric != costTime && cost.Metric != costProcessor && cost.Metric != costHeld
		if counted && len(inA) > 0 && len(inB) > 0 && len(a.Ops) > 0 {
			found = append(found, judgeCounted(cost.Metric, inA, inB, a.Ops[0]))
		}
	}
	for i := range found {
		found[i].Name, found[i].Side, found[i].Options = a.Name, a.Side, changes
	}
	return found, nil
}

// p99Difference compares the p99 latency of two results that have latencies. Reports of earlier releases
// have only the p99 of all rounds together, so that figure is compared if one report is such. It is
// assumed to vary as much as the p99.9, which they have for each round, and which usually varies more.
func p99Difference(a, b *Result) Difference {
	if len(a.P99) > 0 && len(b.P99) > 0 {
		return judge(MetricP99, a.P99, b.P99)
	}
	estimate := func(r *Result) []float64 {
		if median := spreadOf(r.P999).Median; median > 0 {
			return multiplied(r.P999, r.Latency.P99/median)
		}
		return []float64{r.Latency.P99}
	}
	d := judge(MetricP99, estimate(a), estimate(b))
	d.A, d.B = spreadOf([]float64{a.Latency.P99}), spreadOf([]float64{b.Latency.P99})
	return d
}
