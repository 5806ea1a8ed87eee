package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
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

const (
	// holderPause is how often a wait for a run asks whether it is still worth it.
	holderPause = 100 * time.Millisecond
	// holderWarnTime is how long a run may hold a key that others wait for, before that is logged.
	holderWarnTime = 3 * time.Second
)

// awaitMarker waits until the table has read the marker of a run that holds a key, if its commit is decided. The markers
// of a commit are appended one after the other, so the caller may have seen its records in another partition already.
func (t *Table) awaitMarker(ctx context.Context, w writer, d Digest) error {
	return t.awaitRun(ctx, w, d, t.registry.o.Producers.IsCommitting)
}

// always makes awaitRun wait for any producer.
func always(int64) (bool, error) { return true, nil }

// awaitRun waits until a run no longer holds a key, but only while isWorthIt returns true for its producer. Most runs end
// with one of the next appends. For a longer one it pauses, so that the other appends do not wake all who wait.
func (t *Table) awaitRun(ctx context.Context, w writer, d Digest, isWorthIt func(int64) (bool, error)) error {
	began := time.Now()
	for appends := 0; ; appends++ {
		waits, hopeless := isWorthIt(w.producer)
		if !waits {
			return nil
		}
		read, isHolding, err := t.isHolding(ctx, w, d)
		if !isHolding {
			return err
		}
		if time.Since(began) > holderWarnTime {
			t.warnOfHolder(w)
		}
		briefly, cancel := context.WithTimeout(ctx, holderPause)
		err = cmp.Or(hopeless, read.Log.Wait(briefly, log.FrontierLogEnd, read.Offset+1))
		cancel()
		if err != nil && err != context.DeadlineExceeded && !t.wasReplaced(read.Log, err) {
			return fmt.Errorf("wait for the end of a transaction in %s: %w", read.Log.Partition(), err)
		}
		if appends > failuresWithoutPause {
			_ = wait.Sleep(ctx, pause(appends-failuresWithoutPause))
		}
		if err := t.unlessDeposed(ctx.Err()); err != nil {
			return err
		}
	}
}

// warnOfHolder logs a run that others have to wait for, unless it was the last one to be logged.
func (t *Table) warnOfHolder(w writer) {
	if last := t.lastHolder.Swap(&w); last == nil || *last != w {
		t.registry.o.Logger().Warn("a key of a table waits for an ongoing transaction; if its program has crashed, a new producer with its id aborts it",
			"topic", t.name, "transactional_id", t.registry.o.Producers.TransactionalID(w.producer))
	}
}
