package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// operationNames say what the operations of each workload are. The others have none that people count.
var operationNames = map[bench.Workload]string{
	bench.Append: "appends", bench.Dedup: "appends", bench.Read: "reads", bench.Aborted: "reads",
	bench.Txn: "transactions", bench.Pipeline: "transactions", bench.Offsets: "commits",
}

// figureNames describe the sides that are only one more figure of the engine.
var figureNames = map[string]string{
	"records": "records", "flushes": "flushes/operation", "flusher": "serial CPU/operation",
	"processor": "per processor second", "memory": "memory",
}

// showWorkload prints the results of single workloads in words.
func showWorkload(w io.Writer, r *bench.Report) {
	for _, results := range worksOf(r) {
		showSides(w, results)
		fmt.Fprintln(w)
	}
	limit := ""
	for i := range r.Rows {
		row := &r.Rows[i]
		if row.Measured == nil || row.Reference == nil {
			continue
		}
		text := rowText(row, r.Results[0].Config)
		if row.Share != nil && row.Baseline != limit {
			limit = row.Baseline
			text += " The reference is " + limit + "."
		}
		writeWrapped(w, "", text, " ")
	}
}

// runPipelineSide is the side of RunPipeline in the results of a pipeline.
const runPipelineSide = "RunPipeline"

// worksOf returns the results of each work.
func worksOf(r *bench.Report) (works [][]bench.Result) {
	for rest := r.Results; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Name == rest[0].Name {
			n++
		}
		works = append(works, rest[:n])
		rest = rest[n:]
	}
	return works
}

// showSides prints the results of one work: the engine with its further figures first, and then the other programs.
func showSides(w io.Writer, results []bench.Result) {
	title := results[0].What()
	writeWrapped(w, "", strings.ToUpper(title[:1])+title[1:], " ")
	hasHeadings := slices.ContainsFunc(results[1:], func(r bench.Result) bool { return figureNames[r.Side] == "" })
	for i := range results {
		r := &results[i]
		name, indent := figureNames[r.Side], "  "
		if hasHeadings {
			indent = "    "
		}
		if name != "" {
			showSpread(w, indent, name, r.Metric.Text, r.Samples)
			continue
		}
		if hasHeadings {
			fmt.Fprintf(w, "  %s\n", r.Who())
		}
		showFigures(w, indent, r)
	}
}

// showFigures prints the rates and the latencies of a program.
func showFigures(w io.Writer, indent string, r *bench.Result) {
	operations := operationNames[r.Config.Workload]
	switch {
	case r.Metric == bench.MetricSeconds:
		showSpread(w, indent, "time", r.Metric.Text, r.Samples)
	case operations == "" && r.Latency == nil:
		showSpread(w, indent, "throughput", r.Metric.Text, r.Samples)
	case operations != "":
		if r.Metric == bench.MetricRecords {
			showSpread(w, indent, "records", r.Metric.Text, r.Samples)
		}
		showSpread(w, indent, operations, bench.MetricOps.Text, rates(r.Ops, r.Seconds))
		if megabytes := medianRate(r.Bytes, r.Seconds) / 1e6; megabytes > 0 {
			showLine(w, indent, "throughput", bench.MetricMBps.Text(megabytes))
		}
	}
	showLatency(w, indent, "latency", r.Latency)
	if text := processorText(r); text != "" {
		showLine(w, indent, "processor time", text)
	}
}

// costProcessor is the processor time for an operation, among the costs of a result.
const costProcessor bench.Metric = "cpu-ns/op"

