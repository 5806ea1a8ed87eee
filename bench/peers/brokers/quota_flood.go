package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

const (
	floodFetchBytes = 1 << 20
	// burstMax is the time within which a broker must throttle a flood that has a quota.
	burstMax = 20 * time.Second
)

// flood is a client that sends requests as fast as the broker reads them. It ignores throttle
// times, so only the broker limits it.
type flood struct {
	ctx      context.Context // ends with the first error
	fail     context.CancelCauseFunc
	running  sync.WaitGroup
	stopping atomic.Bool

	bytes     atomic.Int64  // of the batches that were acknowledged or fetched
	throttled chan struct{} // is closed at the first response with a throttle time
	once      sync.Once
}

// startFlood runs a loop on a connection to each address.
func startFlood(ctx context.Context, addresses []string, loop func(f *flood, i int, c *loadgen.Conn) error) *flood {
	f := &flood{throttled: make(chan struct{})}
	f.ctx, f.fail = context.WithCancelCause(ctx)
	for i, address := range addresses {
		f.running.Go(func() {
			c, err := loadgen.Dial(f.ctx, address, startMax)
			if err == nil {
				defer c.Close()
				err = loop(f, i, c)
			}
			if err != nil {
				f.fail(err)
			}
		})
	}
	return f
}

// stop waits for the responses to all requests, so that none of them falls into the next round.
func (f *flood) stop() error {
	f.stopping.Store(true)
	f.running.Wait()
	defer f.fail(nil)
	return context.Cause(f.ctx)
}

// count records a response.
func (f *flood) count(bytes int, throttleMillis int32) {
	f.bytes.Add(int64(bytes))
	if throttleMillis > 0 {
		f.once.Do(func() { close(f.throttled) })
	}
}

// awaitThrottle waits for the first response with a throttle time.
func (f *flood) awaitThrottle() error {
	select {
	case <-f.throttled:
		return nil
	case <-f.ctx.Done():
		return f.ctx.Err() // stop returns the cause.
	case <-time.After(burstMax):
		return fmt.Errorf("the broker has not throttled a flood of %d bytes in %v", f.bytes.Load(), burstMax)
	}
}

// reading is the progress of a flood at one time.
type reading struct {
	bytes int64
	at    time.Time
}

func (f *flood) read() reading { return reading{f.bytes.Load(), time.Now()} }

// rateSince returns the bytes per second between two readings.
func (r reading) rateSince(earlier reading) float64 {
	return float64(r.bytes-earlier.bytes) / r.at.Sub(earlier.at).Seconds()
}

// rates returns the bytes per second of a new flood over two periods of this length. One begins
// now, and the other at the first throttled response.
func (f *flood) rates(length time.Duration) (first, throttled float64, err error) {
	began := reading{at: time.Now()}
	if err := f.awaitThrottle(); err != nil {
		return 0, 0, err
	}
	rateAfter := func(from reading) float64 {
		select {
		case <-time.After(time.Until(from.at.Add(length))):
		case <-f.ctx.Done():
		}
		return f.read().rateSince(from)
	}
	limited := f.read()
	return rateAfter(began), rateAfter(limited), f.ctx.Err()
}

// produce starts a flood of large batches, with a connection for each partition.
func (t *floodTarget) produce(ctx context.Context) *flood {
	return startFlood(ctx, t.leaders, func(f *flood, partition int, c *loadgen.Conn) error {
		request := loadgen.ProduceRequest(t.topic, int32(partition), t.records)
		for pending := 0; ; pending-- {
			for ; pending < loadgen.InFlight && !f.stopping.Load(); pending++ {
				if err := c.Send(request); err != nil {
					return err
				}
			}
			if pending == 0 {
				return nil
			}
			if err := c.Acknowledged(t.topic); err != nil {
				return err
			}
			f.count(len(t.records), c.ThrottleMillis())
		}
	})
}

// fetch starts a flood that reads the beginning of partition 0 again and again.
func (t *floodTarget) fetch(ctx context.Context) *flood {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = floodFetchBytes
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.MaxBytes, r.MinBytes, r.MaxWaitMillis = loadgen.FetchVersion, floodFetchBytes, 1, 500
	r.Topics = []kmsg.FetchRequestTopic{{Topic: t.topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	request := loadgen.Encode(r)
	return startFlood(ctx, t.leaders[:1], func(f *flood, _ int, c *loadgen.Conn) error {
		for !f.stopping.Load() {
			if err := c.Send(request); err != nil {
				return err
			}
			body, err := c.Receive()
			if err != nil {
				return err
			}
			response := kmsg.FetchResponse{Version: loadgen.FetchVersion}
			err = errors.Join(response.ReadFrom(body), kerr.ErrorForCode(response.ErrorCode))
			size := 0
			for _, topic := range response.Topics { // A throttled response can be empty.
				for i := range topic.Partitions {
					p := &topic.Partitions[i]
					size, err = size+len(p.RecordBatches), errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
				}
			}
			if err != nil {
				return err
			}
			f.count(size, response.ThrottleMillis)
		}
		return nil
	})
}
