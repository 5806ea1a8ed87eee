package txn

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// retries has the ids whose decided transactions could not be completed yet.
type retries struct {
	mu     sync.Mutex // leaf
	ids    []string
	listed map[string]bool // the same ids, for fast lookup: there can be very many
	// wake receives a token when an id is added. urgent receives one if the completion
	// only has to wait for a busy partition. The capacity of both is 1.
	wake, urgent chan struct{}
}

// The pause between two rounds of retries doubles as long as they make no progress.
const (
	retryAfter    = 100 * time.Millisecond
	retryAfterMax = 5 * time.Second
)

// slowMax is the largest number of completions that wait at the same time for a busy
// partition or for memory. All others are retried without waiting, so that they are not
// delayed.
const slowMax = 8

// retryLater schedules another attempt to complete a decided transaction.
func (c *Coordinator) retryLater(id string, busy bool) {
	c.retries.add(id)
	c.retries.signal(busy)
}

// add adds ids to the next round.
func (r *retries) add(ids ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listed == nil {
		r.listed = map[string]bool{}
	}
	for _, id := range ids {
		if !r.listed[id] {
			r.ids, r.listed[id] = append(r.ids, id), true
		}
	}
}

// take removes and returns all ids.
func (r *retries) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	ids := r.ids
	r.ids, r.listed = nil, nil
	return ids
}

// signal wakes the loop for a retry.
func (r *retries) signal(busy bool) {
	to := r.wake
	if busy {
		to = r.urgent
	}
	wait.Notify(to)
}

// waiting reports whether there are ids to retry.
func (r *retries) waiting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.ids) > 0
}

// retryAll runs one round of retries, called by the loop or by Work. It reports whether
// the round made progress.
func (c *Coordinator) retryAll(ctx context.Context, loop bool) (progress bool) {
	ids := c.retries.take()
	for i, id := range ids {
		if ctx.Err() != nil {
			c.retries.add(ids[i:]...)
			return progress
		}
		if c.retry(ctx, id, loop) {
			progress = true
		}
	}
	return progress
}

// retry completes a decided transaction as far as possible without waiting.
func (c *Coordinator) retry(ctx context.Context, id string, loop bool) (progress bool) {
	h := c.resolve(id)
	if err := h.usable(ctx); err != nil {
		c.retries.add(id)
		return false
	}
	k := h.claim(true)
	if k == nil {
		return true // it is complete, or another goroutine completes it
	}
	done, busy := c.complete(ctx, k, c.o.Manual)
	progress = done || len(k.left.names) < k.missing
	k.release()
	switch {
	case done:
	case busy && loop && c.waitSlowly(id):
	default:
		c.retries.add(id)
	}
	if busy && !loop {
		c.retries.signal(true)
	}
	return progress
}

// waitSlowly completes a decided transaction in a separate goroutine, because it has to
// wait for a partition. It returns false if slowMax goroutines are already waiting. Only
// the loop may call it, because Close waits for the loop.
func (c *Coordinator) waitSlowly(id string) bool {
	select {
	case c.slow <- struct{}{}:
	default:
		return false
	}
	c.work.Go(func() { // ends when the partition is available, or with background
		defer func() { <-c.slow }()
		h := c.resolve(id)
		k := h.claim(true)
		if k == nil {
			return
		}
		done, _ := c.complete(c.background, k, true)
		k.release()
		if !done {
			c.retryLater(id, false)
		}
	})
	return true
}
