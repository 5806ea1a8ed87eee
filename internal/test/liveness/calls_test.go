package liveness

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog/log"
)

// ending says when a call must have returned. Each value allows more than the one before it.
type ending int

const (
	endsOnFullDisk ending = iota
	endsAfterShortage
	endsWithClose // the call waits for something that may never happen
)

// call is a call of the API, with the rules for its end.
type call struct {
	name    string
	ends    ending
	due     func() bool // reports that what the call waits for has happened; may be nil
	allowed []error     // the errors that need no fault

	ctx       context.Context // set by do
	cancelled time.Time       // when checkAwake first saw that ctx had ended
}

// do makes a call under observation, and reports whether it has succeeded.
func (h *history) do(ctx context.Context, c call, run func(context.Context) error) bool {
	c.ctx = ctx
	h.mu.Lock()
	h.pending[&c] = true
	h.mu.Unlock()
	err := run(ctx)
	h.mu.Lock()
	delete(h.pending, &c)
	h.mu.Unlock()

	is := func(target error) bool { return errors.Is(err, target) }
	cancelled := err != nil && is(ctx.Err())
	if err != nil && !cancelled && !h.disk.failed.Load() && !h.closing.Load() && !slices.ContainsFunc(c.allowed, is) {
		h.fail("%s has failed without a reason: %v", c.name, err)
	}
	h.reached.countIf(err == nil, c.name)
	h.reached.countIf(cancelled && c.ends != endsWithClose, "cancellation")
	h.reached.countIf(is(log.ErrNoSpace), "ErrNoSpace")
	h.reached.countIf(is(log.ErrTruncated), "ErrTruncated")
	h.reached.countIf(is(log.ErrClosed), "ErrClosed")
	return err == nil
}

// context returns a context that cannot end, one that outlasts the client, or one that ends early. The
// write path treats these differently.
func (h *history) context(rng *rand.Rand) context.Context {
	if !oneIn(rng, 5) {
		return pick(rng, context.Background(), h.round)
	}
	ctx, cancel := context.WithCancel(h.round)
	own := rand.New(rand.NewPCG(rng.Uint64(), 0))
	h.clients.Go(func() {
		time.Sleep(pick(own, 0, 0, 500*time.Millisecond))
		delay(own)
		cancel()
	})
	return ctx
}

func (h *history) pendingCalls() []*call {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.pending))
}

// grace is how long a call may clean up after its context has ended. Transact waits a second for its abort.
const grace = 2 * time.Second

// checkAwake fails if a call has no reason to sleep. All other goroutines must be blocked.
func (h *history) checkAwake() {
	for _, c := range h.pendingCalls() {
		if c.ctx.Err() != nil && c.cancelled.IsZero() {
			c.cancelled = time.Now()
		}
		if c.ctx.Err() != nil && time.Since(c.cancelled) > grace {
			h.fail("%s sleeps although its context has ended", c.name)
		}
		if c.due != nil && c.due() {
			h.fail("%s sleeps although what it waits for has happened", c.name)
		}
	}
}

// checkReturned fails if a call with this ending, or a stricter one, has not returned.
func (h *history) checkReturned(ends ending, when string) {
	for _, c := range h.pendingCalls() {
		if c.ends <= ends {
			h.fail("%s still waits %s", c.name, when)
		}
	}
}

// caller returns a client that makes one call at a random moment.
func (h *history) caller(c call, run func(context.Context) error) func(*rand.Rand) {
	return func(rng *rand.Rand) {
		delay(rng)
		h.do(h.context(rng), c, run)
	}
}
