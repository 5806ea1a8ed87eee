package manager

import "context"

// lock is a mutex that is held during waits, so that waiting for it ends with a context. Unlike a
// sync.Mutex it also lets the time of package synctest pass.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) Lock(ctx context.Context) error {
	if err := ctx.Err(); err != nil { // The select would choose at random, which a simulation cannot repeat.
		return err
	}
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l lock) Unlock() { <-l }
