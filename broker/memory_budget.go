package broker

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/weight"
)

// budget is the memory of one request, in bytes.
type budget struct {
	ctx       context.Context // of the request; it ends a wait for memory
	account   *memory.Account
	claim     memory.Claim
	weightMax int          // see Options.weightMax
	charged   *atomic.Bool // of the connection; it is set when the request takes memory of the account

	fields  int   // charged for the elements of the request, and their usual answers
	built   int   // of the parts of the response that were passed to affords
	paid    int   // charged for the response in addition to fields
	refused error // why affords has failed

	paused  int          // what claim held before call.pause; 0: the request has not paused
	waiting memory.Claim // what it keeps meanwhile
}

// Take charges bytes to the request, and waits for them if necessary. The caller holds no lock. It
// fails only if the connection has ended. It implements batch.Budget.
func (b *budget) Take(bytes int) error {
	err := b.reserve(bytes)
	if err == nil {
		collectFor(bytes)
	}
	return err
}

// takeWithin is Take with a limit on the wait, after which it returns context.DeadlineExceeded.
func (b *budget) takeWithin(bytes int, wait time.Duration) error {
	if !b.tryTake(bytes) {
		ctx, cancel := context.WithTimeout(b.ctx, wait)
		defer cancel()
		if err := b.claim.Take(ctx, bytes); err != nil {
			return err
		}
		b.charged.Store(true)
	}
	collectFor(bytes)
	return nil
}

// reserve is Take for an upper bound that is rarely allocated, so it collects no garbage to make room.
func (b *budget) reserve(bytes int) error {
	if b.tryTake(bytes) {
		return nil
	}
	err := b.claim.Take(b.ctx, bytes)
	b.charged.Store(true)
	return err
}

// tryTake charges bytes to the request if that needs no wait, and reports whether it did.
func (b *budget) tryTake(bytes int) bool {
	taken := b.claim.TryTake(bytes)
	if b.claim.Charged() {
		b.charged.Store(true)
	}
	return taken
}

// releaseTo gives back what was charged since the request held so many bytes.
func (b *budget) releaseTo(held int) { b.claim.Release(b.claim.Held() - held) }

// affords charges a part of the response, given by a pointer. A handler calls it for each element of
// a request whose answer can be much larger than the element, because a request can repeat it. If
// the result is false, the handler returns at once, and the request is refused.
func (b *budget) affords(part any) bool {
	if b.built += weight.Of(part); b.refused == nil && b.built > b.weightMax {
		b.refused = b.tooHeavy()
	}
	if b.refused == nil {
		b.refused = b.payResponse(b.built)
	}
	return b.refused == nil
}

// payResponse raises what is charged for the response to so many bytes.
func (b *budget) payResponse(bytes int) error {
	if bytes <= b.paid {
		return nil
	}
	if err := b.Take(bytes - b.paid); err != nil {
		return err
	}
	b.paid = bytes
	return nil
}

func (b *budget) tooHeavy() error {
	return fmt.Errorf("%w: more than %d MiB; name fewer topics, partitions or groups in one request, "+
		"or raise queued.max.request.bytes", errTooHeavy, b.weightMax>>20)
}
