package wait

import "context"

// Mutex is a lock with TryLock, such as *sync.Mutex and *sync.RWMutex.
type Mutex interface {
	Lock()
	TryLock() bool
	Unlock()
}

// Lock locks mu. If ctx ends first, it returns the error of ctx, and the caller does not
// hold the lock. Locking a free mutex costs no more than its TryLock.
func Lock(ctx context.Context, mu Mutex) error {
	if mu.TryLock() {
		return nil
	}
	if ctx.Done() == nil {
		mu.Lock()
		return nil
	}
	locked := make(chan struct{})
	go func() { // ends when the lock is free
		mu.Lock()
		select {
		case locked <- struct{}{}:
		case <-ctx.Done():
			mu.Unlock()
		}
	}()
	select {
	case <-locked:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
