package bench

import (
	"context"
	"errors"
	"math"
	"runtime/pprof"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// writer identifies a writer and the partition that it appends to.
type writer struct {
	index     int
	partition int
}

// sink receives appends. It is the engine or a reference. append must be safe for
// concurrent use. The other methods are called by one goroutine while no append runs,
// except flush, which also runs during appends if Config.FlushEvery is set.
type sink interface {
	append(ctx context.Context, w writer, b batch.Batch) error
	// flush makes earlier appends durable.
	flush(ctx context.Context) error
	// drain empties the memory that appends are written to. It is called between bursts.
	drain(ctx context.Context) error
	// reset prepares the next round: it frees disk space. fresh reports whether the sink
	// is new and empty.
	reset(ctx context.Context) (fresh bool, err error)
	open(ctx context.Context) error
	close() error
}

// chunkBytes is the number of bytes of batches that are built at a time.
const chunkBytes = 256 << 10

// load is a side that appends to a sink.
type load struct {
	config  *Config
	stage   string // for profiles
	sink    sink
	sources [][]*source // by writer, then by the writer's partitions
	parts   [][]int     // partitions of each writer
	last    sample      // of the last round or warm-up
}

// newLoad returns the side with its sources. Several writers share a partition, or each
// writer appends to several partitions in turn.
func newLoad(c *Config, stage string, s sink) *load {
	l := &load{config: c, stage: stage, sink: s}
	_, isEngine := s.(*engine)
	for w := range c.Writers {
		var parts []int
		for p := w % c.Partitions; p < c.Partitions; p += c.Writers {
			parts = append(parts, p)
		}
		sources := make([]*source, len(parts))
		for i, p := range parts {
			sources[i] = newSource(c, int64(1+w*c.Partitions+p)<<32)
			sources[i].drafts = isEngine && c.Call == CallDraft
		}
		l.parts, l.sources = append(l.parts, parts), append(l.sources, sources)
	}
	return l
}

// compress makes all sources copy one compressed batch, if the workload has a codec.
func (l *load) compress() error {
	if !l.config.compresses() {
		return nil
	}
	compressed, err := newCompressedBatch(l.config)
	for _, s := range slices.Concat(l.sources...) {
		s.compressed = compressed
	}
	return err
}

func (l *load) prepare(ctx context.Context) error {
	if err := l.compress(); err != nil {
		return err
	}
	if err := l.sink.open(ctx); err != nil {
		return err
	}
	// The first append of each writer creates files, which can take as long as the whole
	// warm-up. Run it separately.
	_, err := l.run(ctx, 1)
	if l.stage == l.config.stage() && l.config.Length > settledAfter { // shorter rounds are tests
		settle(ctx, bytesWritten)
	}
	if err == nil && l.config.Warmup > 0 {
		_, err = l.run(ctx, l.config.Warmup)
	}
	return err
}

func (l *load) round(ctx context.Context) (sample, error) {
	fresh, err := l.sink.reset(ctx)
	if err != nil {
		return sample{}, err
	}
	if fresh {
		for _, sources := range l.sources {
			for _, s := range sources {
				s.restart()
			}
		}
	}
	if err := l.config.prepareAfter(l.last); err != nil {
		return sample{}, err
	}
	s, err := l.run(ctx, l.config.Length)
	return s, errors.Join(err, l.sink.drain(ctx))
}

func (l *load) close() error { return l.sink.close() }

// run appends until length has passed or the bytes of a round are written. Each writer
// appends at least once.
func (l *load) run(ctx context.Context, length time.Duration) (sample, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := l.flushBeside(ctx, cancel)
	workers := newWorkers(l.config, l.config.Timed)
	var running sync.WaitGroup
	processor, start := timeline.ProcessorTime(), time.Now()
	for i := range workers {
		w := &workers[i]
		w.load, w.deadline = l, start.Add(length)
		running.Go(func() {
			labels := pprof.Labels("stage", l.stage, "partition", strconv.Itoa(l.parts[i][0]))
			pprof.Do(ctx, labels, func(ctx context.Context) {
				if err := w.span(func() error { return w.work(ctx, start) }); err != nil {
					cancel(err)
				}
			})
		})
	}
	l.config.meter.During(running.Wait)
	processor = timeline.ProcessorTime() - processor
	err := context.Cause(ctx)
	stop()
	l.last = sumUp(workers)
	if l.config.Rate == 0 { // An open loop spins until each append is due, which would hide the cost of the append.
		l.last.processor = processor
	}
	return l.last, err
}

// flushBeside flushes the sink at the interval Config.FlushEvery in a goroutine. stop
// ends the goroutine and waits for it.
func (l *load) flushBeside(ctx context.Context, cancel context.CancelCauseFunc) (stop func()) {
	if l.config.FlushEvery == 0 {
		return func() {}
	}
	ctx, end := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(l.config.FlushEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				if err := l.sink.flush(context.WithoutCancel(ctx)); err != nil {
					cancel(err)
					return
				}
			}
		}
	})
	return func() { end(); running.Wait() }
}

