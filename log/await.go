package log

import (
	"context"
	"errors"
	"fmt"
)

// Await waits until all records below end are visible and, if level is stronger than that
// of the topic, durable. Unlike Wait it flushes itself if no other goroutine does. Call
// it after appends with NoWait. If these went to several logs of a store, the first call
// flushes all of them.
//
// Errors: ErrOutcomeUnknown, with the reason, if ctx ended or the log failed or was
// closed; ErrTruncated if a truncation removed the records, unless others took their offsets
// before the call. Await allocates nothing in steady state.
func (l *Log) Await(ctx context.Context, end int64, level Durability) error {
	p, flushes := l.front.upTo(), max(level, l.level()) == DurabilityFsync
	// At DurabilityOS a caller may wait for records that are not appended yet. After a truncation, that
	// looks the same as a wait for removed records, which must fail.
	if p.offset < end && (flushes || l.front.wasTruncated()) {
		return ErrTruncated
	}
	p.offset = end
	if flushes {
		if err := l.waitDurable(ctx, p); err != nil {
			return wrapOutcomeUnknown(err)
		}
	}
	return wrapOutcomeUnknown(l.front.waitFor(ctx, &l.life, FrontierHighWatermark, p))
}

// wrapOutcomeUnknown returns ErrOutcomeUnknown with the cause, for an append whose write or wait
// failed. It may be in the log, so sending it again can store it twice.
func wrapOutcomeUnknown(err error) error {
	if err == nil || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrTruncated) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
}
