// Command stalls measures the longest append during sustained writes, for oncelog with os durability
// and for a bare writer.
//
//	go run ./stalls -dir /mnt/nvme
//
// One goroutine appends batches of 1 KiB to oncelog as fast as it can. The bare writer then writes
// the same batches at the rate that oncelog has reached. Both write new files, sync them in the
// background and delete the old ones, so the bare writer shows which stalls the machine causes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
)

const (
	recordBytes = 1 << 10
	// keptSegments is the number of full segments that are not deleted.
	keptSegments = 2
	// longAppend is the latency from which an append counts as a stall.
	longAppend = 10 * time.Millisecond
)

// settings are the flags.
type settings struct {
	dir, format  string
	length       time.Duration
	rate         float64 // MB/s; 0 sets no limit
	segmentBytes int64
}

func main() {
	s := settings{segmentBytes: 1 << 30} // oncelog's default
	flag.StringVar(&s.dir, "dir", ".", "create oncelog-bench in this directory, whose disk is measured")
	flag.StringVar(&s.format, "o", "text", "format: text or json")
	flag.DurationVar(&s.length, "time", time.Minute, "how long each of the two writes")
	flag.Float64Var(&s.rate, "rate", 0, "write at most this many MB/s; 0 sets no limit")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r, err := s.run(ctx)
	if err == nil {
		err = s.write(os.Stdout, r)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "stalls:", err)
		os.Exit(1)
	}
}

// run measures oncelog and then the bare writer. The results of the two have the same order.
func (s *settings) run(ctx context.Context) (r *bench.Report, err error) {
	if s.length <= 0 || !(s.rate >= 0) || s.format != "text" && s.format != "json" {
		return nil, errors.New("want a positive -time, a -rate of 0 or more, and -o text or -o json")
	}
	space, err := bench.OpenWorkspace(filepath.Join(s.dir, "oncelog-bench"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, space.Close(false)) }()
	stored := (keptSegments + 1) * s.segmentBytes
	if err := space.Check(2 * stored); err != nil {
		return nil, err
	}
	r = &bench.Report{Started: time.Now(), Profile: "stalls"}
	if r.Machine, err = bench.ThisMachine(ctx, space); err != nil {
		return nil, err
	}
	rate, dir := s.rate, filepath.Join(space.Dir(), "trial-stalls")
	for _, side := range []struct {
		name string
		open func(ctx context.Context, dir string, segmentBytes int64) (writer, error)
	}{{"oncelog", openStore}, {"bare writer", openBare}} {
		if err := errors.Join(os.Mkdir(dir, 0o755), bench.PrepareRound(dir, stored)); err != nil {
			return nil, err
		}
		w, err := side.open(ctx, dir, s.segmentBytes)
		if err != nil {
			return nil, err
		}
		got, err := sustain(ctx, w, s.length, rate)
		if err = errors.Join(err, w.close(), os.RemoveAll(dir)); err != nil {
			return nil, fmt.Errorf("%s: %w", side.name, err)
		}
		r.Results, rate = append(r.Results, got.results(side.name)...), got.rate
	}
	return r, nil
}

// write prints a report of run.
func (s *settings) write(out io.Writer, r *bench.Report) error {
	if s.format == "json" {
		return r.WriteJSON(out)
	}
	ours, bare := r.Results[:len(r.Results)/2], r.Results[len(r.Results)/2:]
	lines := [][]string{{"", ours[0].Side, bare[0].Side, ""}}
	for i := range ours {
		a, b := report.Digits(ours[i].Samples[0]), report.Digits(bare[i].Samples[0])
		lines = append(lines, []string{ours[i].Name, a, b, string(ours[i].Metric)})
	}
	report.WriteAligned(out, lines)
	return nil
}

// outcome is what one writer has reached.
type outcome struct {
	rate    float64 // MB/s
	longest time.Duration
	stalls  int
}

func (o outcome) results(side string) []bench.Result {
	result := func(name string, m bench.Metric, value float64) bench.Result {
		samples := []float64{value}
		return bench.Result{Name: name, Side: side, Metric: m, Rounds: 1,
			Samples: samples, Measured: report.Spread(samples)}
	}
	return []bench.Result{
		result("longest append", bench.MetricSeconds, o.longest.Seconds()),
		result(fmt.Sprint("appends over ", longAppend), "count", float64(o.stalls)),
		result("throughput", bench.MetricMBps, o.rate),
	}
}

// sustain appends for the given time. A writer that is ahead of the rate sleeps between two appends.
func sustain(ctx context.Context, w writer, length time.Duration, rate float64) (o outcome, err error) {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, make([]byte, recordBytes))
	b, err := builder.Finish()
	if err != nil {
		return o, err
	}
	if err := w.append(ctx, b); err != nil { // The first append creates files.
		return o, err
	}
	began, megabytes := time.Now(), 0.0
	for now := time.Duration(0); now < length && ctx.Err() == nil; {
		before := now
		if err := w.append(ctx, b); err != nil {
			return o, err
		}
		now, megabytes = time.Since(began), megabytes+float64(len(b))/1e6
		o.longest = max(o.longest, now-before)
		if now-before > longAppend {
			o.stalls++
		}
		if rate > 0 && megabytes/rate > (now+time.Millisecond).Seconds() {
			time.Sleep(time.Duration(megabytes/rate*float64(time.Second)) - now)
			now = time.Since(began)
		}
	}
	o.rate = megabytes / time.Since(began).Seconds()
	return o, ctx.Err()
}
