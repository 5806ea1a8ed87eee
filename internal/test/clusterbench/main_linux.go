package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/stats"
	"github.com/oncelog/oncelog/internal/test/benchmain"
)

// settings are the flags.
type settings struct {
	programs   string
	links      numbers // Mbit/s
	disk       int     // MB/s
	batches    numbers // KiB
	partitions int
	rounds     int
	length     time.Duration
}

// numbers is a flag with a list of positive numbers.
type numbers []int

func (n *numbers) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*n), "[]"), " ", ",")
}

func (n *numbers) Set(text string) error {
	*n = nil
	for field := range strings.SplitSeq(text, ",") {
		number, err := strconv.Atoi(field)
		if err != nil || number < 1 {
			return errors.New("want positive numbers with commas")
		}
		*n = append(*n, number)
	}
	return nil
}

func main() {
	group := os.Getenv(groupVariable)
	if group == "" {
		os.Exit(runIsolated())
	}
	s := settings{links: numbers{100, 250}, batches: numbers{64, 960}}
	flag.StringVar(&s.programs, "oncelog", "bin/oncelog", "the command; several with commas are measured in alternating rounds")
	flag.Var(&s.links, "link", "rates of each node's link in Mbit/s")
	flag.IntVar(&s.disk, "disk", 20, "rate at which each node's disk writes, in MB/s")
	flag.Var(&s.batches, "batch", "sizes of a batch in KiB")
	flag.IntVar(&s.partitions, "partitions", 6, "partitions, each of which has a connection with five requests in flight")
	flag.IntVar(&s.rounds, "rounds", 3, "rounds of each figure")
	flag.DurationVar(&s.length, "time", 20*time.Second, "how long a round would take at the bound")
	measure := func(ctx context.Context, dir string, r *bench.Report) error {
		return s.measure(ctx, controlGroup(group), dir, r)
	}
	benchmain.Program{Name: "clusterbench", Profile: "cluster", Validate: s.validate, Measure: measure, WriteText: writeText}.Main()
}

// batchKiBMax keeps a batch within the default limit of a topic.
const batchKiBMax = 1000

func (s *settings) validate() error {
	if s.disk < 1 || s.partitions < 1 || s.rounds < 1 || s.length <= 0 {
		return errors.New("want positive -disk, -partitions, -rounds and -time")
	}
	if slices.Max(s.batches) > batchKiBMax {
		return fmt.Errorf("-batch has %d: want at most %d", slices.Max(s.batches), batchKiBMax)
	}
	if volume := s.hardware(slices.Max(s.links)).bound() * s.length.Seconds(); volume > volumeMax {
		return fmt.Errorf("a round would produce %.0f MB, and the disks take %d: lower -time or the rates", volume/1e6, volumeMax/1_000_000)
	}
	return nil
}

func (s *settings) hardware(linkMbits int) hardware {
	return hardware{linkBytes: int64(linkMbits) * 1e6 / 8, diskBytes: int64(s.disk) * 1e6}
}

// measure builds the network, and measures all figures.
func (s *settings) measure(ctx context.Context, group controlGroup, dir string, r *bench.Report) (err error) {
	site, err := newSite(group, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.close()) }()
	for _, link := range s.links {
		for _, batch := range s.batches {
			name := fmt.Sprintf("link=%dMbit/disk=%dMB/batch=%dKiB", link, s.disk, batch)
			h := s.hardware(link)
			l := load{partitions: s.partitions, batchKiB: batch, bytes: int64(h.bound() * s.length.Seconds())}
			results, err := s.compare(ctx, site, name, h, l)
			if err != nil {
				return err
			}
			r.Results = append(r.Results, results...)
		}
	}
	return nil
}

// sideBound is the side of a figure that has its bound. The other sides are the programs.
const sideBound = "bound"

// compare measures one figure with each program, in alternating rounds. The first result is the bound.
func (s *settings) compare(ctx context.Context, site *site, name string, h hardware, l load) ([]bench.Result, error) {
	programs := strings.Split(s.programs, ",")
	rates := make([][]float64, len(programs))
	for round := range s.rounds {
		for step := range programs {
			i := (step + round) % len(programs)
			rate, err := site.round(ctx, programs[i], h, l)
			if err != nil {
				return nil, fmt.Errorf("%s, %s, round %d: %w", name, programs[i], round+1, err)
			}
			fmt.Fprintf(os.Stderr, "%s, %s: %.2f MB/s\n", name, programs[i], rate/1e6)
			rates[i] = append(rates[i], rate/1e6)
		}
	}
	bounds := slices.Repeat([]float64{h.bound() / 1e6}, s.rounds)
	results := []bench.Result{benchmain.Result(name, sideBound, bench.MetricMBps, bounds...)}
	for i, program := range programs {
		results = append(results, benchmain.Result(name, program, bench.MetricMBps, rates[i]...))
	}
	return results, nil
}

// writeText prints a report.
func writeText(out io.Writer, r *bench.Report) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\tprogram\tMB/s\tbound\tshare")
	var bound bench.Result
	for _, one := range r.Results {
		if one.Side == sideBound {
			bound = one
			continue
		}
		shares := stats.Ratios(one.Samples, bound.Samples)
		fmt.Fprintf(w, "%s\t%s\t%.2f\t%.2f\t%.2f (%.2f to %.2f)\n", one.Name, one.Side, one.Measured.Median,
			bound.Measured.Median, stats.Median(shares), slices.Min(shares), slices.Max(shares))
	}
	return w.Flush()
}
