package memoryfit

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
)

// TestOrdinary runs loads that fit into the memory, and so must be served with the defaults. Half of each load comes
// after a kill. The numbers are those for 256 MiB.
func TestOrdinary(t *testing.T) {
	scaled := func(n int) int { return n * int(*limitMiB) / 256 }
	halfOf := func(total, step int, add func(f *flood, n int) []int16) func(*flood) {
		return func(f *flood) {
			for added := 0; added < scaled(total)/2; added += step {
				f.served(fmt.Sprint("after ", added), add(f, step)...)
			}
		}
	}
	for _, c := range []floodCase{
		{name: "a producer for each message", run: halfOf(240_000, 500, func(f *flood, n int) []int16 {
			return f.addProducers(n, "orders", 1, 1)
		})},
		{name: "restarts of a wide producer", run: func(f *flood) {
			topic := f.name()
			f.served("the topic", f.addTopic(topic, 500))
			halfOf(600, 10, func(f *flood, n int) []int16 { return f.addProducers(n, topic, 500, 2) })(f)
		}},
		{name: "a transactional id for each checkpoint", run: halfOf(120_000, 500, (*flood).addIDs)},
		{name: "a group for each start", run: halfOf(15_000, 100, func(f *flood, n int) []int16 {
			return f.addGroups(n, floodPartitions)
		})},
		{name: "partitions", run: halfOf(4200, 100, func(f *flood, n int) []int16 {
			return []int16{f.addTopic(f.name(), int32(n))}
		})},
		{name: "connections", run: func(f *flood) { f.idleConsumers(min(scaled(3000), 10_000), 1) }},
		{name: "idle consumers of many partitions", run: func(f *flood) { f.idleConsumers(scaled(300), 200) }},
		{name: "a batch that compresses well", run: func(f *flood) {
			f.served("the batch", f.produce("orders", f.packed(min(*limitMiB/4, 120))).ErrorCode)
		}},
	} {
		c.environment = []string{quickly}
		t.Run(c.name, func(t *testing.T) { newFlood(t).twice(t, c) })
	}
}

// idleConsumers checks that consumers of a quiet topic wait while a producer writes to another one. Their first answer
// must be the record that they get in the end.
func (f *flood) idleConsumers(n int, partitions int32) {
	quiet, large := f.name(), f.build(batch.Plain, make([]byte, 500<<10))
	f.served("the topic", f.addTopic(quiet, partitions))
	median := func() time.Duration {
		times := make([]time.Duration, 21)
		for i := range times {
			began := time.Now()
			f.served("a large batch", f.produce("orders", large).ErrorCode)
			times[i] = time.Since(began)
			time.Sleep(50 * time.Millisecond)
		}
		slices.Sort(times)
		return times[len(times)/2]
	}
	alone := median()

	req := fetchRequest(quiet, 1, patience)
	req.SessionEpoch = 0
	for p := req.Topics[0].Partitions[0]; p.Partition < partitions-1; {
		p.Partition++
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	consumers := make([]conn, n)
	for i := range consumers {
		c, err := f.dial()
		must(f.t, err)
		defer c.Close()
		_, err = c.Write(frame(req))
		must(f.t, err)
		consumers[i] = c
	}
	f.t.Logf("a Produce takes %v alone, and %v beside %d idle consumers", alone, median(), n)

	f.served("the record", f.produce(quiet, f.build(batch.Plain, nil)).ErrorCode)
	for i, c := range consumers {
		resp, err := c.receive(req)
		must(f.t, err)
		if len(resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches) == 0 {
			f.t.Fatalf("consumer %d has got an empty answer", i)
		}
	}
}
