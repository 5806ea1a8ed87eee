package manager

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// retainer applies the retention of whole logs, and retires the segments that have left them. It makes no
// request, so it works while the bucket fails.
type retainer struct {
	m *Manager
	// whole has, for each partition, the offset up to which the table was found to have no gap.
	whole map[tier.Key]int64
}

func (r *retainer) run(ctx context.Context, _ bool) error {
	m := r.m
	whole := map[tier.Key]int64{}
	failed := r.raiseStarts(ctx)
	err := m.each(ctx, func(p partition) error {
		whole[p.key] = r.whole[p.key]
		if err := failed[p.key]; err != nil {
			return err
		}
		step := r.retire
		if p.tiered && !p.config.Tiered {
			step = r.disable
		}
		if err := step(ctx, p); err != nil || !p.tiered {
			return err
		}
		return r.findGap(p, whole)
	})
	r.whole = whole
	if _, some := errors.AsType[*partitionErrors](err); err != nil && !some {
		return err
	}
	if e := errors.Join(m.forgetDeleted(ctx), m.state.trim(ctx)); e != nil {
		return e
	}
	return err
}

// raiseStarts raises the starts of all logs together, and returns the errors by partition. Once a log starts
// on the disk, Log.Retain takes over.
func (r *retainer) raiseStarts(ctx context.Context) map[tier.Key]error {
	failed := map[tier.Key]error{}
	var keys []tier.Key
	var logs []*log.Log
	var starts []int64
	for _, p := range r.m.partitions() {
		if p.tiered && !p.config.Tiered {
			continue
		}
		if start, err := r.m.retained(p, p.log.Frontiers().LogStart); err != nil {
			failed[p.key] = err
		} else if f := p.log.Frontiers(); start > f.LogStart {
			keys, logs, starts = append(keys, p.key), append(logs, p.log), append(starts, min(start, f.LastStable))
		}
	}
	for i, err := range r.m.o.Store.DeleteRecords(ctx, logs, starts) {
		failed[keys[i]] = err
	}
	return failed
}

// retire retires the segments whose records were deleted.
func (r *retainer) retire(ctx context.Context, p partition) error {
	start, err := r.m.deletedBelow(p)
	if err != nil {
		return err
	}
	if first, found, err := r.m.o.Table.Entry(p.key, -1); !found || first.Next > start {
		return err
	}
	return r.m.state.retire(ctx, p.key, func(e *tier.Entry) bool { return e.Next <= start })
}

// retained returns where retention moves a log start, by the rules of Log.Retain.
func (m *Manager) retained(p partition, start int64) (_ int64, err error) {
	c, local := p.config, owner.Inside(p.log).LocalStart()
	if local <= start || c.Cleanup&catalog.CleanupDelete == 0 {
		return start, nil
	}
	excess := int64(-1)
	if c.RetentionBytes > 0 {
		if excess, err = m.o.Table.BytesBelow(p.key, local); err != nil {
			return start, err
		}
		excess -= c.RetentionBytes
		for s := range p.log.Segments() {
			excess += s.Bytes
		}
	}
	cutoff := m.o.Clock.Cutoff(c.RetentionAge)
	bySize := true // the first segment that size keeps ends what size removes
	for offset := int64(-1); start < local; {
		e, found, err := m.o.Table.Entry(p.key, offset)
		if !found {
			return start, err
		}
		old := false
		if c.RetentionAge > 0 {
			if old, err = m.isOlder(e, cutoff); err != nil {
				return start, err
			}
		}
		bySize = bySize && excess >= e.Size
		if e.Next > start && !bySize && !old {
			break
		}
		offset, start, excess = e.Next, max(start, e.Next), excess-e.Size
	}
	return start, nil
}

// isOlder reports whether every record of a segment has exceeded an age. If its greatest timestamp is not credible or
// doubtful, it uses the time of the upload. If that is stray, it uses the upload of a later segment.
func (m *Manager) isOlder(e tier.Entry, cutoff clock.Cutoff) (bool, error) {
	if segment.IsCredible(e.MaxTimestamp, m.now()) && !cutoff.IsDoubtful(e.MaxTimestamp) {
		return e.MaxTimestamp < cutoff.Certain, nil
	}
	for cutoff.IsStray(e.Uploaded) {
		later, found, err := m.o.Table.Entry(e.Key, e.Next)
		if !found {
			return false, err
		}
		e = later
	}
	return cutoff.IsOlder(e.Uploaded), nil
}

// findGap returns an error if records of a partition are neither on the disk nor in the table.
func (r *retainer) findGap(p partition, whole map[tier.Key]int64) error {
	local := owner.Inside(p.log).LocalStart()
	from := max(p.log.Frontiers().LogStart, whole[p.key])
	covers, err := r.m.o.Table.Covers(p.key, from, local)
	if covers {
		whole[p.key] = local
	}
	if covers || err != nil || from < p.log.Frontiers().LogStart {
		return err
	}
	err = fmt.Errorf("%w: some offsets from %d to %d are neither on this disk nor recorded in %s; restore the store, or delete these records",
		log.ErrCorrupt, from, local-1, tier.StatePartition)
	r.m.readFailed(p.log.Partition(), err) // another node may have them
	return err
}

// localFrom returns the offset from which every node has the records of a log on its disk.
func localFrom(l *log.Log, x tier.Extent) int64 {
	return min(max(x.Released, owner.Inside(l).LocalStart()), l.Frontiers().HighWatermark)
}

// disable deletes the records before the first local segment, after tiered storage was turned off for a topic.
// The later segments stay in the bucket from the first one on that the disk does not have intact. Otherwise
// consumers would skip a hole in the middle of the log.
func (r *retainer) disable(ctx context.Context, p partition) error {
	m := r.m
	x, err := m.o.Table.Extent(p.key)
	if err != nil || x.Segments == 0 && x.Released == 0 || m.isTiered(p.log) {
		return err
	}
	until := localFrom(p.log, x)
	losesRecords := x.Segments > 0 && until > p.log.Frontiers().LogStart
	if losesRecords && until > x.Trimmed {
		return fmt.Errorf("tiered storage is turned off, but %s has no record of that decision, so the manifest may be an old copy. "+
			"The records stay in the bucket: set remote.storage.enable=true (Tiered) to keep them, or delete the records below offset %d", tier.StatePartition, until)
	}
	if _, err := p.log.DeleteRecords(ctx, until); err != nil {
		return err
	}
	// A release that was under way may have raised its offset since. Then the next run continues.
	isOff := func() bool {
		x, err := m.o.Table.Extent(p.key)
		return err == nil && !m.isTiered(p.log) && localFrom(p.log, x) <= p.log.Frontiers().LogStart
	}
	hole, err := m.o.Table.FirstHole(ctx, p.log, true)
	if err != nil {
		return err
	}
	if hole == nil {
		return m.state.forget(ctx, p.key, isOff)
	}
	if err := m.state.retire(ctx, p.key, func(e *tier.Entry) bool { return e.Next <= hole.Segment.Base && isOff() }); err != nil {
		return err
	}
	return fmt.Errorf("tiered storage is turned off, but the segments from offset %d on stay in the bucket, because this disk has lost offset %d; "+
		"run 'oncelog repair' with --tier, or delete the records below offset %d", hole.Segment.Base, hole.Offset, hole.Segment.Next)
}
