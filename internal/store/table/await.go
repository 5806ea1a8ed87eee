package table

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/log"
)

// flushes has the offsets that the high watermarks must reach before all that some lookups have seen is safe. It has one
// for each log at most.
type flushes []End

func (f *flushes) add(end End) {
	for i, known := range *f {
		if known.Log == end.Log {
			(*f)[i].Offset = max(known.Offset, end.Offset)
			return
		}
	}
	*f = append(*f, end)
}

// awaitFlush waits until a log is flushed up to an offset.
func (t *Table) awaitFlush(ctx context.Context, end End) error {
	err := end.Log.Await(ctx, end.Offset, log.DurabilityDefault)
	if errors.Is(err, log.ErrOutcomeUnknown) { // That would be taken for the outcome of the caller's transaction.
		err = end.Log.Wait(ctx, log.FrontierHighWatermark, end.Offset)
	}
	if err != nil {
		err = fmt.Errorf("wait for the flush of a commit in %s: %w", end.Log.Partition(), err)
	}
	return t.unlessDeposed(err)
}

// unlessDeposed returns err while the table's store leads. After its term, the records of the next leader may have taken
// the offsets of the tail, so nothing that a lookup has found counts.
func (t *Table) unlessDeposed(err error) error {
	if t.hasTail {
		if reason := t.registry.o.Deposed(); reason != nil {
			return reason
		}
	}
	return err
}

// markerPause is how often a lookup that waits for a marker asks the coordinator whether that is still to come.
const markerPause = 100 * time.Millisecond

// awaitMarker waits until the table has read the marker of a run that holds a key, if its commit is decided. The markers
// of a commit are appended one after the other, so the caller may have seen its records in another partition already.
func (t *Table) awaitMarker(ctx context.Context, w writer, d Digest) error {
	for t.registry.o.Producers.IsCommitting(w.producer) {
		read, isHolding, err := t.isHolding(ctx, w, d)
		if !isHolding {
			return err
		}
		briefly, cancel := context.WithTimeout(ctx, markerPause)
		err = read.Log.Wait(briefly, log.FrontierLogEnd, read.Offset+1)
		cancel()
		if err != nil && !errors.Is(err, context.DeadlineExceeded) && !t.wasReplaced(read.Log, err) {
			return t.unlessDeposed(fmt.Errorf("wait for the marker of a commit in %s: %w", read.Log.Partition(), err))
		}
		if err := t.unlessDeposed(ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}
