package consume

import (
	"context"
	"sync"
	"sync/atomic"
)

// scansMax is how many partitions are scanned at once. A broker downloads as many objects from its bucket at once.
const scansMax = 32

// scanEach calls scan for 0 to n-1, several at a time, because each scan may wait for a download. The first
// error ends the other calls.
func scanEach(ctx context.Context, n int, scan func(ctx context.Context, i int) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var taken atomic.Int64
	var workers sync.WaitGroup
	for range min(n, scansMax) {
		workers.Go(func() {
			for ctx.Err() == nil {
				i := int(taken.Add(1) - 1)
				if i >= n {
					return
				}
				if err := scan(ctx, i); err != nil {
					fail(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
