package loadgen

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Each calls do concurrently for 0 to n-1, and waits for all calls. The first error ends the context of
// the other calls, and is returned.
func Each(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() {
			if err := do(ctx, i); err != nil {
				fail(err)
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

// Each is like the function, and lets the time of the Meter run.
func (t *Tally) Each(ctx context.Context, n int, do func(ctx context.Context, i int) error) (err error) {
	t.Meter.During(func() { err = Each(ctx, n, do) })
	return err
}

// Transactions is a load of one transaction after another.
type Transactions struct {
	Values  [][]byte        // of the records of each transaction
	Timeout time.Duration   // for each transaction
	Meter   *timeline.Meter // may be nil
}

// Run lets each client commit transactions to its default topic for the length of a round, and at least
// one. After an error, close the clients and call Abort.
func (l Transactions) Run(ctx context.Context, clients []*kgo.Client, length time.Duration) (*Tally, error) {
	tally := NewTally()
	tally.Meter, tally.whole = l.Meter, true
	bytes := int64(0)
	for _, value := range l.Values {
		bytes += int64(len(value))
	}
	until := time.Now().Add(length)
	return tally, tally.Each(ctx, len(clients), func(ctx context.Context, i int) error {
		for more := true; more; more = time.Now().Before(until) {
			began := time.Now()
			if err := l.commitOne(ctx, clients[i]); err != nil {
				return err
			}
			tally.add(int64(len(l.Values)), bytes, time.Since(began))
		}
		return nil
	})
}

func (l Transactions) commitOne(ctx context.Context, c *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	if err := produceAll(ctx, c, l.Values...); err != nil {
		return err
	}
	return c.EndTransaction(ctx, kgo.TryCommit)
}

// produceAll sends a record for each value, and waits for the acknowledgements. Unlike ProduceSync, it
// returns when ctx ends even if a request is in flight.
func produceAll(ctx context.Context, c *kgo.Client, values ...[]byte) error {
	results := make(chan error, len(values))
	for _, value := range values {
		c.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { results <- err })
	}
	for range values {
		select {
		case err := <-results:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Abort fences the producer of a transactional id, and waits until its ongoing transaction is aborted.
func Abort(ctx context.Context, c *kgo.Client, id string) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &id, 1000
	for ; ; time.Sleep(retryPause) {
		response, err := request.RequestWith(ctx, c)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		switch {
		case errors.Is(err, kerr.TransactionalIDAuthorizationFailed): // It cannot have begun one either.
			return nil
		case !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions):
			return err
		}
	}
}

// StampBytes is the size of the time with which a record of EndToEnd begins.
const StampBytes = 8

// EndToEnd is a load of records that are due at a fixed rate, whatever the broker does.
type EndToEnd struct {
	RecordBytes int // at least StampBytes
	Rate        int // records per second
	Timeout     time.Duration
	Meter       *timeline.Meter // may be nil
	// Values have the bytes after the time, and are used repeatedly. Without them, these bytes are zeros.
	Values [][]byte
	// Wait waits until a record is due, and returns the time from which its latency counts.
	Wait func(due time.Time) time.Time
}

// overtimeMax is how long after the end of a round a producer may still send the records that were due in it.
// Only tests change it.
var overtimeMax = time.Second

// Run measures the time until the consumer has each record, for the length of a round and for at least
// one record. A producer that cannot keep the rate omits the rest after overtimeMax. The consumer must
// begin at the end of the producer's topic.
func (l EndToEnd) Run(ctx context.Context, producer, consumer *kgo.Client, length time.Duration) (*Tally, error) {
	if err := l.connect(ctx, producer, consumer); err != nil {
		return nil, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	produced := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	var records atomic.Int64
	records.Store(max(1, int64(length.Seconds()*float64(l.Rate))))
	tally, began := NewTally(), time.Now()
	tally.Meter = l.Meter
	return tally, tally.Each(ctx, 2, func(ctx context.Context, role int) error {
		if role == 0 {
			return l.receive(ctx, consumer, records.Load, began, tally)
		}
		for i := 0; int64(i) < records.Load() && ctx.Err() == nil; i++ {
			from := l.Wait(began.Add(time.Duration(float64(i) / float64(l.Rate) * float64(time.Second))))
			if time.Since(began) > length+overtimeMax {
				records.Store(int64(i) + 1) // The consumer sees the new number when it gets this last record.
			}
			value := make([]byte, l.RecordBytes)
			if len(l.Values) > 0 {
				copy(value, l.Values[i%len(l.Values)])
			}
			binary.LittleEndian.PutUint64(value, uint64(from.Sub(began)))
			producer.Produce(ctx, &kgo.Record{Value: value}, produced)
		}
		return nil
	})
}

// connect passes a record that is not measured. Both clients are connected when it arrives.
func (l EndToEnd) connect(ctx context.Context, producer, consumer *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	if err := produceAll(ctx, producer, make([]byte, l.RecordBytes)); err != nil {
		return err
	}
	return l.receive(ctx, consumer, func() int64 { return 1 }, time.Now(), nil)
}

// receive polls until it has as many records as expected returns.
func (l EndToEnd) receive(ctx context.Context, consumer *kgo.Client, expected func() int64, began time.Time, tally *Tally) error {
	for received := int64(0); received < expected(); {
		poll, cancel := context.WithTimeout(ctx, l.Timeout+time.Second/time.Duration(l.Rate))
		fetched := consumer.PollFetches(poll)
		now := time.Since(began)
		cancel()
		if err := fetched.Err(); err != nil {
			return err
		}
		for r := range fetched.RecordsAll() {
			if len(r.Value) != l.RecordBytes {
				return fmt.Errorf("topic %s has a record from another producer at offset %d", r.Topic, r.Offset)
			}
			tally.add(1, int64(len(r.Value)), now-time.Duration(binary.LittleEndian.Uint64(r.Value)))
			received++
		}
	}
	return nil
}
