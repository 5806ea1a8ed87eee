package measure

import (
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
	run       *filesRun
	path      string
	spec      workload.Spec
	point     []ui.Choice
	rounds    []workload.Result
	origin    workload.Origin // of the latencies; FromSend if any round has missed the rate
	isStopped bool            // The last round has ended early.
}

// add adds a round that has ended with err, if it has measured anything.
func (f *fileRuns) add(round workload.Result, err error) {
	if round.Test.Acked.Records > 0 || err == nil {
		f.rounds = append(f.rounds, round)
		f.origin = max(f.origin, round.Origin)
		f.isStopped = err != nil
	}
}

// unfitForName matches what cannot be part of an option in the name of a benchmark.
var unfitForName = regexp.MustCompile(`[^\pL\pN._-]`)

// names returns the name of the results, and their title.
func (f *fileRuns) names() (name, title string) {
	s := &f.spec
	stem := strings.TrimSuffix(filepath.Base(f.path), filepath.Ext(f.path))
	name = "workload/file=" + unfitForName.ReplaceAllString(stem, "-")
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
	return all
}

// result returns one side. The function returns its main figure in a round, and the records that it is about.
func (f *fileRuns) result(side string, metric bench.Metric, of func(*workload.Result) (float64, *workload.Figures)) bench.Result {
	s := &f.spec
	r := bench.Result{Side: side, Metric: metric, Rounds: len(f.rounds), Interrupted: f.isStopped,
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
			if second, ok := map[string]bench.Second{producersSide: bench.Second(both.Acked[f.origin]), consumersSide: bench.Second(both.Received[f.origin])}[side]; ok {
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
	s, sides := &f.spec, map[string]*bench.Result{}
	for i := range results {
		sides[results[i].Side] = &results[i]
	}
	say := func(when bool, format string, args ...any) {
		if when {
			writeWrapped(w, indent, fmt.Sprintf(format, args...), " ")
		}
	}
	showRate := func(name string, r *bench.Result) {
		showLine(w, indent, name, bench.MetricOps.Text(r.Measured.Median)+", "+bench.MetricMBps.Text(medianRate(r.Bytes, r.Seconds)/1e6))
	}
	produced, cores := sides[producersSide], sides[processorSide].Measured.Median
	writeWrapped(w, "", produced.Title, " ")
	say(s.Rate > 0 && f.origin == workload.FromSend, "The rate was not reached: the producers sustained %s. Latency counts from the send.",
		bench.MetricOps.Text(produced.Measured.Median))
	say(s.Rate == 0, "This is the highest rate that was sustained. Latency counts from the send.")
	showLine(w, indent, "load", fmt.Sprintf("%s, %s, %s, %s", counted(s.Topics, "topic"), counted(s.Topics*s.Partitions, "partition"),
		counted(s.Topics*s.Producers, "producer"), counted(s.Topics*s.Groups*s.Consumers, "consumer")))
	showRate("produced", produced)
	showLatency(w, indent, "acknowledged after", produced.Latency)
	if consumed := sides[consumersSide]; consumed != nil {
		showRate("consumed", consumed)
		showLatency(w, indent, "end-to-end latency", consumed.Latency)
		showLine(w, indent, backlogSide, counted(int(sides[backlogSide].Measured.Median), "record"))
	}
	if r := sides[catchUpSide]; r != nil {
		showLine(w, indent, catchUpSide, r.Metric.Text(r.Measured.Median)+", at "+bench.MetricMBps.Text(medianRate(r.Bytes, r.Seconds)/1e6))
		showLatency(w, indent, "acks before it", sides[fillingSide].Latency)
		showLatency(w, indent, "acks during it", sides[drainingSide].Latency)
	}
	whose := map[bool]string{true: "the clients", false: "the engine and its load"}[f.run.onBroker]
	showLine(w, indent, processorSide, fmt.Sprintf("%.2f cores for %s", cores, whose))
	showLatency(w, indent, "machine's pauses", sides[pausesSide].Latency)
	var sent, repeats int64
	for i := range f.rounds {
		sent += f.rounds[i].Sent
		repeats += f.rounds[i].Repeats
	}
	say(f.run.onBroker && cores > 0.9, "The clients kept a core busy, so they may have limited the rate or added to the latency.")
	say(f.isStopped, "The run ended early, so it does not show that every record arrived.")
	say(!f.isStopped && s.Groups > 0, "Each group got all records of its topic in order. %s were checked.", counted(int(sent), "record"))
	say(repeats > 0, "%s came again after a rebalance.", counted(int(repeats), "record"))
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