// sumUp returns the sum of the workers. Its time is from the start of the first to the end of
// the last, less the pauses that all of them have made. Their rates cannot be added: more workers
// than processors may run one after another.
//
// The time includes the building of batches. It could be subtracted for one worker, but not for many, because
// some build while others append. One writer would then seem faster than many.
func sumUp(workers []worker) sample {
	var s sample
	first, last, paused := workers[0].began, workers[0].ended, time.Duration(math.MaxInt64)
	for i := range workers {
		w := &workers[i]
		s.ops, s.bytes = s.ops+w.ops, s.bytes+w.bytes
		s.compressed += w.compressed
		if w.began.Before(first) {
			first = w.began
		}
		if w.ended.After(last) {
			last = w.ended
		}
		paused = min(paused, w.paused)
		if w.latency != nil {
			w.latency.flush()
			s.latency = w.latency.round.histogram
		}
	}
	s.elapsed = last.Sub(first) - paused
	return s
}

// worker is one writer in one round.
type worker struct {
	load     *load
	index    int
	deadline time.Time
	bytesMax int64
	latency  *recorder // nil: the latency of single appends is not measured

	calls calls

	meter                    *timeline.Meter
	countedOps, countedBytes int64 // what the meter has got

	ops, bytes   int64
	compressed   int64 // what bytes are after compression; 0: there is no compression
	began, ended time.Time
	paused       time.Duration // the part of that time that is not measured
}

// newWorkers returns the workers of a round. Call it before the clock starts.
func newWorkers(c *Config, timed bool) []worker {
	workers := make([]worker, c.Writers)
	var round roundLatencies
	if timed {
		round.histogram = newHistogram()
	}
	for i := range workers {
		workers[i] = worker{index: i, bytesMax: c.Bytes / int64(c.Writers), meter: c.meter}
		if timed {
			workers[i].latency = &recorder{round: &round}
		}
	}
	return workers
}

// span runs the work of w, and notes when, unless the work does that itself.
func (w *worker) span(work func() error) error {
	w.began = time.Now()
	err := work()
	if w.ended.IsZero() {
		w.ended = time.Now()
	}
	return err
}

func (w *worker) work(ctx context.Context, start time.Time) error {
	switch c := w.load.config; {
	case c.Rate > 0:
		return w.openLoop(ctx, start)
	case c.Timed:
		return w.timedLoop(ctx)
	}
	return w.closedLoop(ctx)
}

// turn returns the source and the partition of the n-th chunk or append.
func (w *worker) turn(n int) (*source, writer) {
	i := n % len(w.load.parts[w.index])
	return w.load.sources[w.index][i], writer{index: w.index, partition: w.load.parts[w.index][i]}
}

// took counts a batch of a source.
func (w *worker) took(from *source, b batch.Batch) {
	w.ops++
	if from.compressed == nil {
		w.bytes += from.sizeOf(b)
		return
	}
	w.bytes += from.compressed.plainBytes
	w.compressed += from.sizeOf(b)
}

