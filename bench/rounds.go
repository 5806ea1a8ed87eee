package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// side is one of several things that are measured in turn: the engine, or a reference.
// All methods are called from one goroutine.
type side interface {
	// prepare creates what the side needs and warms up. It is not measured.
	prepare(ctx context.Context) error
	// round does the work of one round.
	round(ctx context.Context) (sample, error)
	// close releases what prepare created, even if prepare failed.
	close() error
}

// sample is the result of one round.
type sample struct {
	ops, bytes int64
	compressed int64 // what bytes are after compression; 0: there is no compression
	elapsed    time.Duration
	processor  time.Duration           // of the whole process during the round; 0: it was not measured
	latency    *hdrhistogram.Histogram // nil: the latency of single operations was not measured
	value      float64                 // the figure of a metric without a constant
	others     float64                 // share of the processors that others used during the round of all sides
	usage      usage                   // only a coreLoad measures it
}

// round has a sample of each side.
type round struct {
	samples []sample
	others  float64
}

// Metric is the unit of a figure. Besides the constants there are units of single
// figures, such as "allocs/op". Rates are better when larger, all others when smaller.
type Metric string

// Metrics that all workloads have.
const (
	MetricMBps    Metric = "MB/s" // 10^6 bytes
	MetricOps     Metric = "ops/s"
	MetricP50     Metric = "p50 µs"
	MetricP99     Metric = "p99 µs"
	MetricP999    Metric = "p99.9 µs"
	MetricSeconds Metric = "s"
)

// moreIsBetter reports whether larger figures are better.
func (m Metric) moreIsBetter() bool {
	return m == MetricMBps || m == MetricOps || m == MetricRecords || m == unitMBpsProcessor
}

func (s *sample) metric(m Metric) float64 {
	switch m {
	case MetricMBps:
		return perSecond(s.bytes, s.elapsed) / 1e6
	case MetricOps:
		return perSecond(s.ops, s.elapsed)
	case MetricSeconds:
		return s.elapsed.Seconds()
	case MetricP50, MetricP99, MetricP999:
		l := latencyOf(s.latency)
		switch {
		case l == nil:
			return 0
		case m == MetricP50:
			return l.P50
		case m == MetricP99:
			return l.P99
		}
		return l.P999
	}
	return s.value
}

func perSecond(n int64, elapsed time.Duration) float64 {
	if elapsed <= 0 {
		return 0
	}
	return float64(n) / elapsed.Seconds()
}

// namedSide is a side with its name and main metric.
type namedSide struct {
	name   string // engine, floor, prototype …
	params string // name of its results
	metric Metric // its main figure
	side   side
}

// series has the samples of one side, one per round.
type series struct {
	namedSide
	samples []sample
	meter   *timeline.Meter // nil: it has no timeline
	seconds []Second
}

func (s *series) values(m Metric) []float64 {
	v := make([]float64, len(s.samples))
	for i := range s.samples {
		v[i] = s.samples[i].metric(m)
	}
	return v
}

// runRounds measures the sides in turn. When ctx ends, it returns the complete rounds
// with the error of ctx. A round counts only if all sides completed it, so that all have
// the same number of rounds.
func runRounds(ctx context.Context, c *Config, sides ...namedSide) (_ []series, err error) {
	all := make([]series, len(sides))
	for i, one := range sides {
		all[i].namedSide = one
	}
	if c.isRun {
		all[0].meter = timeline.New(time.Duration(c.Rounds)*c.Length, func(s timeline.Second) {
			all[0].seconds = append(all[0].seconds, Second(s))
			if c.EachSecond != nil {
				c.EachSecond(Second(s))
			}
		})
	}
	if all[0].meter != nil { // No round is repeated and discarded, because the result must cover the seconds that were shown.
		c.pace = pace{}
	}
	defer func() {
		for i := range all {
			err = errors.Join(err, all[i].side.close())
		}
	}()
	for i := range all {
		c.reportProgress("%s: %s: prepare", all[i].params, all[i].name)
		if err := all[i].side.prepare(ctx); err != nil {
			return all, during(ctx, all[i].namedSide, err)
		}
	}
	var done []round
	began := time.Now()
	for c.another(done, began) && err == nil {
		var r round
		if r, err = c.round(ctx, all, len(done)+1); err == nil {
			done = append(done, r)
		}
	}
	for _, r := range calmest(done, c.Rounds) {
		r.addTo(all)
	}
	if err != nil {
		return all, err
	}
	return all, c.repeatUntilSteady(ctx, all, time.Since(began)/time.Duration(max(len(done), 1)))
}

// addTo adds the samples of a round to the series of their sides.
func (r round) addTo(all []series) {
	for i := range all {
		r.samples[i].others = r.others
		all[i].samples = append(all[i].samples, r.samples[i])
	}
}

// round measures round n of all sides.
func (c *Config) round(ctx context.Context, all []series, n int) (r round, err error) {
	before := processorsNow()
	r.samples = make([]sample, len(all))
	for i := range all {
		if n <= c.Rounds {
			c.reportProgress("%s: %s: round %d of %d", all[i].params, all[i].name, n, c.Rounds)
		} else {
			c.reportProgress("%s: %s: another round, because the others were disturbed or differed", all[i].params, all[i].name)
		}
		c.meter = all[i].meter
		r.samples[i], err = all[i].side.round(ctx)
		c.meter = nil
		if err != nil {
			return r, during(ctx, all[i].namedSide, err)
		}
		if err := ctx.Err(); err != nil {
			return r, err
		}
	}
	r.others = processorsNow().othersSince(before)
	return r, nil
}

// during adds the name of the side to an error. If ctx has ended, it returns the error of
// ctx instead.
func during(ctx context.Context, c namedSide, err error) error {
	if e := ctx.Err(); e != nil {
		return e
	}
	return fmt.Errorf("%s: %s: %w", c.params, c.name, err)
}