// processorText returns the processor time for an operation, or "" if it was not measured. For a pipeline, it begins with that
// for a record, because the transactions of its two ways have different sizes.
func processorText(r *bench.Result) string {
	rounds := r.Costs[costProcessor]
	if len(rounds) == 0 {
		return ""
	}
	unit := strings.TrimSuffix(operationNames[r.Config.Workload], "s")
	switch r.Config.Workload {
	case bench.Pipeline:
		var perRecord []float64
		for i, records := range pipelineRecords(r) {
			perRecord = append(perRecord, rounds[i]*float64(r.Ops[i])/float64(records))
		}
		return medianNanos(perRecord) + " per record, " + medianNanos(rounds) + " per transaction"
	case bench.Compaction:
		unit = "record"
	case bench.Recovery:
		unit = "recovery"
	}
	return medianNanos(rounds) + " per " + unit
}

// medianNanos returns the median of some times in nanoseconds, with a unit that suits it.
func medianNanos(rounds []float64) string {
	nanos := stats.Median(rounds)
	if nanos < 1000 {
		return decimalText(nanos) + " ns"
	}
	return bench.MetricSeconds.Text(nanos / 1e9)
}

// pipelineRecords returns the number of records in each round of a pipeline.
func pipelineRecords(r *bench.Result) (records []int64) {
	for _, bytes := range r.Bytes {
		records = append(records, bytes/int64(r.Config.RecordBytes))
	}
	return records
}

func showLine(w io.Writer, indent, name, text string) {
	fmt.Fprintf(w, "%s%-20s %s\n", indent, name, text)
}

// showSpread prints the median and the range of some rounds.
func showSpread(w io.Writer, indent, name string, text func(float64) string, rounds []float64) {
	if len(rounds) == 0 {
		return
	}
	line := fmt.Sprintf("%s (%s to %s in %s)", text(stats.Median(rounds)), text(slices.Min(rounds)), text(slices.Max(rounds)), counted(len(rounds), "round"))
	if len(rounds) == 1 {
		line = text(rounds[0]) + " (in 1 round)"
	}
	if (&bench.Result{Samples: rounds}).Noisy() {
		line += "  noisy"
	}
	showLine(w, indent, name, line)
}

func showLatency(w io.Writer, indent, name string, l *bench.Latency) {
	if text := bench.MetricP50.Text; l != nil {
		showLine(w, indent, name, fmt.Sprintf("p50 %s, p99 %s, p99.9 %s, max %s", text(l.P50), text(l.P99), text(l.P999), text(l.Max)))
	}
}

// multipleRow begins the id of the row that compares RunPipeline with the loop by hand.
const multipleRow = "pipeline/run/multiple"

// rowText returns a comparison of two programs as a sentence.
func rowText(row *bench.Row, c bench.Config) string {
	what := row.What
	if measured, rest, found := strings.Cut(what, " against "+row.ReferenceKind); found {
		who := func(side string) string { return (&bench.Result{Side: side, Config: c}).Who() }
		what = who(measured) + ", compared with " + who(row.ReferenceKind) + rest
	}
	figures := row.Metric.Text(*row.Measured) + " and " + row.Metric.Text(*row.Reference)
	if row.Metric == bench.MetricP50 {
		figures = "median latencies of " + figures
	}
	if row.Share != nil {
		figures += ", which is " + shareText(*row.Share) + " of the reference"
	}
	if row.Share != nil && *row.Share > 1 {
		figures += ", so oncelog was the faster one"
	}
	if s := row.Spread; s != nil && strings.HasPrefix(row.ID, multipleRow) {
		figures += fmt.Sprintf(", which is %.2f times as fast (%.2f to %.2f in the rounds)", s.Median, s.Min, s.Max)
	}
	if strings.HasPrefix(what, "the ") {
		what = "T" + what[1:]
	}
	return what + ": " + figures + "."
}

// workloadNotes returns what a reader must know before relying on the figures.
func workloadNotes(r *bench.Report) (notes string) {
	if others := r.Others(); others > bench.BusyShare {
		notes += fmt.Sprintf("Other programs used %.0f%% of the processors during this run.\n", 100*others)
	}
	isNoisy := func(one bench.Result) bool {
		rate := bench.Result{Samples: rates(one.Ops, one.Seconds)}
		return one.Noisy() || rate.Noisy()
	}
	if slices.ContainsFunc(r.Results, isNoisy) {
		notes += "A figure is noisy if its rounds differ by more than 25%, or are fewer than three.\n"
	}
	return notes + methodNotes(r) + roundNotes(r)
}

