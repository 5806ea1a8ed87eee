package log

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// finish runs an operation that waits for the disk. If ctx ends first, the operation
// continues in the background and finish returns ErrOutcomeUnknown.
func (l *Log) finish(ctx context.Context, do func() error) error {
	done, err := l.run(ctx, do)
	if !done {
		return fmt.Errorf("%w: the operation continues in the background: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// run is wait.Run. If the workers are run manually, do runs on this goroutine, so that a
// simulation is deterministic.
func (l *Log) run(ctx context.Context, do func() error) (done bool, err error) {
	if l.o.Workers.isManual() {
		return true, do()
	}
	return wait.Run(ctx, do)
}

// finished does the same as finish for an operation with a result. It returns the zero value if
// the operation continues in the background.
func finished[T any](ctx context.Context, l *Log, do func() (T, error)) (T, error) {
	result := new(T) // written by the operation, which may still run after finished returned
	var none T
	done, err := l.run(ctx, func() (err error) {
		*result, err = do()
		return err
	})
	if !done {
		return none, fmt.Errorf("%w: the operation continues in the background: %w", ErrOutcomeUnknown, err)
	}
	return *result, err
}
