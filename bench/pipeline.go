package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

const (
	pipelineGroup   = "loop"
	rawPipelineSide = "raw pipeline"
	inputTopic      = "input"
	// inputBytesMax is the size of the input, which each loop reads again and again.
	inputBytesMax = 32 << 20
)

// pipelineTrials returns the trials of the group "pipeline".
func pipelineTrials(s *scale) (trials []trial) {
	for _, level := range []string{"os", "fsync"} {
		run := goal{id: pipelineGroup + "/run/" + level, what: "RunPipeline, 100 B records, " + level + " durability",
			metric: MetricRecords, engine: runSide, reference: rawRunSide, bound: atLeast(0.6)}
		loop := goal{id: pipelineGroup + "/" + level, what: "transactions of 500 × 100 B, " + level + " durability",
			metric: MetricRecords, reference: rawPipelineSide, bound: atLeast(0.6)}
		trials = append(trials, trial{
			config: Config{Workload: Pipeline, Level: level, Bytes: s.sustained},
			goals:  slices.Concat(withKept(run, rawRunSide), withKept(loop, rawPipelineSide)),
		})
	}
	return trials
}

// pipeline measures the loop by hand and RunPipeline in alternating rounds. Without goals, the rows compare each with
// its limits, and RunPipeline with the loop. The loop runs first, because the first side has the timeline. The results
// begin with RunPipeline, which is what a program should use.
func (r *Report) pipeline(ctx context.Context, c *Config, dir string, goals []goal) error {
	loop, run := c.loopSides(dir), c.runSides(dir)
	if goals == nil {
		goals = ratiosOf(runWork, MetricRecords, runSide, run[1:]...)
		goals = append(goals, ratiosOf(string(Pipeline), MetricRecords, loop[0].name, loop[1:]...)...)
		goals = append(goals, goal{id: runWork + "/multiple", what: "RunPipeline, compared with the loop by hand",
			metric: MetricRecords, engine: runSide, reference: loop[0].name, baseline: "the loop by hand", bound: bound{none: true}})
		if c.Limits {
			reusing := reusingRun{run[0].side.(*pipelineRun)}
			run = slices.Insert(run, 1, namedSide{name: reuseSide, params: run[0].params, metric: MetricRecords, side: reusing})
		}
	}
	earlier := len(r.Results)
	err := r.runRounds(ctx, c, goals, append(loop, run...)...)
	if added := r.Results[earlier:]; len(added) > len(loop) {
		copy(added, slices.Concat(added[len(loop):], added[:len(loop)]))
	}
	return err
}

// runSides returns RunPipeline in a store of its own, and then its limits, which repeat each of its rounds.
func (c *Config) runSides(dir string) []namedSide {
	params := runWork + strings.TrimPrefix(c.name(), string(Pipeline))
	run := &pipelineRun{engine: newEngine(c, filepath.Join(dir, "run")), name: runSide}
	sides := []namedSide{{name: runSide, params: params, metric: MetricRecords, side: run}}
	if !c.Limits {
		return sides
	}
	limit := func(name string, file *rawWrite) namedSide {
		return namedSide{name: name, params: params, metric: MetricRecords, side: &rawRun{config: c, stage: name, model: &run.last, sink: file}}
	}
	overwritten := rawFile{name: filepath.Join(dir, "raw-run"), state: Written, size: min(c.runInputBytes(), rawFileBytes)}
	kept := c.keptFile(filepath.Join(dir, "kept-run"))
	return append(sides, limit(rawRunSide, &rawWrite{rawFile: overwritten}), limit(rawRunSide+keptSuffix, &rawWrite{rawFile: kept}))
}

// loopSides returns the loop of the engine, and references that do the same without a store. An operation is
// a transaction, and its bytes are those of the values.
func (c *Config) loopSides(dir string) []namedSide {
	side := func(name, stage string, j job) namedSide {
		t := newTurns(c, stage, j)
		t.measured = func() func(*sample) {
			return func(s *sample) { s.value = perSecond(s.bytes/int64(c.RecordBytes), s.elapsed) }
		}
		return namedSide{name: name, params: c.name(), metric: MetricRecords, side: t}
	}
	sides := []namedSide{side("engine", c.stage(), &pipeline{engine: newEngine(c, dir)})}
	if !c.Limits {
		return sides
	}
	limit := func(name string, file rawFile) namedSide {
		_, to := c.rawSink(file)
		return side(name, name, &rawPipeline{rawJob: rawJob{sink: to}, config: c})
	}
	return append(sides,
		limit(rawPipelineSide, rawFile{name: filepath.Join(dir, "raw"), state: c.Files}),
		limit(rawPipelineSide+keptSuffix, c.keptFile(filepath.Join(dir, "kept"))))
}

// inputBatches returns the number of batches in the input of the loop.
func (c *Config) inputBatches() int { return int(max(min(c.Bytes, inputBytesMax)/c.batchBytes(), 1)) }

