package kill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/pipeline"
)

// pipelineOrders has the instructions for a child that works on a pipeline.
type pipelineOrders struct {
	Seed       uint64 // of the life
	Round      int
	Dir        string
	Notes      string // name of the file for notes
	Options    childOptions
	CloseAfter time.Duration // after the first work; 0: it never closes
	Moment     moment
}

// aheadMax is the largest number of unprocessed input records in each partition.
const aheadMax = 300

// runPipeline runs a child that works on a pipeline, with encoded orders. It returns only
// on error.
func runPipeline(ctx context.Context, encoded []byte) error {
	var o pipelineOrders
	if err := json.Unmarshal(encoded, &o); err != nil {
		return err
	}
	plan, options := newPlan(o.Seed)
	notes, err := pipeline.OpenNotes(o.Notes)
	if err != nil {
		return err
	}
	fmt.Println(saysOpening)
	store, err := oncelog.Open(o.Dir, o.Options.tune(o.Options.over(options)))
	if err != nil {
		return err
	}
	run := newRun(plan, store, notes, o.Round)
	if o.Moment == afterHang {
		run.Stall = func() {
			fmt.Println(saysReached)
			select {} // until the process is killed
		}
	}
	if err := takeOver(ctx, run, o.Notes); err != nil {
		return err
	}
	fmt.Println(saysHolds)
	fmt.Println(saysAppending)
	if o.Options.Bulk {
		go reportPortions(store, o.Moment == afterPortions)
	}
	return workUntilClosed(ctx, run, o.CloseAfter, o.Options.Bulk)
}

// over returns the options of the store, with those that the plan sets.
func (o childOptions) over(of oncelog.Options) oncelog.Options {
	s := o.store()
	s.Durability, s.SegmentBytes = of.Durability, of.SegmentBytes
	return s
}

func newRun(plan *pipeline.Plan, store *oncelog.Store, notes *pipeline.Notes, round int) *pipeline.Run {
	random := rand.New(rand.NewPCG(plan.Seed+uint64(round), 3))
	return &pipeline.Run{
		Plan: plan, Store: store, Notes: notes, Round: round,
		BatchBytes: []int{1, 1 << 10, 16 << 10, 0}[random.IntN(4)], Linger: []time.Duration{-1, 0, time.Hour}[random.IntN(3)],
	}
}

// takeOver creates topics and workers, and checks the content against all notes. No
// transaction may be ongoing then.
func takeOver(ctx context.Context, run *pipeline.Run, notes string) error {
	if err := run.Plan.MakeTopics(ctx, run.Store); err != nil {
		return err
	}
	if err := run.TakeOver(ctx); err != nil {
		return err
	}
	all, err := pipeline.ReadNotes(notes)
	if err != nil {
		return err
	}
	state, err := run.Plan.ReadState(ctx, run.Store)
	if err != nil {
		return err
	}
	if err := run.Plan.Check(state, all, true); err != nil {
		return fmt.Errorf("recovered: %w", err)
	}
	return nil
}

// workUntilClosed appends and processes input until an error occurs or the store closes.
// Then it waits to be killed.
func workUntilClosed(ctx context.Context, run *pipeline.Run, closeAfter time.Duration, bulk bool) error {
	var closing atomic.Bool
	failed, started := make(chan error, run.Plan.Input.Partitions+3), 0
	do := func(what string, f func() error) {
		started++
		go func() { // ends with the store, or with the process
			err := f()
			if closing.Load() && (errors.Is(err, oncelog.ErrClosed) || errors.Is(err, oncelog.ErrOutcomeUnknown)) {
				err = nil
			}
			if err != nil {
				err = fmt.Errorf("%s: %w", what, err)
			}
			failed <- err
		}()
	}
	for n := range run.Plan.Input.Partitions {
		do(fmt.Sprint("feed ", n), func() error {
			return run.Feed(ctx, n, math.MaxInt32, func(fed int64) bool { return fed-run.Done(n) < aheadMax })
		})
	}
	do("watch", func() error { return run.Watch(ctx) })
	do("work", func() error { return run.Work(ctx) })
	if bulk {
		do("bulk", func() error { return appendBulk(ctx, run.Store) })
	}
	if closeAfter == 0 {
		return <-failed
	}
	select {
	case err := <-failed:
		return err
	case <-time.After(closeAfter):
	}
	closing.Store(true)
	fmt.Println(saysClosing)
	if err := run.Store.Close(ctx); err != nil {
		return err
	}
	for range started {
		if err := <-failed; err != nil {
			return err
		}
	}
	fmt.Println(saysClosed)
	select {} // until it is killed
}
