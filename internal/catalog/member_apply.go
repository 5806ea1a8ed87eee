package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/ctxlock"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/quorum"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// Applied returns the index of the last entry that the member has.
func (m *Member) Applied() uint64 { return m.applied.Load() }

// Changes returns the index of the last change of topics or properties that a follower has applied.
func (m *Member) Changes() uint64 { return m.changes.Load() }

// Apply applies a committed entry, unless the member has it. An empty one only moves the index, and
// is the only kind that a leader takes. One goroutine at a time may call Apply, Copy or Heal.
//
// Errors: quorum.ErrUnknownEntry and ErrDamaged, with nothing changed; that of ctx, after which the
// call can be repeated. Any other one ends the member.
func (m *Member) Apply(ctx context.Context, index uint64, entry []byte) error {
	if index <= m.Applied() {
		return nil
	}
	if len(entry) == 0 && m.role.Load() != following && m.Err() == nil {
		m.advance(index)
		return nil
	}
	if err := errors.Join(m.followable(), m.complete()); err != nil {
		return err
	}
	if err := m.applyEntry(ctx, index, entry); err != nil {
		err = fmt.Errorf("apply entry %d: %w", index, err)
		if !errors.Is(err, quorum.ErrUnknownEntry) && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
			_ = m.fail(err)
		}
		return err
	}
	m.advance(index)
	return nil
}

func (m *Member) applyEntry(ctx context.Context, index uint64, entry []byte) error {
	if len(entry) == 0 {
		return nil
	}
	kind, body, err := quorum.Parse(entry)
	switch {
	case err != nil:
		return err
	case kind == quorum.KindRun:
		return m.applyRun(ctx, body)
	case kind == quorum.KindStart:
		return m.applyStart(ctx, body)
	}
	ch, err := datadir.DecodeChange(body)
	if err != nil {
		return fmt.Errorf("%w: %w", quorum.ErrUnknownEntry, err)
	}
	c := m.c
	if err := ctxlock.Lock(ctx, &c.changeMu); err != nil {
		return err
	}
	defer c.changeMu.Unlock()
	if index <= c.manifest.Membership.Index && !(plant.Enabled && plant.Is(plant.ChangeReplayed)) {
		return nil
	}
	return m.applyChange(ch, index)
}

// applyChange applies a committed change. The caller holds changeMu.
func (m *Member) applyChange(ch *datadir.Change, index uint64) error {
	ch.Committed, ch.Index = true, index
	err := m.c.changeable()
	if err == nil {
		err = m.c.apply(context.Background(), ch)
	}
	if err == nil {
		m.changes.Store(m.c.manifest.Membership.Index)
	}
	return err
}

func (m *Member) applyRun(ctx context.Context, body []byte) (err error) {
	for rest := body; len(rest) > 0; { // first, so that nothing of a malformed entry is applied
		if _, _, rest, err = quorum.NextFrame(rest); err != nil {
			return err
		}
	}
	for len(body) > 0 && err == nil {
		var key wal.Key
		var batches []byte
		key, batches, body, _ = quorum.NextFrame(body)
		err = m.applyTo(key, func(l *log.Log) (bool, error) { return own(l).Apply(ctx, batches) })
	}
	m.c.journal().TryFlush() // readers see it
	return err
}

func (m *Member) applyStart(ctx context.Context, body []byte) error {
	key, start, err := quorum.ParseStart(body)
	if err == nil {
		err = m.c.journal().Flush(ctx)
	}
	if err != nil {
		return err
	}
	return m.applyTo(key, func(l *log.Log) (bool, error) { return own(l).ApplyStart(ctx, start) })
}

// applyTo applies a part of an entry to its partition. If that is not possible, the partition is
// behind from then on. One that does not exist was deleted by a later entry, which the manifest has.
func (m *Member) applyTo(key wal.Key, apply func(*log.Log) (fits bool, err error)) error {
	p := m.c.byKey(key)
	switch {
	case p == nil:
		return nil
	case p.log == nil:
		m.addDamage(p.Partition, datadir.Behind, p.err)
		return nil
	}
	fits, err := apply(p.log)
	if !fits {
		m.c.changeMu.Lock()
		defer m.c.changeMu.Unlock()
		m.leaveBehind(p, err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.Partition, err)
	}
	return nil
}

// Checkpoint makes all entries up to the returned index durable in the partitions, so that the
// next opening does not need them.
func (m *Member) Checkpoint(ctx context.Context) (index uint64, err error) {
	return m.checkpoint(ctx, false)
}

// checkpoint is Checkpoint, and with copied the end of a copy.
func (m *Member) checkpoint(ctx context.Context, copied bool) (index uint64, err error) {
	c := m.c
	if c.closed.Load() {
		return 0, log.ErrClosed
	}
	index = m.Applied()
	if err := m.Settle(ctx); err != nil {
		return 0, err
	}
	list := c.all()
	if plant.Enabled && plant.Is(plant.AppliedAhead) {
		list = nil
	}
	err = inParallel(len(list), c.o.Parallelism, func(i int) error {
		p := list[i]
		if p.log == nil {
			return nil
		}
		err := p.log.CheckpointTo(ctx, func(points log.Points) { c.enter(p, points) })
		if errors.Is(err, log.ErrClosed) && !c.current(p) { // it was deleted, or is recorded as behind
			return nil
		}
		return err
	})
	if err = errors.Join(err, m.Err()); err == nil {
		c.checkpoints.SetApplied(index, copied)
		err = c.recordPoints(ctx, list, false)
	}
	if err != nil {
		return 0, fmt.Errorf("checkpoint %s: %w", c.dir, err)
	}
	return index, nil
}

// advance raises applied.
func (m *Member) advance(index uint64) {
	for now := m.applied.Load(); now < index && !m.applied.CompareAndSwap(now, index); now = m.applied.Load() {
	}
}