// count gives the meter the operations since the last call, and a latency unless that is 0.
func (w *worker) count(latency time.Duration) {
	w.meter.Add(w.index, w.ops-w.countedOps, w.bytes-w.countedBytes, latency)
	w.countedOps, w.countedBytes = w.ops, w.bytes
}

// sampleEvery is how many appends of a closed loop share one latency in a timeline. It is a prime, so that the samples
// fall on all places of a chunk.
const sampleEvery = 61

// sendCounted is send for a closed loop. It reads the clock only for the samples of a timeline.
func (w *worker) sendCounted(ctx context.Context, from *source, to writer) error {
	if w.meter == nil || w.ops-w.countedOps < sampleEvery {
		return w.send(ctx, from, to)
	}
	start := time.Now()
	err := w.send(ctx, from, to)
	w.count(time.Since(start))
	return err
}

// closedLoop appends in chunks. It pauses for the flush after each burst.
func (w *worker) closedLoop(ctx context.Context) error {
	size := int64(chunkBytes)
	if w.load.config.Burst > 0 {
		size = w.load.config.Burst
	}
	for n := 0; ctx.Err() == nil && (n == 0 || w.bytes < w.bytesMax && time.Now().Before(w.deadline)); n++ {
		source, to := w.turn(n)
		building := time.Now()
		if err := source.fill(min(size, w.bytesMax)); err != nil {
			return err
		}
		if w.load.config.omitsBuilding {
			w.paused += time.Since(building)
		}
		for source.left() > 0 {
			if err := w.sendCounted(ctx, source, to); err != nil {
				return err
			}
		}
		if w.load.config.Burst > 0 {
			draining := time.Now()
			if err := w.load.sink.drain(ctx); err != nil {
				return err
			}
			w.paused += time.Since(draining)
		}
	}
	return nil
}

// timedLoop measures the time of each append.
func (w *worker) timedLoop(ctx context.Context) error {
	for n := 0; ctx.Err() == nil && (n == 0 || w.bytes < w.bytesMax); n++ {
		source, to := w.turn(n)
		if err := source.fill(1); err != nil {
			return err
		}
		start := time.Now()
		if start.After(w.deadline) && w.ops > 0 {
			return nil
		}
		if err := w.send(ctx, source, to); err != nil {
			return err
		}
		latency := time.Since(start)
		w.latency.add(latency)
		w.count(latency)
	}
	return nil
}

// openLoop appends at fixed times and measures latency from these times. If it cannot keep the rate, it
// omits the appends that it has not begun by the deadline.
func (w *worker) openLoop(ctx context.Context, start time.Time) error {
	c := w.load.config
	interval := time.Duration(float64(c.Writers) / c.Rate * float64(time.Second))
	due := start.Add(interval * time.Duration(w.index) / time.Duration(c.Writers))
	for n := 0; ctx.Err() == nil && (n == 0 || w.bytes < w.bytesMax && due.Before(w.deadline)); n++ {
		source, to := w.turn(n)
		if err := source.fill(1); err != nil {
			return err
		}
		sleepUntil(due)
		if err := w.send(ctx, source, to); err != nil {
			return err
		}
		latency := time.Since(due)
		w.latency.add(latency)
		w.count(latency)
		isOver := due.Add(latency).After(w.deadline)
		due = due.Add(interval)
		if isOver {
			break
		}
	}
	scheduled := min(due.Sub(start), w.deadline.Sub(start)) // The limit of bytes ends the schedule early.
	w.began = start
	w.ended = start.Add(max(time.Since(start), scheduled)) // the time after its last append counts
	return nil
}

// timerSlack is how late a timer may fire. sleepUntil reads the clock in a loop for the
// last timerSlack before the due time.
const timerSlack = 200 * time.Microsecond

func sleepUntil(due time.Time) {
	if rest := time.Until(due); rest > timerSlack {
		time.Sleep(rest - timerSlack)
	}
	for time.Now().Before(due) {
		// Do not yield the processor: the append would start late.
	}
}
