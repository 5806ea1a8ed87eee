package pipeline

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
)

// Run is the work of one process.
type Run struct {
	Plan  *Plan
	Store *oncelog.Store
	Notes *Notes
	Round int // number of the process, unique for the directory
	// Drain ends the work after all input is consumed. Otherwise workers wait for more.
	Drain bool
	// BatchBytes and Linger are options of the producers.
	BatchBytes int
	Linger     time.Duration
	// Steady disables the aborts and second producers that workers add on purpose.
	Steady bool
	// Stall, if set, makes the first worker commit one transaction and abort one. The worker calls
	// it when the records of its third are in the outputs.
	Stall func()

	workers []*worker
	done    []atomic.Int64 // committed offset by input partition
}

// TakeOver creates the producer and the reader of each worker. This ends the transactions
// that earlier producers left ongoing, so that outputs and offsets match afterwards.
func (r *Run) TakeOver(ctx context.Context) error {
	r.done = make([]atomic.Int64, r.Plan.Input.Partitions)
	for id := range r.Plan.Workers {
		w := newWorker(r, id)
		if err := w.takeOver(ctx); err != nil {
			return fmt.Errorf("worker %d: %w", id, err)
		}
		r.workers = append(r.workers, w)
	}
	return nil
}

// Done returns the committed offset of an input partition, as known to this run. It may
// be called at any time after TakeOver.
func (r *Run) Done(partition int) int64 { return r.done[partition].Load() }

// Work runs all workers. Call TakeOver first. With Drain it returns after all input is
// consumed. The first error of a worker stops all, and Work returns their errors.
func (r *Run) Work(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(r.workers))
	var group sync.WaitGroup
	for i, w := range r.workers {
		group.Go(func() { // ends with its work, or with ctx
			if err := w.work(ctx); err != nil {
				errs[i] = fmt.Errorf("worker %d: %w", i, err)
				cancel()
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

// Close closes the producers and readers.
func (r *Run) Close(ctx context.Context) error {
	var errs error
	for _, w := range r.workers {
		w.reader.Close()
		errs = errors.Join(errs, w.producer.Close(ctx))
	}
	return errs
}
