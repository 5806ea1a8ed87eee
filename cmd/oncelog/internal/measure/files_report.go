package measure

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/stats"
	"github.com/oncelog/oncelog/internal/measure/workload"
)

// fileRuns has the rounds of a workload file at one rate.
type fileRuns struct {
	run    *filesRun
	path   string
	spec   workload.Spec
	point  []ui.Choice
	rounds []workload.Result
	origin workload.Origin // of the latencies; FromSend if any round has missed the rate
	err    error           // with which the last round has ended
}

// add adds a round that has ended with err, if it has measured anything.
func (f *fileRuns) add(round workload.Result, err error) {
	if round.Test.Acked.Records > 0 || err == nil {
		f.rounds = append(f.rounds, round)
		f.origin = max(f.origin, round.Origin)
		f.err = err
	}
}

// unfitForName matches what cannot be part of the name of a benchmark.
var unfitForName = regexp.MustCompile(`[^\pL\pN._-]`)

// names returns the name of the results, and their title.
func (f *fileRuns) names() (name, title string) {
	s := &f.spec
	stem := strings.TrimSuffix(filepath.Base(f.path), filepath.Ext(f.path))
	name = "workload/" + unfitForName.ReplaceAllString(stem, "-")
	title = ui.InertLine(s.Name)
	add := func(when bool, option, words string) {
		if when {
			name += "/" + option
			title += ", " + words
		}
	}
	add(s.Rate > 0, fmt.Sprintf("rate=%.9g", s.Rate), "at "+bench.MetricOps.Text(s.Rate))
	add(!f.run.onBroker, "durability="+f.run.config.Level, f.run.config.Level+" durability")
	add(s.Transaction > 0, fmt.Sprint("transaction=", s.Transaction), counted(s.Transaction, "record")+" per transaction")
	add(s.Backlog > 0, "backlog="+bench.SizeText(s.Backlog), "backlog of "+ui.SizeText(s.Backlog))
	add(f.run.compression != "none", "compression="+f.run.compression, f.run.compression)
	return name, title
}

// The sides of a workload's results, and the units of those that measure no records.
const (
	consumersSide = "consumers"
	producersSide = "producers"
	fillingSide   = "producers before the catch-up"
	drainingSide  = "producers during the catch-up"
	catchUpSide   = "catch-up"
	backlogSide   = "largest backlog"
	processorSide = "processor time"
	pausesSide    = "pauses"

	unitRecords bench.Metric = "records"
	unitCores   bench.Metric = "cores"
)

// results returns the rounds in the form of the other benchmarks. The first result is the main one.
func (f *fileRuns) results() (all []bench.Result) {
	type round = *workload.Result
	hasGroups, hasBacklog := f.spec.Groups > 0, f.spec.Backlog > 0
	add := func(when bool, side string, metric bench.Metric, of func(round) (float64, *workload.Figures)) {
		if when {
			all = append(all, f.result(side, metric, of))
		}
	}
	rate := func(of *workload.Figures) (float64, *workload.Figures) {
		return float64(of.Records) / max(of.Length, time.Microsecond).Seconds(), of
	}
	alone := func(r round, value float64) (float64, *workload.Figures) {
		return value, &workload.Figures{Length: r.Test.Length}
	}
	add(hasGroups, consumersSide, bench.MetricRecords, func(r round) (float64, *workload.Figures) { return rate(&r.Test.Received) })
	add(true, producersSide, bench.MetricRecords, func(r round) (float64, *workload.Figures) { return rate(&r.Test.Acked) })
	add(hasBacklog, fillingSide, bench.MetricRecords, func(r round) (float64, *workload.Figures) { return rate(&r.Filling.Acked) })
	add(hasBacklog, drainingSide, bench.MetricRecords, func(r round) (float64, *workload.Figures) { return rate(&r.Drain.Acked) })
	add(hasBacklog, catchUpSide, bench.MetricSeconds, func(r round) (float64, *workload.Figures) { return r.CatchUp.Seconds(), &r.Drain.Received })
	add(hasGroups, backlogSide, unitRecords, func(r round) (float64, *workload.Figures) {
		return alone(r, float64(max(r.Test.BacklogMax, r.Filling.BacklogMax, r.Drain.BacklogMax)))
	})
	add(true, processorSide, unitCores, func(r round) (float64, *workload.Figures) {
		return alone(r, float64(r.Test.Processor)/float64(max(r.Test.Acked.Length, r.Test.Received.Length)))
	})
	add(true, pausesSide, bench.MetricP99, func(r round) (float64, *workload.Figures) {
		return 0, &workload.Figures{Length: r.Test.Length, Latency: r.Test.Pauses.Latency}
	})
	f.describe(&all[0], all)
	return all
}

