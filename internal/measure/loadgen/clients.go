package loadgen

import (
	"context"
	"errors"
	"sync"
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
