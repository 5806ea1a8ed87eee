package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	ordersTopic = "shop-orders"
	billsTopic  = "bills"
	group       = "billing"
	partitions  = 4 // of both topics

	kills = 3
	// jobVariable is the environment variable that passes a job to the process that will be killed.
	jobVariable = "ONCELOG_DEMO_JOB"
)

// billing has the options of the pipeline.
var billing = oncelog.PipelineOptions{Group: group, Topic: ordersTopic, Workers: partitions, StopAtEnd: true}

// bill is the handler of the pipeline. A bill has the key of its order.
func bill(_ context.Context, order *oncelog.Record, out *oncelog.Output) error {
	return out.Send(billsTopic, oncelog.Message{Key: order.Key, Value: order.Value})
}

// job is the pipeline's work in one process.
type job struct {
	Dir    string // has the store
	Orders int64
	Round  int // the number of the process
}

func (j job) data() string { return filepath.Join(j.Dir, "data") }

// demonstrate runs the pipeline through its kills to the end, and prints what happens.
func (j job) demonstrate(ctx context.Context, out io.Writer) error {
	fmt.Fprintf(out, "1. A pipeline turns %s orders into bills, in transactions. It is killed %d times.\n", number(j.Orders), kills)
	if err := j.feed(ctx); err != nil {
		return err
	}
	for j.Round = 1; j.Round <= kills; j.Round++ {
		if err := j.crash(ctx); err != nil {
			return err
		}
		began := time.Now()
		err := j.withStore(ctx, func(store *oncelog.Store) error {
			took := time.Since(began)
			c, err := j.check(ctx, store, false)
			if err == nil {
				fmt.Fprintf(out, "   kill -9 after %s committed bills: recovered in %d ms\n", number(c.Done), took.Milliseconds())
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	c, err := j.finish(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "\n2. The pipeline finishes, and each order has exactly one bill.\n")
	fmt.Fprintf(out, "   %s orders, %s bills, %d lost, %d duplicated\n", number(c.Orders), number(c.Bills), c.Lost, c.Doubled)
	if c.Hidden > 0 {
		fmt.Fprintf(out, "   Consumers do not see the %s bills of the transactions that were killed.\n", number(c.Hidden))
	}
	return nil
}

// withStore opens the store, which recovers it, and closes it after use.
func (j job) withStore(ctx context.Context, use func(*oncelog.Store) error) error {
	store, err := oncelog.Open(j.data(), oncelog.Options{})
	if err != nil {
		return err
	}
	return errors.Join(use(store), store.Close(context.WithoutCancel(ctx)))
}

// feed creates the topics, and appends the same number of orders to each partition.
func (j job) feed(ctx context.Context) error {
	return j.withStore(ctx, func(store *oncelog.Store) error {
		for _, name := range []string{ordersTopic, billsTopic} {
			if err := store.CreateTopic(ctx, name, oncelog.TopicConfig{Partitions: partitions}); err != nil {
				return err
			}
		}
		producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
		if err != nil {
			return err
		}
		value := make([]byte, 300)
		for n := int64(0); n < j.Orders && err == nil; n++ {
			tp := oncelog.TopicPartition{Topic: ordersTopic, Index: int32(n % partitions)}
			_, err = producer.SendTo(ctx, tp, oncelog.Message{Key: fmt.Append(nil, "order-", n), Value: value})
		}
		return errors.Join(err, producer.Close(ctx))
	})
}

// crash runs the job in another process, and returns after that process has been killed.
func (j job) crash(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(j)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = append(os.Environ(), jobVariable+"="+string(encoded))
	output, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || cmd.ProcessState.Exited() {
		return fmt.Errorf("the pipeline ended before it was killed (%v): %s", err, output)
	}
	return ctx.Err()
}

// workUntilKilled bills orders until a worker has handled the share of its round. The process then sends
// SIGKILL to itself while the workers are running. A signal from the parent could come too late.
func workUntilKilled(ctx context.Context, encoded string) error {
	var j job
	if err := json.Unmarshal([]byte(encoded), &j); err != nil {
		return err
	}
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return err
	}
	last := j.Orders / partitions * int64(j.Round) / (kills + 1)
	return j.withStore(ctx, func(store *oncelog.Store) error {
		return store.RunPipeline(ctx, billing, func(ctx context.Context, order *oncelog.Record, out *oncelog.Output) error {
			if order.Offset > last {
				return self.Kill()
			}
			return bill(ctx, order, out)
		})
	})
}

// finish bills the remaining orders, and checks the result.
func (j job) finish(ctx context.Context) (c counts, err error) {
	err = j.withStore(ctx, func(store *oncelog.Store) error {
		if err := store.RunPipeline(ctx, billing, bill); err != nil {
			return err
		}
		c, err = j.check(ctx, store, true)
		return err
	})
	return c, err
}

// counts describes a store.
type counts struct {
	Orders  int64
	Done    int64 // orders below the committed offsets
	Bills   int64 // that a consumer sees at ReadCommitted
	Hidden  int64 // bills that it does not see
	Lost    int64 // orders without a bill
	Doubled int64 // additional bills of the same order
}

// check returns an error if an order is missing or has several bills. Once the pipeline has finished, each order must
// also have a bill. Before that, a killed transaction may still hide the committed bills behind it.
func (j job) check(ctx context.Context, store *oncelog.Store, finished bool) (c counts, err error) {
	scan := func(topic string, isolation oncelog.Isolation, each func(key string)) error {
		reader, err := store.NewReader(oncelog.ReaderOptions{Topic: topic, Isolation: isolation})
		if err != nil {
			return err
		}
		defer reader.Close()
		return reader.Scan(ctx, func(r *oncelog.Record) error {
			each(string(r.Key))
			return nil
		})
	}
	billsOf := map[string]int64{}
	offsets, err := store.Groups().FetchAll(ctx, nil, group, false)
	err = errors.Join(err, scan(billsTopic, oncelog.ReadUncommitted, func(string) { c.Hidden++ }))
	err = errors.Join(err, scan(billsTopic, oncelog.ReadCommitted, func(key string) {
		billsOf[key]++
		c.Bills++
		c.Hidden--
	}))
	err = errors.Join(err, scan(ordersTopic, oncelog.ReadCommitted, func(key string) {
		c.Orders++
		c.Lost += max(1-billsOf[key], 0)
		c.Doubled += max(billsOf[key]-1, 0)
	}))
	if err != nil {
		return c, err
	}
	for _, committed := range offsets {
		c.Done += committed.Offset
	}
	isSound := c.Orders == j.Orders && c.Doubled == 0 && c.Bills+c.Hidden >= c.Done
	isComplete := c.Done == c.Orders && c.Bills == c.Orders && c.Lost == 0
	if !isSound || (finished && !isComplete) {
		return c, fmt.Errorf("the %d orders were not billed exactly once: %+v", j.Orders, c)
	}
	return c, nil
}
