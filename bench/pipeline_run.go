package bench

import (
	"bytes"
	"context"
	"fmt"
	"runtime/pprof"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

const (
	// runWork begins the names of the results of RunPipeline and its limit, and the ids of their rows outside a suite.
	runWork   = string(Pipeline) + "/run"
	runSide   = "RunPipeline"
	reuseSide = runSide + " with ReuseRecords"
	runGroup  = "run"
	// runInputBytesMax is the size of the input of one call. It is larger than that of the loop, because each call
	// begins with small transactions and ends with a wait for its last flush.
	runInputBytesMax = 128 << 20
	// runWorkersMax is the limit of PipelineOptions.Workers.
	runWorkersMax = 1000
)

// runWorkers returns the number of RunPipeline's workers. The input has a partition for each.
func (c *Config) runWorkers() int { return min(c.Writers, runWorkersMax) }

// runBatches returns the number of batches in each partition of RunPipeline's input.
func (c *Config) runBatches() int {
	all := min(c.Bytes, runInputBytesMax) / c.batchBytes()
	return max(int(all)/c.runWorkers(), 1)
}

// runRecords returns the number of records in each partition of RunPipeline's input.
func (c *Config) runRecords() int64 { return int64(c.runBatches()) * int64(c.RecordsPerBatch) }

// runInputBytes returns the approximate size of RunPipeline's input.
func (c *Config) runInputBytes() int64 {
	return int64(c.runWorkers()) * int64(c.runBatches()) * c.batchBytes()
}

// runTotals is what RunPipeline, or its limit, has done in a round.
type runTotals struct {
	calls        int64 // Each handles the whole input.
	transactions int64
	elapsed      time.Duration
	processor    time.Duration
}

func (d runTotals) records(c *Config) int64 {
	return d.calls * int64(c.runWorkers()) * c.runRecords()
}

// sample returns the figures of the round. It has no latency, because RunPipeline does not report its commits.
func (d runTotals) sample(c *Config) sample {
	records := d.records(c)
	return sample{ops: d.transactions, bytes: records * int64(c.RecordBytes), elapsed: d.elapsed, processor: d.processor,
		value: perSecond(records, d.elapsed)}
}

// pipelineRun is the side that copies a topic with Store.RunPipeline. A round consists of whole calls with StopAtEnd,
// so every record that counts is committed. The output is checked after each round, outside of the measured time.
type pipelineRun struct {
	engine *engine
	output *oncelog.Reader // at the first record that is not checked yet
	last   runTotals       // of the last round or warm-up
	name   string          // runSide or reuseSide
}

// reusingRun is the side that sets ReuseRecords. It borrows the store of a pipelineRun, which prepares and closes it.
type reusingRun struct{ usual *pipelineRun }

func (reusingRun) prepare(context.Context) error { return nil }
func (reusingRun) close() error                  { return nil }

func (r reusingRun) round(ctx context.Context) (sample, error) {
	run := *r.usual // The limits repeat the totals of the original.
	run.name = reuseSide
	return run.round(ctx)
}

func (p *pipelineRun) prepare(ctx context.Context) error {
	c := p.engine.config
	if err := p.open(ctx); err != nil {
		return err
	}
	err := p.run(ctx, 1)         // The first call creates files.
	if c.Length > settledAfter { // shorter rounds are tests
		settle(ctx, bytesWritten)
	}
	if err == nil && c.Warmup > 0 {
		err = p.run(ctx, c.Warmup)
	}
	return err
}

// open creates the store, and writes the input.
func (p *pipelineRun) open(ctx context.Context) error {
	if err := p.engine.open(ctx); err != nil {
		return err
	}
	c, store := p.engine.config, p.engine.store
	if err := c.fillInput(ctx, store, c.runWorkers(), c.runBatches()); err != nil {
		return err
	}
	var err error
	p.output, err = store.NewReader(oncelog.ReaderOptions{Topic: topicName, Isolation: oncelog.ReadCommitted})
	return err
}

func (p *pipelineRun) round(ctx context.Context) (sample, error) {
	if _, err := p.engine.reset(ctx); err != nil {
		return sample{}, err
	}
	c := p.engine.config
	if err := c.prepareAfter(p.last.sample(c)); err != nil {
		return sample{}, err
	}
	err := p.run(ctx, c.Length)
	return p.last.sample(c), err
}

// run calls RunPipeline until length has passed, or another call would exceed the bytes of a round. It makes at least one call.
func (p *pipelineRun) run(ctx context.Context, length time.Duration) error {
	c, store := p.engine.config, p.engine.store
	callsMax := max(c.Bytes/runTotals{calls: 1}.sample(c).bytes, 1)
	before := store.Transactions().Metrics().Committed
	p.last = runTotals{}
	for p.last.calls < callsMax && p.last.elapsed < length {
		processor, start := timeline.ProcessorTime(), time.Now()
		if err := p.call(ctx); err != nil {
			return err
		}
		p.last.elapsed += time.Since(start)
		p.last.processor += timeline.ProcessorTime() - processor
		p.last.calls++
		if err := p.rewind(ctx); err != nil {
			return err
		}
	}
	p.last.transactions = store.Transactions().Metrics().Committed - before
	if err := p.engine.drain(ctx); err != nil { // The next side must not share the disk with these writes.
		return err
	}
	return p.checkOutput(ctx, p.last.records(c))
}

// call copies the input once.
func (p *pipelineRun) call(ctx context.Context) (err error) {
	o := oncelog.PipelineOptions{Group: runGroup, Topic: inputTopic, Workers: p.engine.config.runWorkers(), StopAtEnd: true}
	o.ReuseRecords = p.name == reuseSide
	pprof.Do(ctx, pprof.Labels("stage", p.name), func(ctx context.Context) {
		err = p.engine.store.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
			return out.Send(topicName, oncelog.Message{Value: r.Value})
		})
	})
	return err
}

// rewind checks that the group has reached the end of the input, and moves it to the start.
func (p *pipelineRun) rewind(ctx context.Context) error {
	c, groups := p.engine.config, p.engine.store.Groups()
	g, err := groups.Describe(ctx, runGroup)
	if err != nil {
		return err
	}
	var starts []oncelog.OffsetCommit
	for _, committed := range g.Committed {
		if committed.Offset == c.runRecords() {
			starts = append(starts, oncelog.OffsetOf(committed.Partition, 0))
		}
	}
	if len(starts) != c.runWorkers() {
		return fmt.Errorf("the group has committed the end of %d partitions of the input, want %d", len(starts), c.runWorkers())
	}
	return groups.Commit(ctx, runGroup, starts, oncelog.CommitOptions{})
}

// checkOutput returns an error unless exactly so many copies of the input's value were committed since the last check.
func (p *pipelineRun) checkOutput(ctx context.Context, want int64) error {
	value, found := valueOf(p.engine.config.RecordBytes), int64(0)
	err := p.output.Scan(ctx, func(r *oncelog.Record) error {
		if !bytes.Equal(r.Value, value) {
			return fmt.Errorf("the output at offset %d differs from the input", r.Offset)
		}
		found++
		return nil
	})
	if err == nil && found != want {
		err = fmt.Errorf("the output has %d new records, want %d", found, want)
	}
	return err
}

func (p *pipelineRun) close() error {
	if p.output != nil {
		p.output.Close()
	}
	return p.engine.close()
}