// methodNotes says what the figures include.
func methodNotes(r *bench.Report) (notes string) {
	if slices.ContainsFunc(r.Results, func(one bench.Result) bool { return len(one.Costs[costProcessor]) > 0 }) {
		notes += "The processor time is that of the whole process during the rounds, with its background work.\n"
	}
	switch first := &r.Results[0]; {
	case first.Config.Workload == bench.Pipeline:
		notes += "Every program begins each round with warm memory.\n"
	case strings.HasPrefix(first.Name, "append/"), first.Config.Workload == bench.Dedup:
		notes += "Rates include the time in which the writers build their batches, and latencies do not.\n"
	}
	return notes
}

// roundNotes says where the rounds of the engine did not have the rate or the length that was asked for.
func roundNotes(r *bench.Report) string {
	var notes []string
	for i := range r.Results {
		one, c := &r.Results[i], &r.Results[i].Config
		if (i > 0 && one.Name == r.Results[i-1].Name) || len(one.Seconds) == 0 { // The engine is the first side.
			continue
		}
		notes = append(notes, missedRateNote(one))
		writes := operationNames[c.Workload] != "" && c.Workload != bench.Read && c.Workload != bench.Aborted
		// Each writer has an equal share of the bytes, which is rounded down.
		isFull := writes && slices.ContainsFunc(one.Bytes, func(n int64) bool { return n > c.Bytes-int64(c.Writers) })
		isLong := c.Length > defaultLength && c.Workload != bench.Recovery
		if isShort(one) && (isFull || isLong) {
			notes = append(notes, endedEarlyNote(one))
		}
	}
	return joinNotes(notes)
}

// joinNotes joins notes, and omits those that repeat.
func joinNotes(notes []string) (joined string) {
	for i, note := range notes {
		if !slices.Contains(notes[:i], note) {
			joined += note
		}
	}
	return joined
}

// isShort reports whether all rounds of a result were clearly shorter than their length.
func isShort(r *bench.Result) bool { return slices.Max(r.Seconds) < 0.9*r.Config.Length.Seconds() }

func endedEarlyNote(r *bench.Result) string {
	return fmt.Sprintf("The rounds ended early, after %s each. Raise --bytes for rounds of %v.\n", bench.SizeText(r.Config.Bytes), r.Config.Length)
}

// missedRateNote returns a line if a result has clearly missed its rate, and otherwise "".
func missedRateNote(r *bench.Result) string {
	reached := medianRate(r.Ops, r.Seconds)
	rounding := 1 / stats.Median(r.Seconds) // A round has a whole number of operations.
	if r.Config.Rate == 0 || reached+rounding >= 0.95*r.Config.Rate {
		return ""
	}
	return fmt.Sprintf("The --rate of %s was missed: the rounds reached %s.\n", bench.MetricOps.Text(r.Config.Rate), bench.MetricOps.Text(reached))
}

// showSecond returns a function that prints a line for each second of a long run. operations says what they are.
func showSecond(stderr io.Writer, progress *ui.Progress, operations string) func(bench.Second) {
	return func(s bench.Second) {
		p99, longest := "-", "-"
		if s.P99 > 0 {
			p99, longest = bench.MetricP99.Text(s.P99), bench.MetricP99.Text(s.Max)
		}
		progress.Done()
		fmt.Fprintf(stderr, "%5d s  %12s %s/s  %12s  p99 %-8s  max %s\n",
			s.Number, strings.TrimSuffix(bench.MetricOps.Text(s.Rate), "/s"), operations, bench.MetricMBps.Text(s.MBps), p99, longest)
	}
}
