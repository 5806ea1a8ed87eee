package share

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/log"
)

// SetStarts sets the start offsets of those partitions that have none, and returns when all starts are durable. It
// calls locate only for those, and does not need the logs of the others. If one offset is refused, none is set.
//
// Errors: ErrInvalidOffset if an offset is not between 0 and the high watermark; ErrStale; the error with which
// a partition failed to open; those of locate and of appends.
func SetStarts(ctx context.Context, list []*Partition, locate func(index int32) (int64, error)) error {
	starts := make([]int64, len(list))
	for i, p := range list {
		var err error
		starts[i], err = p.findStart(func(*log.Log, *Config) (int64, error) { return locate(p.key.Index) })
		if err != nil {
			return fmt.Errorf("partition %d: %w", p.key.Index, err)
		}
	}
	for i, p := range list {
		if err := p.setStart(starts[i]); err != nil {
			return err
		}
	}
	return saveAll(ctx, list)
}

// findStart returns the start offset, or if there is none yet, the one that choose returns.
func (p *Partition) findStart(choose func(data *log.Log, config *Config) (int64, error)) (int64, error) {
	if err := p.lock(); err != nil {
		return 0, err
	}
	config, start := p.config, p.window.Start()
	p.unlock()
	if start >= 0 {
		return start, nil
	}
	data, err := p.dataLog()
	if err != nil {
		return 0, err
	}
	if start, err = choose(data, &config); err != nil {
		return 0, err
	}
	if end := data.Frontiers().HighWatermark; start < 0 || start > end {
		return 0, fmt.Errorf("%w: %d is not between 0 and the end of the partition, %d", ErrInvalidOffset, start, end)
	}
	return start, nil
}

// setStart sets the start offset, unless there is one.
func (p *Partition) setStart(offset int64) error {
	if err := p.lock(); err != nil {
		return err
	}
	defer p.unlock()
	if p.window.Start() < 0 {
		p.window.MoveStart(offset)
	}
	return nil
}

// confirm sets the first start if there is none, and makes the state durable. A start at the log end that
// a crash took back would be set again at a later end, and the records in between would be skipped.
func (p *Partition) confirm(ctx context.Context) error {
	start, err := p.findStart(p.c.firstStart)
	if err != nil {
		return err
	}
	if err := p.setStart(start); err != nil {
		return err
	}
	if err := p.writeTurn.Lock(ctx); err != nil {
		return err
	}
	t, err := p.saveInTurn(ctx)
	snapshotAt := p.snapshotAt // writeTurn guards it too
	p.writeTurn.Unlock()
	if err != nil {
		return err
	}
	if err := t.Await(ctx); err != nil {
		return err
	}
	p.mu.Lock()
	p.confirmed = p.confirmed || !p.needsSnapshot && p.snapshotAt == snapshotAt
	p.mu.Unlock()
	return nil
}

// firstStart returns where a group begins.
func (c *Coordinator) firstStart(data *log.Log, config *Config) (int64, error) {
	f := data.Frontiers()
	switch config.Reset {
	case ResetEarliest:
		return f.LogStart, nil
	case ResetByDuration: // As in Kafka, this is the answer of ListOffsets, even if that is a marker.
		offset, err := c.o.Store.OffsetForTime(data.Partition(), c.o.Now().Add(-config.ResetAge).UnixMilli())
		if err != nil || offset >= 0 {
			return offset, err
		}
	}
	return f.HighWatermark, nil
}
