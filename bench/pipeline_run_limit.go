package bench

import (
	"cmp"
	"context"
	"errors"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

const (
	rawRunSide = "raw overlapped pipeline"
	// runFlightsMax is how many commits of a worker of RunPipeline may wait for their flush while it goes on.
	runFlightsMax = 4
	// runBatchBytes is the size of the batches that RunPipeline writes, and runRecordOverhead is what it counts for
	// each record in addition to the value.
	runBatchBytes     = 192 << 10
	runRecordOverhead = 16
)

// rawRun is the limit of RunPipeline: a side that repeats the last round of a pipelineRun without a store. It has as
// many workers, calls and records, and its transactions have the average size of that round. A fixed duration would
// give it larger transactions than RunPipeline, because it is faster.
//
// Three stages overlap, as in a store. The workers check and decode the input, and encode the output in pieces. One
// goroutine writes the pieces. With fsync durability, another one flushes for all commits that are written by then.
//
// To be an upper limit, it omits what a store could avoid. It decodes its input in place, writes each byte once, and
// has no markers and no offsets. Its sink either overwrites a file whose pages and blocks exist, or keeps the bytes.
type rawRun struct {
	config *Config
	stage  string     // for profiles
	model  *runTotals // of the round to repeat
	sink   sink       // Its append must not flush.
	input  []batch.Batch
	free   chan []byte // memory for pieces: one for each worker, and the size of a write buffer
}

// rawPiece is some complete batches of one transaction.
type rawPiece struct {
	batches []byte
	flushed chan<- struct{} // gets a value once the piece is durable; nil: no commit waits for that
}

func (r *rawRun) prepare(ctx context.Context) (err error) {
	r.input, err = r.config.pipelineInput()
	if err != nil {
		return err
	}
	r.free = make(chan []byte, r.config.runWorkers()+ringBytes/ringWriteBytes)
	for range cap(r.free) {
		r.free <- nil
	}
	if err := r.sink.open(ctx); err != nil {
		return err
	}
	_, err = r.run(ctx) // repeats the warm-up
	return err
}

func (r *rawRun) round(ctx context.Context) (sample, error) {
	if _, err := r.sink.reset(ctx); err != nil {
		return sample{}, err
	}
	if err := r.config.prepareAfter(r.model.sample(r.config)); err != nil {
		return sample{}, err
	}
	return r.run(ctx)
}

// run repeats the calls of the model.
func (r *rawRun) run(ctx context.Context) (sample, error) {
	c := r.config
	transactions := max(r.model.transactions, 1)
	size := (r.model.records(c) + transactions - 1) / transactions
	each := (c.runRecords() + size - 1) / size
	done := runTotals{calls: r.model.calls, transactions: r.model.calls * int64(c.runWorkers()) * each}
	var err error
	processor, start := timeline.ProcessorTime(), time.Now()
	pprof.Do(ctx, pprof.Labels("stage", r.stage), func(ctx context.Context) {
		for n := int64(0); n < done.calls && err == nil; n++ {
			err = cmp.Or(r.call(ctx, size), ctx.Err())
		}
	})
	done.elapsed = time.Since(start)
	done.processor = timeline.ProcessorTime() - processor
	return done.sample(c), errors.Join(err, r.sink.drain(ctx))
}

func (r *rawRun) close() error { return r.sink.close() }

// call copies the input once, in transactions of so many records. All its goroutines end with the input. After an
// error the later stages go on, so that no worker waits for ever.
func (r *rawRun) call(ctx context.Context, transactionRecords int64) error {
	workers := r.config.runWorkers()
	pieces := make(chan rawPiece, cap(r.free))
	commits := make(chan chan<- struct{}, workers*(runFlightsMax+1))
	var writeErr, flushErr error
	var disk, encoding sync.WaitGroup
	disk.Go(func() { writeErr = r.write(ctx, pieces, commits) })
	disk.Go(func() { flushErr = r.flush(ctx, commits) })
	errs := make([]error, workers)
	for i := range workers {
		encoding.Go(func() {
			w := rawRunWorker{rawRun: r, pieces: pieces, flushed: make(chan struct{}, runFlightsMax+1), piece: <-r.free}
			errs[i] = w.copyPartition(i, transactionRecords)
			r.free <- w.piece[:0]
		})
	}
	encoding.Wait()
	close(pieces)
	disk.Wait()
	return errors.Join(cmp.Or(errs...), writeErr, flushErr)
}

// write writes the pieces, and passes their commits on.
func (r *rawRun) write(ctx context.Context, pieces <-chan rawPiece, commits chan<- chan<- struct{}) (first error) {
	defer close(commits)
	for p := range pieces {
		first = cmp.Or(first, r.sink.append(ctx, writer{}, p.batches))
		r.free <- p.batches[:0]
		if p.flushed != nil {
			commits <- p.flushed
		}
	}
	return first
}

// flush makes commits durable. Those that are waiting share a flush.
func (r *rawRun) flush(ctx context.Context, commits <-chan chan<- struct{}) (first error) {
	for flushed := range commits {
		others := len(commits)
		first = cmp.Or(first, r.sink.flush(ctx))
		flushed <- struct{}{}
		for range others {
			flushed = <-commits
			flushed <- struct{}{}
		}
	}
	return first
}

// rawRunWorker is a worker of a rawRun during one call.
type rawRunWorker struct {
	*rawRun
	pieces  chan<- rawPiece
	flushed chan struct{}
	flights int // commits whose value was not taken from flushed yet
	piece   []byte
	builder batch.Builder
}

// copyPartition encodes the values of a partition of the input again.
func (w *rawRunWorker) copyPartition(index int, transactionRecords int64) error {
	c := w.config
	batchRecords := max(runBatchBytes/(c.RecordBytes+runRecordOverhead), 1)
	left := c.runRecords()
	inBatch, untilCommit := 0, min(transactionRecords, left)
	var records batch.Records
	w.builder.Reset(w.piece, batch.Plain)
	for n := range c.runBatches() {
		in := w.input[(index*c.runBatches()+n)%len(w.input)]
		if err := in.CheckCRC(); err != nil {
			return err
		}
		for records.Reset(in); records.Next(); {
			w.builder.Add(1, nil, records.Record().Value)
			inBatch++
			untilCommit--
			left--
			if inBatch < batchRecords && untilCommit > 0 {
				continue
			}
			if err := w.endBatch(untilCommit == 0); err != nil {
				return err
			}
			inBatch = 0
			if untilCommit == 0 {
				untilCommit = min(transactionRecords, left)
			}
		}
		if err := records.Err(); err != nil {
			return err
		}
	}
	return nil
}

// endBatch completes a batch, and begins the next one. It hands the piece over if that is full or ends a transaction.
func (w *rawRunWorker) endBatch(commits bool) (err error) {
	w.piece, err = w.builder.Finish()
	if err != nil {
		return err
	}
	if commits || len(w.piece) >= ringWriteBytes {
		p := rawPiece{batches: w.piece}
		if commits && w.config.Level == "fsync" {
			p.flushed = w.flushed
			w.flights++
		}
		w.pieces <- p
		w.piece = <-w.free
	}
	if w.flights > runFlightsMax {
		<-w.flushed
		w.flights--
	}
	w.builder.Reset(w.piece, batch.Plain)
	return nil
}
