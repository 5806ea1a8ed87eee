package main

import (
	"fmt"
	"io"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/stats"
	"github.com/oncelog/oncelog/internal/test/benchmain"
)

const lineFormat = "%-18s %12s %8s %14s %9s %9s  %s\n"

// writeHead prints what comes before the first row of the table.
func (s *settings) writeHead(w io.Writer) {
	fmt.Fprintf(w, "Modelled figures for %d cores and a drive of %g GB/s, with fsync durability.\n", s.cores, s.gbps)
	fmt.Fprint(w, "The model was never compared with a real server.\n")
	fmt.Fprint(w, "A row is bytes/partitions/writers, and txnN is a transaction over N partitions.\n")
	if !s.hasRequirements() {
		fmt.Fprintf(w, "Shares are required only with %d cores or more and a drive of %d GB/s.\n", coresMin, standardGBps)
	}
	fmt.Fprintf(w, "\n"+lineFormat, "Row", "Operations/s", "MB/s", "Share of bare", "Required", "p99", "Met")
}

// writeLine prints a row of the table.
func (o *outcome) writeLine(w io.Writer) {
	required, met := "-", "-"
	if o.required > 0 {
		required = fmt.Sprintf("%.3f", o.required)
		met = "yes"
	}
	if o.isMissed() {
		met = "NO"
	}
	fmt.Fprintf(w, lineFormat, o.work, fmt.Sprintf("%.0f", o.rate()), fmt.Sprintf("%.0f", o.megabytes(o.rate())),
		fmt.Sprintf("%.3f", o.share()), required, fmt.Sprintf("%.0f µs", stats.Median(o.p99s)), met)
	if o.work.BesideSmall {
		fmt.Fprintf(w, "  A small append beside it has a p50 of %.0f µs.\n", stats.Median(o.smallP50s))
	}
}

// report returns the outcomes in the form that "make bench-publish" reads.
func (s *settings) report(outcomes []outcome) *bench.Report {
	r := &bench.Report{Started: time.Now(), Profile: "model"}
	r.Machine = bench.Machine{CPU: "modelled, and never compared with a real server", Cores: s.cores, GOMAXPROCS: s.cores}
	for i := range outcomes {
		o := &outcomes[i]
		metric, convert := bench.MetricMBps, o.megabytes
		if o.work.Touched > 0 || o.work.ValueBytes < 1<<10 || o.work.Writers == 1 {
			metric, convert = bench.MetricOps, func(ops float64) float64 { return ops }
		}
		var ours, bare []float64
		for _, rate := range o.rates {
			ours = append(ours, convert(rate))
			bare = append(bare, convert(o.bare))
		}
		name := o.work.String()
		result := benchmain.Result(name, "oncelog", metric, ours...)
		result.Latency = &bench.Latency{P99: stats.Median(o.p99s)}
		r.Results = append(r.Results, result, benchmain.Result(name, "bare", metric, bare...))
	}
	return r
}
