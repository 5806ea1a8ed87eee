package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

const (
	topic       = "bulk"
	warmUpTopic = "small"
	recordBytes = 1 << 10
	// warmUpRequests is the number of small requests before a round. Real clusters have some too, and the leader
	// learns from them that its commits are fast. Otherwise it would take the limited links for distant ones.
	warmUpRequests = 200
	// slowdownMax is how many times longer than at the bound a round may take.
	slowdownMax = 10
	// excessMax is how much a disk may exceed its limit, which a control group enforces only roughly.
	excessMax = 1.05
)

// load is the work of a round. Each partition has a producer of its own.
type load struct {
	partitions int
	batchKiB   int
	bytes      int64 // in all partitions, rounded up to whole batches
}

// run returns the bytes per second at which the batches reach all consumers and all disks.
func (l load) run(ctx context.Context, disks []*disk, h hardware) (float64, error) {
	records, err := loadgen.EventBatch(batch.CodecNone, l.batchKiB, recordBytes)
	if err != nil {
		return 0, err
	}
	each := int(l.bytes)/l.partitions/len(records) + 1
	volume := float64(each * l.partitions * len(records))
	patience := foundingTime + time.Duration(slowdownMax*volume/h.bound()*float64(time.Second))
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("the round has not ended within %v", patience))
	defer cancel()

	leader, err := l.prepare(ctx)
	if err != nil {
		return 0, err
	}
	before, err := awaitIdle(ctx, disks)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := l.move(ctx, leader, records, each); err != nil {
		return 0, err
	}
	consumed := time.Since(began)
	after, err := awaitIdle(ctx, disks)
	if err != nil {
		return 0, err
	}
	seconds := after.ended.Sub(began).Seconds()
	fmt.Fprintf(os.Stderr, "The consumers had all records after %.1f s, and the disks after %.1f s.\n", consumed.Seconds(), seconds)
	for i := range disks {
		rate := float64(after.bytes[i]-before.bytes[i]) / seconds
		if rate > excessMax*float64(h.diskBytes) {
			return 0, fmt.Errorf("node %d has written %.1f MB/s, so the control group does not limit its disk", i+1, rate/1e6)
		}
	}
	return volume / seconds, nil
}

// prepare creates the topics, warms the cluster up, and returns the address of the leader.
func (l load) prepare(ctx context.Context) (leader string, err error) {
	admin, err := kgo.NewClient(kgo.SeedBrokers(clientAddresses()...))
	if err != nil {
		return "", err
	}
	defer admin.Close()
	if err := loadgen.CreateTopic(ctx, admin, warmUpTopic, 1, nodes); err != nil {
		return "", fmt.Errorf("create topic %s: %w", warmUpTopic, err)
	}
	if err := loadgen.CreateTopic(ctx, admin, topic, l.partitions, nodes); err != nil {
		return "", fmt.Errorf("create topic %s: %w", topic, err)
	}
	layout, err := loadgen.AwaitLayout(ctx, admin, topic)
	if err != nil {
		return "", fmt.Errorf("find the leader: %w", err)
	}
	return layout.Leaders[0], warmUp(ctx, layout.Leaders[0])
}

// warmUp sends small requests, one at a time.
func warmUp(ctx context.Context, leader string) error {
	record, err := loadgen.EventBatch(batch.CodecNone, 1, 100)
	if err != nil {
		return err
	}
	return withConn(ctx, leader, func(c *loadgen.Conn, deadline time.Time) error {
		for range warmUpRequests {
			if _, err := c.Produce(warmUpTopic, 0, record, 1, deadline); err != nil {
				return err
			}
		}
		return nil
	})
}

// move produces a batch so many times to each partition, and consumes all of them from each follower.
func (l load) move(ctx context.Context, leader string, records batch.Batch, each int) error {
	followers := slices.DeleteFunc(clientAddresses(), func(address string) bool { return address == leader })
	ends := slices.Repeat([]int64{int64(each) * int64(records.RecordCount())}, l.partitions)
	return loadgen.Each(ctx, l.partitions+len(followers), func(ctx context.Context, i int) error {
		if i < l.partitions {
			return withConn(ctx, leader, func(c *loadgen.Conn, deadline time.Time) error {
				_, err := c.Produce(topic, int32(i), records, each, deadline)
				return err
			})
		}
		return withConn(ctx, followers[i-l.partitions], func(c *loadgen.Conn, _ time.Time) error {
			return consume(c, ends)
		})
	})
}

// consume reads the topic from a follower. On a full link, a follower can lag so far that it loses its lease. It then
// refuses consumers until it has caught up.
func consume(c *loadgen.Conn, ends []int64) error {
	c.Rack = rack
	next := make([]int64, len(ends))
	for {
		if _, err := c.ConsumeFrom(topic, next, ends); !errors.Is(err, kerr.NotLeaderForPartition) {
			return err
		}
		time.Sleep(pollInterval)
	}
}

// withConn calls use with a connection to a node, and with the deadline of ctx.
func withConn(ctx context.Context, address string, use func(*loadgen.Conn, time.Time) error) error {
	deadline, _ := ctx.Deadline()
	c, err := loadgen.Dial(ctx, address, time.Until(deadline))
	if err == nil {
		defer c.Close()
		err = use(c, deadline)
	}
	if err != nil {
		return fmt.Errorf("client of %s: %w", address, err)
	}
	return nil
}
