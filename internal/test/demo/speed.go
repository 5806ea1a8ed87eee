package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog/bench"
)

// workloads are the measurements of the demonstration. The first is the one with which the README begins, and has
// the settings of its command. Bytes applies to a round of one second.
var workloads = []struct {
	name   string
	config bench.Config
}{
	{"Records of 100 B through one pipeline, exactly once and flushed", bench.Config{Workload: bench.Pipeline, Level: "fsync", Rounds: 5, Bytes: 1 << 30}},
	{"Appends of 1 KiB that survive a power loss, 64 writers", bench.Config{Workload: bench.Append, Level: "fsync", Writers: 64}},
	{"Transactions that survive a power loss, 64 producers", bench.Config{Workload: bench.Txn, Level: "fsync", Writers: 64}},
	{"Reads of 1 KiB batches from the page cache, 1 reader", bench.Config{Workload: bench.Read}},
}

// The settings of the other workloads.
const (
	briefRounds = 3
	briefBytes  = 256 << 20
)

// configure returns a workload with rounds of the given length. It reports whether it has lowered their bytes, because
// check has found too little disk space.
func configure(c bench.Config, round time.Duration, check func(bytes int64) error) (_ bench.Config, isShortened bool) {
	scaled := func(bytes int64) int64 { return int64(round.Seconds() * float64(bytes)) }
	c.Rounds = cmp.Or(c.Rounds, briefRounds)
	c.Length, c.Warmup = round, round/5
	c.Bytes = scaled(cmp.Or(c.Bytes, briefBytes))
	isShortened = c.Bytes > scaled(briefBytes) && errors.Is(check(c.Estimate().Disk), bench.ErrDiskSpace)
	if isShortened {
		c.Bytes = scaled(briefBytes)
	}
	return c, isShortened
}

// measure prints the median rate of each workload. A round lasts at most for the given time.
func measure(ctx context.Context, out io.Writer, dir string, round time.Duration) (err error) {
	w, err := bench.OpenWorkspace(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close(false)) }()
	fmt.Fprintf(out, "\n3. The engine's speed on this machine:\n")
	var machine bench.Machine
	busy := false
	for _, workload := range workloads {
		c, isShortened := configure(workload.config, round, w.Check)
		report, err := bench.Run(ctx, w, c)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("measure %q: %w", workload.name, err)
		}
		machine, busy = report.Machine, busy || report.Others() > bench.BusyShare
		fmt.Fprintf(out, "   %-64s %14s\n", workload.name, rateOf(c.Workload, report.Results))
		if isShortened {
			fmt.Fprintln(out, "     The disk has little free space, so these rounds were shorter than those in the README.")
		}
	}
	fmt.Fprintf(out, "   Measured with %d cores on %s, where one flush takes %.2f ms.\n", machine.Cores, machine.FileSystem, machine.FlushP50/1000)
	if busy {
		fmt.Fprintln(out, "   Other programs were busy meanwhile, so an idle machine is faster.")
	}
	return nil
}

// rateOf formats the rate of a workload.
func rateOf(w bench.Workload, results []bench.Result) string {
	r := &results[0]
	switch w {
	case bench.Read: // One read returns many records.
		return number(medianRate(r.Bytes, r.Seconds)/1e6) + " MB/s"
	case bench.Pipeline: // The results begin with the loop by hand, and count transactions.
		r = &results[slices.IndexFunc(results, func(r bench.Result) bool { return r.Side == "RunPipeline" })]
		return number(medianRate(r.Bytes, r.Seconds)/int64(r.Config.RecordBytes)) + "/s"
	}
	return number(medianRate(r.Ops, r.Seconds)) + "/s"
}

// medianRate returns the amount per second of the median round, with three significant digits.
func medianRate(amounts []int64, seconds []float64) int64 {
	rates := make([]float64, len(amounts))
	for i, amount := range amounts {
		rates[i] = float64(amount) / seconds[i]
	}
	slices.Sort(rates)
	rate, unit := rates[len(rates)/2], 1.0
	for rate/unit >= 1000 {
		unit *= 10
	}
	return int64(math.Round(rate/unit) * unit)
}
