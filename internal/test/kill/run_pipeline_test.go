package kill

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/totals"
)

// runningTotals is the work of a child that calls RunPipeline.
const runningTotals = "totals"

// The lines of such a child.
const (
	saysTotalsWork  = "the pipeline works"
	saysTotalsRight = "the totals are right"
)

// totalsOrders has the instructions for such a child.
type totalsOrders struct {
	Dir        string
	Durability oncelog.Durability
	Last       bool // it finishes the input
}

// TestRunPipeline kills processes whose four workers keep running totals. Each process first checks that the output,
// the totals and the offsets agree, and the last one checks that every input record has its output.
func TestRunPipeline(t *testing.T) {
	for left := cmp.Or(*roundsFlag, 4); left > 0; left -= killsOfALife {
		dir, err := os.MkdirTemp(cmp.Or(*dirFlag, t.TempDir()), "totals")
		if err != nil {
			t.Fatal(err)
		}
		o := totalsOrders{Dir: dir, Durability: oncelog.DurabilityFsync}
		if left/killsOfALife%3 == 2 {
			o.Durability = oncelog.DurabilityOS
		}
		for range min(left, killsOfALife) {
			killAfter(t, runningTotals, o, saysTotalsWork)
		}
		o.Last = true
		killAfter(t, runningTotals, o, saysTotalsRight)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
}

// killAfter starts a child, and kills it soon after a line.
func killAfter(t *testing.T, work string, orders any, line string) {
	v, err := start(t.Context(), work, orders)
	if err == nil {
		err = v.await(line)
	}
	if err == nil {
		time.Sleep(rand.N(10 * time.Millisecond))
		err = v.kill(func() error { return nil })
	}
	if err != nil {
		t.Fatalf("%+v: %v", orders, err)
	}
}

// runTotals is the child. It returns only after an error.
func runTotals(ctx context.Context, line []byte) error {
	var o totalsOrders
	if err := json.Unmarshal(line, &o); err != nil {
		return err
	}
	store, err := oncelog.Open(o.Dir, oncelog.Options{Durability: o.Durability, JournalBytes: 4 << 20, SegmentBytes: 1 << 20})
	if err != nil {
		return err
	}
	if err := (totals.Topics{Partitions: totals.PartitionsMax}).Create(ctx, store); err != nil {
		return err
	}
	feeder, err := totals.NewFeeder(ctx, store)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	feed := func() { // ends with the process
		for ctx.Err() == nil {
			if err := totals.Feed(ctx, feeder, 1+rand.IntN(200), rand.IntN(4) > 0); err != nil {
				fail(err)
			}
		}
	}

	var handler totals.Handler
	var handled atomic.Int64
	options := oncelog.PipelineOptions{Group: totals.Group, Topic: totals.InputTopic, Workers: 4, StopAtEnd: o.Last}
	options.Load = func(ctx context.Context) error {
		if _, err := totals.Check(ctx, store); err != nil {
			return err
		}
		if !o.Last {
			go feed()
		}
		return handler.Load(ctx, store)
	}
	err = store.RunPipeline(ctx, options, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
		if handled.Add(1) == 300 {
			fmt.Println(saysTotalsWork)
		}
		return handler.Handle(ctx, r, out)
	})
	if err := cmp.Or(err, context.Cause(ctx)); err != nil {
		return err
	}
	result, err := totals.Check(ctx, store)
	if err != nil {
		return err
	}
	if result.Waiting > 0 || result.Done < 300 {
		return fmt.Errorf("%d records have their output, and %d have none", result.Done, result.Waiting)
	}
	fmt.Println(saysTotalsRight)
	<-ctx.Done()
	return ctx.Err()
}