// pipelineInput returns the batches of the input. Each has the records of one transaction of the loop.
func (c *Config) pipelineInput() (input []batch.Batch, err error) {
	var b batch.Builder
	value := valueOf(c.RecordBytes)
	for range c.inputBatches() {
		b.Reset(nil, batch.Plain)
		for range c.RecordsPerBatch {
			b.Add(1, nil, value)
		}
		one, err := b.Finish()
		if err != nil {
			return nil, err
		}
		input = append(input, one)
	}
	return input, nil
}

// pipeline is the job of the loop in the README: it polls records, and sends them on in a transaction that also has
// the reader's position. Each writer has a loop of its own.
type pipeline struct {
	engine *engine
	loops  []loop
	end    int64 // of the input
}

type loop struct {
	producer *oncelog.Producer
	reader   *oncelog.Reader
	group    string
}

func (p *pipeline) open(ctx context.Context) error {
	if err := p.engine.open(ctx); err != nil {
		return err
	}
	c, store := p.engine.config, p.engine.store
	if err := c.fillInput(ctx, store, 1, c.inputBatches()); err != nil {
		return err
	}
	p.end = int64(c.inputBatches() * c.RecordsPerBatch)
	for i := range c.Writers {
		producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprintf("bench-%d", i)})
		if err != nil {
			return err
		}
		reader, err := store.NewReader(oncelog.ReaderOptions{
			Topic: inputTopic, Group: groupName(i), Isolation: oncelog.ReadCommitted, ReuseRecords: true,
		})
		if err != nil {
			return errors.Join(err, producer.Close(ctx))
		}
		p.loops = append(p.loops, loop{producer, reader, groupName(i)})
	}
	return nil
}

// fillInput creates the input topic, and appends so many batches to each of its partitions.
func (c *Config) fillInput(ctx context.Context, store *oncelog.Store, partitions, batches int) error {
	input, err := c.pipelineInput()
	if err != nil {
		return err
	}
	if err := store.CreateTopic(ctx, inputTopic, oncelog.TopicConfig{Partitions: partitions}); err != nil {
		return err
	}
	for n := range partitions * batches {
		to := oncelog.TopicPartition{Topic: inputTopic, Index: int32(n / batches)}
		if _, err := store.Append(ctx, to, input[n%len(input)], oncelog.AppendOptions{NoWait: true}); err != nil {
			return err
		}
	}
	return store.Sync(ctx)
}

func (p *pipeline) once(ctx context.Context, writer int, _ int64) (int64, error) {
	c, l := p.engine.config, &p.loops[writer]
	records, err := l.reader.Poll(ctx, c.RecordsPerBatch)
	if err != nil {
		return 0, err
	}
	err = l.producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		for i := range records {
			if _, err := tx.Send(ctx, topicName, oncelog.Message{Value: records[i].Value}); err != nil {
				return err
			}
		}
		return tx.SendOffsets(ctx, l.group, l.reader.Offsets()...)
	})
	if err == nil && records[len(records)-1].Offset+1 == p.end {
		err = l.reader.Seek(oncelog.TopicPartition{Topic: inputTopic}, 0)
	}
	return int64(len(records) * c.RecordBytes), err
}

func (p *pipeline) reset(ctx context.Context) error {
	_, err := p.engine.reset(ctx)
	return err
}

func (p *pipeline) close() (err error) {
	for _, l := range p.loops {
		l.reader.Close()
		err = errors.Join(err, l.producer.Close(context.Background()))
	}
	return errors.Join(err, p.engine.close())
}

// rawPipeline is the job of a pipeline without a store. It copies a batch from memory, checks and decodes it, encodes
// its values as a new batch, and writes that.
type rawPipeline struct {
	rawJob
	config *Config
	input  []batch.Batch
	loops  []rawLoop
}

// rawLoop has the memory that a writer reuses.
type rawLoop struct {
	in, out batch.Batch
	records batch.Records
	builder batch.Builder
}

func (r *rawPipeline) open(ctx context.Context) (err error) {
	if r.input, err = r.config.pipelineInput(); err != nil {
		return err
	}
	r.loops = make([]rawLoop, r.config.Writers)
	return r.sink.open(ctx)
}

func (r *rawPipeline) once(ctx context.Context, index int, n int64) (size int64, err error) {
	l := &r.loops[index]
	l.in = append(l.in[:0], r.input[n%int64(len(r.input))]...)
	if err := l.in.CheckCRC(); err != nil {
		return 0, err
	}
	l.records.Reset(l.in)
	l.builder.Reset(l.out[:0], batch.Plain)
	for l.records.Next() {
		value := l.records.Record().Value
		l.builder.Add(1, nil, value)
		size += int64(len(value))
	}
	if l.out, err = l.builder.Finish(); err != nil {
		return 0, err
	}
	return size, errors.Join(l.records.Err(), r.sink.append(ctx, writer{index: index}, l.out))
}
