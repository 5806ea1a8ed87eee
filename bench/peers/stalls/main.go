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
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/test/benchmain"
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
	length       time.Duration
	rate         float64 // MB/s; 0 sets no limit
	segmentBytes int64
}

func main() {
	s := settings{segmentBytes: 1 << 30} // oncelog's default
	flag.DurationVar(&s.length, "time", time.Minute, "how long each of the two writes")
	flag.Float64Var(&s.rate, "rate", 0, "write at most this many MB/s; 0 sets no limit")
	s.program().Main()
}

func (s *settings) program() benchmain.Program {
	return benchmain.Program{
		Name: "stalls", Profile: "stalls", Validate: s.validate, Measure: s.run, WriteText: writeText,
		SpaceBytes: func() int64 { return 2 * s.storedBytes() },
	}
}

func (s *settings) validate() error {
	if s.length <= 0 || !(s.rate >= 0) {
		return errors.New("want a positive -time, and a -rate of 0 or more")
	}
	return nil
}

// storedBytes returns the most that one writer keeps on the disk.
func (s *settings) storedBytes() int64 { return (keptSegments + 1) * s.segmentBytes }

// run measures oncelog and then the bare writer. The results of the two have the same order.
func (s *settings) run(ctx context.Context, workspace string, r *bench.Report) error {
	rate, dir := s.rate, filepath.Join(workspace, "trial-stalls")
	for _, side := range []struct {
		name string
		open func(ctx context.Context, dir string, segmentBytes int64) (writer, error)
	}{{"oncelog", openStore}, {"bare writer", openBare}} {
		if err := errors.Join(os.Mkdir(dir, 0o755), bench.PrepareRound(dir, s.storedBytes())); err != nil {
			return err
		}
		w, err := side.open(ctx, dir, s.segmentBytes)
		if err != nil {
			return err
		}
		got, err := sustain(ctx, w, s.length, rate)
		if err = errors.Join(err, w.close(), os.RemoveAll(dir)); err != nil {
			return fmt.Errorf("%s: %w", side.name, err)
		}
		r.Results, rate = append(r.Results, got.results(side.name)...), got.rate
	}
	return nil
}

// writeText prints a report of run.
func writeText(out io.Writer, r *bench.Report) error {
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
	return []bench.Result{
		benchmain.Result("longest append", side, bench.MetricSeconds, o.longest.Seconds()),
		benchmain.Result(fmt.Sprint("appends over ", longAppend), side, "count", float64(o.stalls)),
		benchmain.Result("throughput", side, bench.MetricMBps, o.rate),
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
