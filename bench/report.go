package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Format is the version of a Report as JSON.
const Format = 1

// Report is the outcome of a run. It has a result for each side, and a row for each goal
// or comparison.
type Report struct {
	Started     time.Time
	Profile     string // of a suite; ScaleProfile; ServerProfile; FileProfile; "": a single workload
	Engine      string // version of the program, if the caller sets it
	Machine     Machine
	Results     []Result
	Rows        []Row
	Interrupted bool // the run was stopped: figures are of the complete rounds

	// Broker is set if the run loaded a running broker. Engine and Machine then describe the client.
	Broker *Broker

	method int // the version of the method; 0 in reports of release 0.8.0 and earlier
}

// methodVersion counts the changes of the method that make figures differ from earlier ones.
const methodVersion = methodNewFiles

// The versions of the method, from 1 on.
const (
	methodWarmMemory = iota + 1 // rounds that write begin with warm memory
	methodNewFiles              // the drive's reference fills new files, and the writers of a round share one histogram
)

// ServerProfile is the profile of a report on a running broker.
const ServerProfile = "server"

// FileProfile is the profile of a report on workload files, in this process or on a running broker.
const FileProfile = "workload"

// Broker describes the running broker of a report.
type Broker struct {
	Address  string `json:"address"`  // HOST:PORT as the client was given it, or several with commas
	Replicas int    `json:"replicas"` // the replication factor that the topics had
}

// Others returns the median share of the processors that other programs used during the
// rounds, from 0 to 1.
func (r *Report) Others() float64 {
	var shares []float64
	for i := range r.Results {
		shares = append(shares, r.Results[i].Others...)
	}
	return stats.Median(shares)
}

// Result has the rounds of one side.
type Result struct {
	Name     string    `json:"name"`            // in the form of Go's benchmarks, without the prefix "Benchmark"
	Title    string    `json:"title,omitempty"` // describes the work, if its name does not
	Side     string    `json:"side"`            // engine, or a reference
	Config   Config    `json:"config"`
	Rounds   int       `json:"rounds"`
	Metric   Metric    `json:"metric"` // unit of the next two fields
	Measured Spread    `json:"measured"`
	Samples  []float64 `json:"samples"`
	Ops      []int64   `json:"ops"`   // of each round
	Bytes    []int64   `json:"bytes"` // of each round, before compression
	Seconds  []float64 `json:"seconds"`
	Latency  *Latency  `json:"latency,omitempty"`
	P50      []float64 `json:"p50_us,omitempty"`  // of each round
	P99      []float64 `json:"p99_us,omitempty"`  // of each round
	P999     []float64 `json:"p999_us,omitempty"` // of each round
	// Compressed has the Bytes of each round after compression. It is nil without compression, and if
	// a client does not report them.
	Compressed []int64 `json:"compressed_bytes,omitempty"`
	// Others has the share of the processors that other programs used, of each round.
	Others []float64 `json:"others,omitempty"`
	// Costs has other costs for each operation, of each round, by their units in Go's
	// benchmarks. Scale measures all of CostNames. A workload without a Rate has "cpu-ns/op": the processor time of
	// the whole process during the round, which includes the store's background work and the building of batches.
	Costs       map[Metric][]float64 `json:"costs,omitempty"`
	Interrupted bool                 `json:"interrupted"`

	// Only the first result of a workload file has these three.
	Load     string   `json:"load,omitempty"`     // describes the topics, the clients and the values
	Checked  int64    `json:"checked,omitempty"`  // records that have reached each group once; 0 unless that check has passed
	Warnings []string `json:"warnings,omitempty"` // what a reader must know before relying on the figures

	// Timeline has each second of a workload file, or of the engine's rounds if Run has planned at least ten seconds for them.
	Timeline []Second `json:"timeline,omitempty"`
	// Percentiles has the latency in µs by percentile, as the median of the rounds. It is for a page, and is not saved.
	Percentiles map[float64]float64 `json:"-"`
}

