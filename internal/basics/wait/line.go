package wait

import "context"

// Line orders the callers that have found one mutex locked. Only the first of them waits for the mutex, and the others
// sleep until their turn comes.
//
// It suits a mutex that many goroutines take again and again. If they all competed for it, the data that it guards
// would move between the processors' caches each time, and Lock would start a goroutine for each of them. Unlike a
// Turn, a sync.Mutex lets no caller starve.
type Line struct {
	first chan struct{} // is full while a caller waits for the mutex
}

// NewLine returns an empty line.
func NewLine() Line { return Line{first: make(chan struct{}, 1)} }

// Lock does the same as the function Lock, after the callers that came earlier. Call it after TryLock has failed.
func (l Line) Lock(ctx context.Context, mu Mutex) error {
	select {
	case l.first <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-l.first }()
	return Lock(ctx, mu)
}
