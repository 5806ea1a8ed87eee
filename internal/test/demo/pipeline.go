package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/pipeline"
)

// billing is the plan of the pipeline: each purchase becomes a bill.
var billing = pipeline.Plan{
	Seed:         1,
	Input:        pipeline.Topic{Name: "purchases", Partitions: 4, Level: oncelog.DurabilityFsync},
	Outputs:      []pipeline.Topic{{Name: "bills", Partitions: 3, Level: oncelog.DurabilityFsync}},
	Workers:      4,
	SegmentBytes: 4 << 20, ValueBytes: 300,
}

// batchBytes is small, so that most records of aborted transactions reach the logs.
const batchBytes = 1 << 10

// pipe opens the directory for a run. closeAll closes the run, the store and the notes.
func pipe(s settings) (run *pipeline.Run, closeAll func(context.Context) error, err error) {
	notes, err := pipeline.OpenNotes(s.acks)
	if err != nil {
		return nil, nil, err
	}
	store, err := oncelog.Open(s.dir, oncelog.Options{})
	if err != nil {
		return nil, nil, errors.Join(err, notes.Close())
	}
	run = &pipeline.Run{Plan: &billing, Store: store, Notes: notes, Round: s.round, Drain: true, BatchBytes: batchBytes}
	return run, func(ctx context.Context) error {
		return errors.Join(run.Close(ctx), store.Close(ctx), notes.Close())
	}, nil
}

// feed appends the purchases.
func feed(ctx context.Context, s settings) (err error) {
	run, closeAll, err := pipe(s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeAll(ctx)) }()
	if err := billing.MakeTopics(ctx, run.Store); err != nil {
		return err
	}
	for n := range billing.Input.Partitions {
		if err := run.Feed(ctx, n, s.records/int64(billing.Input.Partitions), func(int64) bool { return true }); err != nil {
			return err
		}
	}
	return nil
}

// work continues after the last commit, until all purchases are processed or the process is
// killed.
func work(ctx context.Context, s settings) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	run, closeAll, err := pipe(s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeAll(context.WithoutCancel(ctx))) }()
	if err := run.TakeOver(ctx); err != nil {
		return err
	}
	return run.Work(ctx)
}

// tallyUp reads the directory without changing it, counts the records, and compares them
// with the notes of all processes.
func tallyUp(ctx context.Context, s settings) (err error) {
	notes, err := pipeline.ReadNotes(s.acks)
	if err != nil {
		return err
	}
	store, err := oncelog.Open(s.dir, oncelog.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close(ctx)) }()
	state, err := billing.ReadState(ctx, store)
	if err != nil {
		return fmt.Errorf("%w: %w", errBroken, err)
	}
	c := state.Count(notes)
	if !s.ended {
		fmt.Printf("%d of %d purchases are billed: %d commits acknowledged, %d attempts given up\n", c.Offsets, c.In, c.Acked, c.GivenUp)
	} else {
		printPipeline(&c)
	}
	if err := billing.Check(state, notes, s.ended); err != nil {
		return fmt.Errorf("%w: %w", errBroken, err)
	}
	if s.ended && (c.In == 0 || c.Committed != c.In || c.Lost > 0 || c.Doubled > 0 || !slices.Equal(state.Input, state.Offsets)) {
		return errBroken
	}
	return nil
}

func printPipeline(c *pipeline.Counts) {
	for _, row := range []struct {
		name  string
		n     int64
		about string
	}{
		{"records in", c.In, "purchases, each fed once"},
		{"committed", c.Offsets, "offsets of the group, over all partitions"},
		{"out", c.Committed, "bills that read_committed shows"},
		{"in the log", c.Uncommitted, "bills that read_uncommitted shows: with those of transactions that were aborted"},
		{"commits", int64(c.Acked), "transactions whose commit was acknowledged: all are there"},
		{"given up", int64(c.GivenUp), "transactions aborted, or fenced, on purpose: none is shown"},
		{"lost", c.Lost, "purchases without a bill"},
		{"doubled", c.Doubled, "purchases with more than one"},
	} {
		fmt.Printf("  %-12s %9d   %s\n", row.name, row.n, row.about)
	}
}
