package log

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// isBacklogFull reports whether Options.BacklogBytesMax is reached. At DurabilityFsync appends
// wait for the disk anyway, and a member of a cluster makes its own checkpoints.
func (l *Log) isBacklogFull() bool {
	most := l.o.BacklogBytesMax
	return most > 0 && l.o.role == nil && l.level() == DurabilityOS && l.AppendedBytes()-l.metrics.checkpointedBytes.Load() >= most
}

// shortenBacklog makes a checkpoint and records it, unless one that was under way is enough. That
// goes on alone if ctx ends.
func (l *Log) shortenBacklog(ctx context.Context) error {
	_, err := l.run(ctx, func() error {
		if err := wait.Lock(ctx, &l.maintainMu); err != nil {
			return err
		}
		defer l.maintainMu.Unlock()
		if err := l.writable(); err != nil || !l.isBacklogFull() {
			return err
		}
		p, err := l.checkpoint(ctx)
		if err != nil {
			return err
		}
		return l.record(ctx, p)
	})
	return err
}
