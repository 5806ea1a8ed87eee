package catalog

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// applier applies the committed entries of a cluster to the catalog. It tracks how far the catalog has
// them, and records that index in checkpoints.
type applier struct {
	c      *Catalog
	member *Member

	// applied is the index up to which all entries are applied, or are being applied by a goroutine
	// that Member.Settle waits for.
	applied  atomic.Uint64
	recorded atomic.Uint64 // applied, as of the last checkpoint
	changes  atomic.Uint64 // index of the last change that is in effect
	starts   appliedStarts
}

// resume continues at the indexes that startup has read.
func (a *applier) resume() {
	a.applied.Store(a.c.checkpoints.Applied())
	a.recorded.Store(a.applied.Load())
	a.changes.Store(a.c.manifest.Membership.Index)
}

// awaitsCheckpoint reports whether entries were applied since the last checkpoint. The node then makes one within
// Options.CheckpointInterval.
func (a *applier) awaitsCheckpoint() bool { return a.applied.Load() > a.recorded.Load() }

// apply implements Member.Apply.
func (a *applier) apply(ctx context.Context, index uint64, entry []byte) error {
	if index <= a.applied.Load() {
		return nil
	}
	if len(entry) == 0 && a.member.role.Load() != following && a.member.Err() == nil {
		a.advance(index)
		return nil
	}
	if err := errors.Join(a.member.followable(), a.member.complete()); err != nil {
		return err
	}
	if err := a.member.DropRollbackPoint(); err != nil { // an entry may remove its records
		return a.member.fail(err)
	}
	if err := a.applyEntry(ctx, index, entry); err != nil {
		err = fmt.Errorf("apply entry %d: %w", index, err)
		if !errors.Is(err, quorum.ErrUnknownEntry) && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
			_ = a.member.fail(err)
		}
		return err
	}
	a.advance(index)
	return nil
}

func (a *applier) applyEntry(ctx context.Context, index uint64, entry []byte) error {
	if len(entry) == 0 {
		return nil
	}
	kind, body, err := quorum.Parse(entry)
	switch {
	case err != nil:
		return err
	case kind == quorum.KindRun:
		return a.applyRun(ctx, body)
	case kind == quorum.KindStart:
		return a.applyStart(ctx, body)
	}
	ch, err := datadir.DecodeChange(body)
	if err != nil {
		return fmt.Errorf("%w: %w", quorum.ErrUnknownEntry, err)
	}
	c := a.c
	if err := wait.Lock(ctx, &c.changeMu); err != nil {
		return err
	}
	defer c.changeMu.Unlock()
	if index <= c.manifest.Membership.Index {
		return nil
	}
	return a.applyChange(ch, index)
}

// applyChange applies a committed change. The caller holds changeMu.
func (a *applier) applyChange(ch *datadir.Change, index uint64) error {
	ch.Committed, ch.Index = true, index
	err := a.c.changeable()
	if err == nil {
		err = a.c.apply(context.Background(), ch)
	}
	if err == nil {
		a.changes.Store(a.c.manifest.Membership.Index)
	}
	return err
}

func (a *applier) applyRun(ctx context.Context, body []byte) (err error) {
	for rest := body; len(rest) > 0; { // first, so that nothing of a malformed entry is applied
		if _, _, rest, err = quorum.NextFrame(rest); err != nil {
			return err
		}
	}
	for len(body) > 0 && err == nil {
		var key wal.Key
		var batches []byte
		key, batches, body, _ = quorum.NextFrame(body)
		err = a.applyTo(key, func(p *partition) (bool, error) { return a.applyBatches(ctx, p, batches) })
	}
	a.c.journal().TryFlush() // readers see it
	return err
}

// applyBatches appends committed batches to a partition.
func (a *applier) applyBatches(ctx context.Context, p *partition, batches []byte) (fits bool, err error) {
	if fits, err = owner.Inside(p.log).Apply(ctx, batches); errors.Is(err, log.ErrNoSpace) { // an earlier entry may have freed some
		a.c.sweepApplied(ctx)
		return owner.Inside(p.log).Apply(ctx, batches)
	}
	return fits, err
}

// raiseStart applies a committed log start in memory, and leaves its files to the next sweep.
func (a *applier) raiseStart(ctx context.Context, p *partition, start int64) (fits bool, err error) {
	if fits, err = owner.Inside(p.log).ApplyStart(ctx, start); err == nil {
		a.starts.add(p)
		a.c.tasks.sweep.Wake()
	}
	return fits, err
}

func (a *applier) applyStart(ctx context.Context, body []byte) error {
	key, start, err := quorum.ParseStart(body)
	if err == nil {
		err = a.c.journal().Flush(ctx)
	}
	if err != nil {
		return err
	}
	return a.applyTo(key, func(p *partition) (bool, error) { return a.raiseStart(ctx, p, start) })
}

// applyTo applies a part of an entry to its partition. If that is not possible, the partition is
// behind from then on. One that does not exist was deleted by a later entry, which the manifest has.
func (a *applier) applyTo(key wal.Key, apply func(*partition) (fits bool, err error)) error {
	p := a.c.byKey(key)
	switch {
	case p == nil:
		return nil
	case p.log == nil:
		a.member.addDamage(p.Partition, datadir.Behind, p.err)
		return nil
	}
	fits, err := apply(p)
	if !fits {
		a.c.changeMu.Lock()
		defer a.c.changeMu.Unlock()
		a.member.leaveBehind(p, err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.Partition, err)
	}
	return nil
}

// checkpoint implements Member.Checkpoint. With copied, it also records the end of a copy.
func (a *applier) checkpoint(ctx context.Context, copied bool) (index uint64, err error) {
	c := a.c
	if c.closed.Load() {
		return 0, log.ErrClosed
	}
	index = a.applied.Load()
	if err := a.member.Settle(ctx); err != nil {
		return 0, err
	}
	list := c.all()
	err = c.checkpointEach(ctx, len(list), func(i int) error {
		p := list[i]
		if p.log == nil {
			return nil
		}
		err := owner.Inside(p.log).CheckpointTo(ctx, func(points log.Points) { c.enter(p, points) })
		if errors.Is(err, log.ErrClosed) && !c.current(p) { // it was deleted, or is recorded as behind
			return nil
		}
		return err
	})
	if err = errors.Join(err, a.member.Err()); err == nil {
		c.checkpoints.SetApplied(index, copied)
		err = c.recordPoints(ctx, list, false)
	}
	if err == nil {
		err = a.member.endTransit()
	}
	if err != nil {
		return 0, fmt.Errorf("checkpoint %s: %w", c.dir, err)
	}
	a.recorded.Store(index)
	return index, nil
}

// advance raises applied.
func (a *applier) advance(index uint64) {
	for now := a.applied.Load(); now < index && !a.applied.CompareAndSwap(now, index); now = a.applied.Load() {
	}
}
