package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// result returns the rounds of a load in the form of the other benchmarks, so that they can be compared.
// Its operations are transactions for the metric ops/s, and otherwise records.
func (s *serverRun) result(l *serverLoad, rounds []serverRound, interrupted bool) bench.Result {
	r := bench.Result{
		Name: fmt.Sprintf("%s/size=%s/batch=%d/writers=%d/readers=%d/partitions=%d",
			l.name, bench.SizeText(int64(l.size)), l.batch, l.writers, l.readers, l.partitions),
		Side: "broker", Metric: l.metric, Rounds: len(rounds), Interrupted: interrupted,
		Config: bench.Config{RecordBytes: l.size, RecordsPerBatch: l.batch, Writers: l.writers, Partitions: l.partitions,
			Rounds: s.rounds, Length: l.length, Warmup: s.warmup},
	}
	if l.metric == bench.MetricMBps {
		r.Config.Bytes = l.bytes
	}
	if l.readsExisting {
		r.Name = fmt.Sprintf("%s/records=existing/readers=%d/partitions=%d", l.name, l.readers, l.partitions)
		r.Config.RecordBytes, r.Config.RecordsPerBatch, r.Config.Bytes = 0, 0, 0
	}
	if l.compresses() {
		r.Name, r.Config.Codec = r.Name+"/compression="+l.compression, l.compression
	}
	if l.metric == bench.MetricP50 {
		r.Name, r.Config.Rate = fmt.Sprintf("%s/rate=%d", r.Name, l.rate), float64(l.rate)
	}
	var latencies []*hdrhistogram.Histogram
	for _, round := range rounds {
		operations, counted, bytes := round.Totals()
		if round.plainBytes > 0 {
			r.Compressed = append(r.Compressed, bytes)
			bytes = round.plainBytes
		}
		seconds, sample := round.elapsed.Seconds(), float64(round.Percentile(50))/float64(time.Microsecond)
		switch l.metric {
		case bench.MetricMBps:
			sample = float64(bytes) / 1e6 / seconds
		case bench.MetricOps:
			counted, sample = operations, float64(operations)/seconds
		}
		r.Samples, r.Seconds = append(r.Samples, sample), append(r.Seconds, seconds)
		r.Ops, r.Bytes = append(r.Ops, counted), append(r.Bytes, bytes)
		latencies = append(latencies, round.Latencies())
	}
	r.Measured = bench.Spread{Median: stats.Median(r.Samples), Min: slices.Min(r.Samples), Max: slices.Max(r.Samples)}
	r.SetLatencies(latencies)
	return r
}

// showServerResult prints the result of a load in words.
func showServerResult(w io.Writer, l *serverLoad, r *bench.Result) {
	title := l.title(l)
	if slices.ContainsFunc(l.point, func(c ui.Choice) bool { return c.Flag == "partitions" }) {
		title += ", " + counted(l.partitions, "partition")
	}
	if l.compresses() {
		title += ", " + l.compression
	}
	fmt.Fprintln(w)
	writeWrapped(w, "", title, " ")
	name := "throughput"
	if r.Metric == bench.MetricP50 {
		name = "median latency"
	}
	showSpread(w, "  ", name, r.Metric.Text, r.Samples)
	if r.Compressed != nil {
		showLine(w, "  ", "after compression", r.Metric.Text(medianRate(r.Compressed, r.Seconds)/1e6)+", which is "+compressedText(r))
	}
	if r.Metric != bench.MetricOps {
		showLine(w, "  ", "records", bench.MetricOps.Text(medianRate(r.Ops, r.Seconds)))
	}
	showLatency(w, "  ", l.operation+" latency", r.Latency)
}

// serverReport prints a report on a running broker. Its results are those of the first loads.
func (b *benchOutput) serverReport(r *bench.Report, broker string, loads []*serverLoad) error {
	if b.format != ui.FormatText {
		return b.report(r)
	}
	var text strings.Builder
	fmt.Fprintln(&text, broker)
	var series []seriesRow
	for i := range r.Results {
		l := loads[i]
		showServerResult(&text, l, &r.Results[i])
		series = append(series, seriesRow{l.point, r.Results[i]})
		if i+1 < len(r.Results) && loads[i+1].name == l.name {
			continue
		}
		if err := showSeries(&text, "Summary of "+l.name, l.operations(), series); err != nil {
			return err
		}
		series = nil
	}
	if slices.ContainsFunc(loads, (*serverLoad).compresses) {
		text.WriteString("\nThe values are JSON events. Throughput counts their bytes before compression.\n")
	}
	if slices.ContainsFunc(r.Results, func(one bench.Result) bool { return one.Noisy() }) {
		text.WriteString("\nA noisy result has fewer than three rounds, or its rounds differ by more than 25%.\n")
	}
	var notes []string
	for i := range r.Results {
		one := &r.Results[i]
		notes = append(notes, missedRateNote(one))
		if one.Metric == bench.MetricMBps && !loads[i].onlyReads && isShort(one) {
			notes = append(notes, endedEarlyNote(one))
		}
	}
	if joined := joinNotes(notes); joined != "" {
		text.WriteString("\n" + joined)
	}
	_, err := io.WriteString(b.w, text.String())
	return err
}

func counted(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
