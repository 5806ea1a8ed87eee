package bench

import (
	"context"
	"errors"
	"runtime/pprof"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// job is an operation that writers repeat, such as a transaction. once is called
// concurrently, by one goroutine per writer. The other methods are called by one
// goroutine while no operation runs.
type job interface {
	open(ctx context.Context) error
	// once runs the n-th operation of a writer and returns its size in bytes.
	once(ctx context.Context, writer int, n int64) (bytes int64, err error)
	// reset frees disk space between rounds.
	reset(ctx context.Context) error
	close() error
}

// turns is a side that runs a job in a closed loop and measures the latency of each
// operation.
type turns struct {
	config *Config
	stage  string // for profiles
	job    job
	done   []int64 // number of operations of each writer
	last   sample  // of the last round or warm-up
	// measured, if set, is called before each round, and the function that it returns
	// after the round.
	measured func() (end func(s *sample))
}

func newTurns(c *Config, stage string, j job) *turns {
	return &turns{config: c, stage: stage, job: j, done: make([]int64, c.Writers)}
}

func (t *turns) prepare(ctx context.Context) error {
	if err := t.job.open(ctx); err != nil {
		return err
	}
	// The first operation creates files, which can take as long as the whole warm-up. Run
	// it separately.
	_, err := t.run(ctx, 1)
	if t.stage == t.config.stage() && t.config.Length > settledAfter { // shorter rounds are tests
		settle(ctx, bytesWritten)
	}
	if err == nil && t.config.Warmup > 0 {
		_, err = t.run(ctx, t.config.Warmup)
	}
	return err
}

func (t *turns) round(ctx context.Context) (sample, error) {
	if err := t.job.reset(ctx); err != nil {
		return sample{}, err
	}
	if err := t.config.prepareAfter(t.last); err != nil {
		return sample{}, err
	}
	if t.measured == nil {
		return t.run(ctx, t.config.Length)
	}
	end := t.measured()
	s, err := t.run(ctx, t.config.Length)
	end(&s)
	return s, err
}

func (t *turns) close() error { return t.job.close() }

// run repeats the job until length has passed or the bytes of a round are written. Each
// writer runs it at least once.
func (t *turns) run(ctx context.Context, length time.Duration) (sample, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	workers := newWorkers(t.config, true)
	var running sync.WaitGroup
	processor, deadline := timeline.ProcessorTime(), time.Now().Add(length)
	for i := range workers {
		w := &workers[i]
		w.deadline = deadline
		running.Go(func() {
			pprof.Do(ctx, pprof.Labels("stage", t.stage, "partition", strconv.Itoa(i)), func(ctx context.Context) {
				if err := w.span(func() error { return t.work(ctx, w) }); err != nil {
					cancel(err)
				}
			})
		})
	}
	t.config.meter.During(running.Wait)
	processor = timeline.ProcessorTime() - processor
	t.last = sumUp(workers)
	t.last.processor = processor
	return t.last, context.Cause(ctx)
}

func (t *turns) work(ctx context.Context, w *worker) error {
	for ctx.Err() == nil && (w.ops == 0 || w.bytes < w.bytesMax && time.Now().Before(w.deadline)) {
		start := time.Now()
		size, err := t.job.once(ctx, w.index, t.done[w.index])
		if err != nil {
			return err
		}
		latency := time.Since(start)
		w.latency.add(latency)
		t.done[w.index]++
		w.ops, w.bytes = w.ops+1, w.bytes+size
		w.count(latency)
	}
	return nil
}

// rawJob is a job that appends the same bytes to a reference each time.
type rawJob struct {
	sink sink
	size func() int64 // bytes per operation; called once, after the engine is prepared
	made []byte
}

func (r *rawJob) open(ctx context.Context) error {
	r.made = valueOf(int(r.size()))
	return r.sink.open(ctx)
}

func (r *rawJob) once(ctx context.Context, index int, _ int64) (int64, error) {
	return int64(len(r.made)), r.sink.append(ctx, writer{index: index}, batch.Batch(r.made))
}

func (r *rawJob) reset(ctx context.Context) error {
	_, err := r.sink.reset(ctx)
	return errors.Join(err, r.sink.drain(ctx))
}

func (r *rawJob) close() error { return r.sink.close() }

// rawSide returns the reference of a job with that many bytes per operation.
func (c *Config) rawSide(file string, metric Metric, size func() int64) namedSide {
	name, s := c.rawSink(rawFile{name: file, state: c.Files})
	return namedSide{name: name, params: c.name(), metric: metric, side: newTurns(c, name, &rawJob{sink: s, size: size})}
}

// rawSink returns a sink that writes and flushes. Several writers share a flush, and os durability has none.
func (c *Config) rawSink(raw rawFile) (name string, _ sink) {
	switch {
	case c.Level == "os":
		return "raw write", &rawWrite{rawFile: raw}
	case c.Writers > 1:
		return "raw group commit", &groupCommit{rawFile: raw}
	}
	return "raw flush", &rawFlush{rawFile: raw}
}

// derived returns a side whose figure another side has measured in the same round.
func derived(v *float64) *figure {
	return &figure{measure: func(context.Context) (float64, error) { return *v, nil }}
}