// Second has the figures of one second of a long run.
type Second struct {
	Number int     `json:"second"` // from 1; only the time of the engine's rounds counts
	Rate   float64 `json:"rate"`   // operations per second
	MBps   float64 `json:"mb_per_s"`
	P99    float64 `json:"p99_us"` // latency in µs; 0: no operation has ended, or none was timed
	Max    float64 `json:"max_us"` // the longest latency, likewise
	P50    float64 `json:"p50_us"`

	// Only the producers of a workload file have these two.
	Backlog int64   `json:"backlog,omitempty"` // records that the consumer groups lack together
	Cores   float64 `json:"cores,omitempty"`   // the processor time of the process, in seconds
}

// Cost returns the median of one of the Costs, for each operation.
func (r *Result) Cost(m Metric) float64 { return stats.Median(r.Costs[m]) }

// rates returns the records per second of each round. If the work does not count records, it returns
// the operations per second.
func (r *Result) rates() (Metric, []float64) {
	metric, records := MetricOps, 1
	switch {
	case r.Config.Workload == Pipeline:
		return MetricRecords, r.Samples
	case r.Config.Workload == Append:
		metric, records = MetricRecords, max(r.Config.RecordsPerBatch, 1)
	case r.Side == "broker" && r.Metric != MetricOps: // Its operations are records.
		metric = MetricRecords
	}
	var rates []float64
	for i := range min(len(r.Ops), len(r.Seconds)) {
		if r.Ops[i] > 0 && r.Seconds[i] > 0 {
			rates = append(rates, float64(r.Ops[i])*float64(records)/r.Seconds[i])
		}
	}
	return metric, rates
}

// Row compares a measured figure with a goal. Fields without a value are nil: the row has
// no reference, or was interrupted before its first round.
type Row struct {
	ID            string   `json:"id"` // number of the goal and the case, such as P1/1KiB
	What          string   `json:"what"`
	Metric        Metric   `json:"metric"`
	Measured      *float64 `json:"measured"`
	Reference     *float64 `json:"reference"`
	ReferenceKind string   `json:"reference_kind,omitempty"` // floor, prototype, raw …
	Ratio         *float64 `json:"ratio"`
	Goal          string   `json:"goal"`                // such as "≥ 0.5 × floor"
	Holds         *bool    `json:"holds"`               // nil also if it cannot be judged
	Disturbed     bool     `json:"disturbed,omitempty"` // a goal was missed while other programs used the processors, which says nothing
	Spread        *Spread  `json:"spread"`              // of the ratio over the rounds, or of the measured figure if there is no ratio
	Note          string   `json:"note,omitempty"`
	Interrupted   bool     `json:"interrupted"`
	Headline      bool     `json:"headline,omitempty"` // a page opens with its ratio

	// Baseline describes the reference in words.
	Baseline string `json:"baseline,omitempty"`
	// Share is the part of a minimal program's result that the engine reaches. It is above 1 if the engine
	// is faster, and nil if the reference is not such a program.
	Share *float64 `json:"share,omitempty"`
	// Noisy is set if the rounds were too few, differed too much, or were disturbed by other programs.
	Noisy bool `json:"noisy,omitempty"`
	// MeasuredRange and ReferenceRange have the lowest and the highest round of each side.
	MeasuredRange  *Spread `json:"measured_range,omitempty"`
	ReferenceRange *Spread `json:"reference_range,omitempty"`
	// Bottleneck is what limits the throughput. Only the rows of the suite's groups "bulk" and "cores" have one.
	Bottleneck *Bottleneck `json:"bottleneck,omitempty"`
	// Advice says which setting to choose. Only the rows that compare two settings have it.
	Advice string `json:"advice,omitempty"`
}

// add adds a result for each series that has samples.
func (r *Report) add(c *Config, all []series, interrupted bool) {
	for i := range all {
		s := &all[i]
		if len(s.samples) == 0 {
			continue
		}
		result := Result{
			Name: s.params, Side: s.name, Config: *c, Rounds: len(s.samples), Metric: s.metric,
			Samples: s.values(s.metric), Seconds: s.values(MetricSeconds), Interrupted: interrupted, Timeline: s.seconds,
		}
		result.Measured = spreadOf(result.Samples)
		var latencies []*hdrhistogram.Histogram
		for _, one := range s.samples {
			latencies = append(latencies, one.latency)
			result.Ops, result.Bytes = append(result.Ops, one.ops), append(result.Bytes, one.bytes)
			result.Others = append(result.Others, one.others)
			if one.compressed > 0 {
				result.Compressed = append(result.Compressed, one.compressed)
			}
		}
		result.Costs = processorCosts(s.samples)
		result.SetLatencies(latencies)
		r.Results = append(r.Results, result)
	}
}

