package pipelinesim

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/totals"
)

// workload is what the pipelines of a history compute. All workloads use the topics of package totals.
type workload struct {
	inputs    []string
	quietTime time.Duration // in which a pipeline finishes its input

	create func(context.Context, *oncelog.Store, totals.Topics) error
	// feed appends n records in a transaction, and commits or aborts it.
	feed func(ctx context.Context, feeder *oncelog.Producer, n int, commit bool) error
	// newHandler returns the state of one call, and sets the options that the workload needs.
	newHandler func(*oncelog.PipelineOptions) handler
	check      func(context.Context, *oncelog.Store) (totals.Result, error)
	// beside has what runs in each round at the same time as the pipeline, each on its own goroutine.
	beside []func(context.Context, *round) error
}

type handler interface {
	Load(context.Context, *oncelog.Store) error
	Handle(context.Context, *oncelog.Record, *oncelog.Output) error
}

var totalsWorkload = workload{
	inputs: []string{totals.InputTopic}, quietTime: 200 * time.Millisecond,
	create:     func(ctx context.Context, s *oncelog.Store, t totals.Topics) error { return t.Create(ctx, s) },
	feed:       totals.Feed,
	newHandler: func(*oncelog.PipelineOptions) handler { return new(totals.Handler) },
	check:      totals.Check,
}
