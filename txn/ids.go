package txn

import (
	"context"
	"fmt"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/wait"
)

// ids assigns producer ids from reserved blocks.
type ids struct {
	reserve func(ctx context.Context, n int) (int64, error)

	mu        sync.Mutex // held while a block is reserved, because other callers need that block too
	next, end int64
}

// idBlock is the number of ids that are reserved at a time.
const idBlock = 1000

func (i *ids) take(ctx context.Context) (int64, error) {
	if err := wait.Lock(ctx, &i.mu); err != nil {
		return 0, err
	}
	defer i.mu.Unlock()
	if i.next == i.end {
		first, err := i.reserve(ctx, idBlock)
		if err != nil {
			return 0, fmt.Errorf("%w: reserve producer ids: %w", ErrUnavailable, err)
		}
		i.next, i.end = first, first+idBlock
	}
	i.next++
	return i.next - 1, nil
}

// NewProducerID returns a new producer id for an idempotent producer without
// transactions.
func (c *Coordinator) NewProducerID(ctx context.Context) (batch.Producer, error) {
	if err := c.writable(); err != nil {
		return none, err
	}
	id, err := c.ids.take(ctx)
	if err != nil {
		return none, err
	}
	return batch.Producer{ID: id}, nil
}