// sideOf returns the result of a side, or nil.
func sideOf(results []bench.Result, side string) *bench.Result {
	if i := slices.IndexFunc(results, func(r bench.Result) bool { return r.Side == side }); i >= 0 {
		return &results[i]
	}
	return nil
}

// describe gives the main result what all reports say in words.
func (f *fileRuns) describe(main *bench.Result, all []bench.Result) {
	s := &f.spec
	main.Load = fmt.Sprintf("%s, %s, %s, %s, values of %s", counted(s.Topics, "topic"), counted(s.Topics*s.Partitions, "partition"),
		counted(s.Topics*s.Producers, "producer"), counted(s.Topics*s.Groups*s.Consumers, "consumer"), ui.SizeText(int64(s.MeanBytes())))
	var repeats int64
	for i := range f.rounds {
		repeats += f.rounds[i].Repeats
		if f.err == nil && s.Groups > 0 {
			main.Checked += f.rounds[i].Sent
		}
	}
	warn := func(when bool, format string, args ...any) {
		if when {
			main.Warnings = append(main.Warnings, fmt.Sprintf(format, args...))
		}
	}
	isViolated := errors.Is(f.err, workload.ErrViolation)
	warn(isViolated, "The check has failed: a record was lost, repeated or out of order.")
	warn(s.Rate > 0 && f.origin == workload.FromSend, "The rate was not reached: the producers sustained %s. Latency counts from the send.",
		bench.MetricOps.Text(sideOf(all, producersSide).Measured.Median))
	warn(s.Rate == 0, "This is the highest rate that was sustained. Latency counts from the send.")
	warn(f.err != nil && !isViolated, "The run ended early, so it does not show that every record arrived.")
	warn(f.run.onBroker && sideOf(all, processorSide).Measured.Median > 0.9,
		"The clients kept a core busy, so they may have limited the rate or added to the latency.")
	warn(repeats > 0, "%s came again after a rebalance.", counted(int(repeats), "record"))
}

// result returns one side. The function returns its main figure in a round, and the records that it is about.
func (f *fileRuns) result(side string, metric bench.Metric, of func(*workload.Result) (float64, *workload.Figures)) bench.Result {
	s := &f.spec
	r := bench.Result{Side: side, Metric: metric, Rounds: len(f.rounds), Interrupted: f.err != nil,
		Config: bench.Config{Level: f.run.config.Level, Rate: s.Rate, Rounds: f.run.rounds, Length: s.Length, Warmup: s.Warmup,
			Writers: s.Topics * s.Producers, Partitions: s.Topics * s.Partitions}}
	r.Name, r.Title = f.names()
	var latencies []*hdrhistogram.Histogram
	for i := range f.rounds {
		sample, figures := of(&f.rounds[i])
		r.Samples = append(r.Samples, sample)
		r.Seconds = append(r.Seconds, figures.Length.Seconds())
		r.Ops = append(r.Ops, figures.Records)
		r.Bytes = append(r.Bytes, figures.Bytes)
		latencies = append(latencies, figures.Latency[f.origin])
		for _, both := range f.rounds[i].Seconds {
			second := bench.Second(both.Acked[f.origin])
			if side == consumersSide {
				second = bench.Second(both.Received[f.origin])
			}
			if side == consumersSide || side == producersSide {
				second.Number = len(r.Timeline) + 1
				r.Timeline = append(r.Timeline, second)
			}
		}
	}
	r.SetLatencies(latencies)
	if metric == bench.MetricP99 && r.Latency != nil {
		r.Samples = r.P99
	}
	r.Measured = bench.Spread{Median: stats.Median(r.Samples), Min: slices.Min(r.Samples), Max: slices.Max(r.Samples)}
	return r
}

