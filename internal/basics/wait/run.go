package wait

import (
	"context"
	"time"
)

// grace is how long Run waits for a call to return by itself once its context has ended.
// Only a call that is held up by the device takes longer.
const grace = 100 * time.Millisecond

// Run calls do, which may wait for a device that hangs, and returns its error. If ctx
// ends and do does not return for that, Run returns the error of ctx with done false, and
// do goes on alone. Whatever do uses must then stay valid, and what it writes must not be
// read.
func Run(ctx context.Context, do func() error) (done bool, err error) {
	if ctx.Done() == nil {
		return true, do()
	}
	ended := make(chan error, 1)
	go func() { ended <- do() }() // ends with the last call of the file system
	select {
	case err := <-ended:
		return true, err
	case <-ctx.Done():
	}
	late := time.NewTimer(grace)
	defer late.Stop()
	select {
	case err := <-ended:
		return true, err
	case <-late.C:
		return false, ctx.Err()
	}
}