// processorCosts returns the processor time for an operation in each round, or nil unless all rounds have it.
func processorCosts(rounds []sample) map[Metric][]float64 {
	var each []float64
	for _, one := range rounds {
		if one.processor <= 0 || one.ops <= 0 {
			return nil
		}
		each = append(each, float64(one.processor)/float64(one.ops))
	}
	return map[Metric][]float64{costProcessor: each}
}

// WriteJSON writes the report with one JSON object per line: first the run with its
// machine, then the results and the rows.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	err := e.Encode(struct {
		Kind string `json:"kind"`
		runLine
	}{"run", r.runLine()})
	for i := range r.Results {
		if err == nil {
			err = e.Encode(struct {
				Kind string `json:"kind"`
				*Result
			}{"result", &r.Results[i]})
		}
	}
	for i := range r.Rows {
		if err == nil {
			err = e.Encode(struct {
				Kind string `json:"kind"`
				*Row
			}{"row", &r.Rows[i]})
		}
	}
	return err
}

// runLine is the first line of a report.
type runLine struct {
	Format      int       `json:"format"`
	Started     time.Time `json:"started"`
	Profile     string    `json:"profile,omitempty"`
	Engine      string    `json:"engine,omitempty"`
	Machine     Machine   `json:"machine"`
	Interrupted bool      `json:"interrupted"`
	Broker      *Broker   `json:"broker,omitempty"`
	Method      int       `json:"method,omitempty"`
}

func (r *Report) runLine() runLine {
	return runLine{Format, r.Started, r.Profile, r.Engine, r.Machine, r.Interrupted, r.Broker, r.method}
}

// WriteGo writes the results in the format of Go's benchmarks, one line per round, for
// benchstat.
func (r *Report) WriteGo(w io.Writer) error {
	_, err := fmt.Fprintf(w, "goos: %s\ngoarch: %s\npkg: github.com/oncelog/oncelog/bench\ncpu: %s\n", r.Machine.OS, r.Machine.Arch, r.Machine.CPU)
	for i := range r.Results {
		for n := range r.Results[i].Rounds {
			if err == nil {
				_, err = io.WriteString(w, r.Results[i].goLine(n, r.Machine.GOMAXPROCS))
			}
		}
	}
	return err
}

// goLine returns the line of round n. The name includes the side, because benchstat
// compares lines with equal names.
func (r *Result) goLine(n, procs int) string {
	var b strings.Builder
	name := strings.ToUpper(r.Name[:1]) + r.Name[1:]
	fmt.Fprintf(&b, "Benchmark%s/side=%s-%d\t%d", name, strings.ReplaceAll(r.Side, " ", "-"), procs, max(r.Ops[n], 1))
	figure := func(v float64, unit string) {
		b.WriteString("\t" + strconv.FormatFloat(v, 'g', 6, 64) + " " + unit)
	}
	figure(r.Seconds[n]*1e9/float64(max(r.Ops[n], 1)), "ns/op")
	if r.Bytes[n] > 0 && r.Seconds[n] > 0 {
		figure(float64(r.Bytes[n])/r.Seconds[n]/1e6, "MB/s")
	}
	if r.P50 != nil {
		figure(r.P50[n]*1e3, "p50-ns/op")
		if r.P99 != nil {
			figure(r.P99[n]*1e3, "p99-ns/op")
		}
		figure(r.P999[n]*1e3, "p99.9-ns/op")
	}
	for _, cost := range CostNames() {
		if of := r.Costs[cost.Metric]; of != nil && cost.Metric != costTime {
			figure(of[n], string(cost.Metric))
		}
	}
	switch r.Metric {
	case MetricMBps, MetricOps, MetricP50, MetricP999, MetricSeconds, unitEach:
	default:
		figure(r.Samples[n], string(r.Metric))
	}
	b.WriteByte('\n')
	return b.String()
}