// showFiles prints the results of workload files, and a table for each series of rates.
func (b *benchOutput) showFiles(report *bench.Report) error {
	if b.format == ui.FormatWide {
		out, err := ui.NewOutput(b.w, ui.FormatText)
		if err != nil {
			return err
		}
		showResults(out, report)
		return out.Flush()
	}
	var text strings.Builder
	var paths []string
	series := map[string][]seriesRow{}
	for i, f := range b.files {
		if i > 0 {
			text.WriteString("\n")
		}
		results := f.results()
		f.show(&text, results)
		if series[f.path] == nil {
			paths = append(paths, f.path)
		}
		series[f.path] = append(series[f.path], seriesRow{f.point, results[0]})
	}
	for _, path := range paths {
		title := fmt.Sprintf("Summary of the %s of %s", series[path][0].result.Side, ui.InertLine(path))
		if err := showSeries(&text, title, "records", series[path]); err != nil {
			return err
		}
	}
	_, err := io.WriteString(b.w, text.String())
	return err
}

func (f *fileRuns) show(w io.Writer, results []bench.Result) {
	const indent = "  "
	showRate := func(name string, r *bench.Result) {
		showLine(w, indent, name, r.Metric.Text(r.Measured.Median)+", "+bench.MetricMBps.Text(medianRate(r.Bytes, r.Seconds)/1e6))
	}
	main := &results[0]
	writeWrapped(w, "", main.Title, " ")
	for _, warning := range main.Warnings {
		writeWrapped(w, indent, warning, " ")
	}
	showLine(w, indent, "load", main.Load)
	showRate("produced", sideOf(results, producersSide))
	showLatency(w, indent, "acknowledged after", sideOf(results, producersSide).Latency)
	if main.Side == consumersSide {
		showRate("consumed", main)
		showLatency(w, indent, "end-to-end latency", main.Latency)
		showLine(w, indent, backlogSide, counted(int(sideOf(results, backlogSide).Measured.Median), "record"))
	}
	if r := sideOf(results, catchUpSide); r != nil {
		showRate(catchUpSide, r)
		showLatency(w, indent, "acks before it", sideOf(results, fillingSide).Latency)
		showLatency(w, indent, "acks during it", sideOf(results, drainingSide).Latency)
	}
	whose := "the engine and its load"
	if f.run.onBroker {
		whose = "the clients"
	}
	showLine(w, indent, processorSide, fmt.Sprintf("%.2f cores for %s", sideOf(results, processorSide).Measured.Median, whose))
	showLatency(w, indent, "machine's pauses", sideOf(results, pausesSide).Latency)
	if main.Checked > 0 {
		fmt.Fprintf(w, "%sEach group got all records of its topic in order. %d records were checked.\n", indent, main.Checked)
	}
}

// showSecond prints a line for the latest second of a workload.
func (r *filesRun) showSecond(s *workload.Spec, result *workload.Result) {
	last := &result.Seconds[len(result.Seconds)-1]
	acked, received := last.Acked[result.Origin], last.Received[result.Origin]
	side := func(second bench.Second) string {
		p99 := "-"
		if second.P99 > 0 {
			p99 = bench.MetricP99.Text(second.P99)
		}
		return fmt.Sprintf("%11s p99 %-8s", bench.MetricOps.Text(second.Rate), p99)
	}
	line := fmt.Sprintf("%5d s  in %s  out %s  backlog %-8d  %.2f cores", acked.Number, side(bench.Second(acked)), side(bench.Second(received)), acked.Backlog, acked.Cores)
	if r.together {
		line += "  " + ui.InertLine(s.Name)
	}
	fmt.Fprintln(r.cmd.ErrOrStderr(), line)
}
