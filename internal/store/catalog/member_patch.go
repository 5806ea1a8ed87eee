package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/logscan/inplace"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// Healer repairs the damaged partitions of a member. One goroutine at a time may use it, and not
// during Apply or Copy.
type Healer struct {
	m        *Member
	patching map[*partition]*patching
	restored int64
}

// Healer returns a new Healer.
func (m *Member) Healer() *Healer { return &Healer{m: m, patching: map[*partition]*patching{}} }

// Heal repairs the damaged partitions of a follower from a source. It returns ErrDamaged if some are
// left. What it has restored of those stays, and another source may have the rest.
func (h *Healer) Heal(ctx context.Context, peer Peer) error {
	m := h.m
	maps.DeleteFunc(h.patching, func(p *partition, _ *patching) bool { return !m.c.current(p) })
	if err := m.complete(); err != nil {
		return err
	}
	var cause error // why the first partition that is left is
	t, err := m.newTarget(ctx, peer)
	if err == nil {
		err = t.each(func(i int, p *partition) error {
			if !t.isDamaged(p) {
				return nil
			}
			err := t.freeIfFull(healing{t, h}.heal(ctx, i, p))
			if !errors.Is(err, ErrDamaged) || m.Err() != nil {
				return err
			}
			cause = cmp.Or(cause, fmt.Errorf("%s: %w", p.Partition, err))
			return nil
		})
	}
	if err == nil && m.Goal() == 0 {
		err = errors.Join(t.arrive(ctx), m.endTransit())
	}
	if left := m.Damaged(); err == nil && len(left) > 0 {
		err = fmt.Errorf("%d partitions stay damaged, such as %w", len(left), cmp.Or(cause, fmt.Errorf("%s: %w", left[0], ErrDamaged)))
	}
	if err != nil {
		return fmt.Errorf("heal %s: %w", m.c.dir, err)
	}
	return nil
}

// Restored returns how many batches Heal has restored in place.
func (h *Healer) Restored() int64 { return h.restored }

// healing is one call of Heal.
type healing struct {
	*target
	healer *Healer
}

// known returns what is known of the damage of a partition.
func (t healing) known(p *partition) *patching {
	if t.healer.patching[p] == nil {
		t.healer.patching[p] = &patching{}
	}
	return t.healer.patching[p]
}

// patching is what the attempts to patch a partition have found so far.
type patching struct {
	changed []int64 // base offsets of the segments that were written since the partition was opened
	// left has the segments that are still damaged. Until rescanAt only those are read again, so that
	// damage which no node can repair does not keep the disk busy.
	left     []int64
	rescanAt time.Time
}

// rescanFactor times the duration of a scan of a whole partition passes before the next one.
const rescanFactor = 10

// heal repairs a damaged partition. It restores the damaged batches in place, for which the source may
// have damage elsewhere. If that is not enough it replaces the partition, which needs a sound source.
func (t healing) heal(ctx context.Context, i int, p *partition) error {
	var patchErr error
	if t.c.checkpoints.Damage(p.Partition) != datadir.Behind && (p.log != nil || p.around != nil) {
		if patchErr = t.patch(ctx, i, p); patchErr == nil || ctx.Err() != nil || t.Err() != nil {
			return patchErr
		}
		p = t.c.partitionMap.find(p.Partition) // it may have been opened again
	}
	err := t.checkPolicy(p)
	if err == nil && t.plan.InTransit { // nothing shows how far ahead its partition is
		err = errSourceDamaged
	}
	if err == nil { // A return to a partition that cannot be opened would lose more than it saves.
		err = t.replace(ctx, i, p, func() error { return t.beginTransit(ctx, t.goal(), p.log != nil) })
	}
	if err != nil && patchErr != nil {
		return fmt.Errorf("%w; %w", patchErr, err)
	}
	return err
}

// patch restores the damaged batches of a partition from the source. If none is left, it opens the
// partition again and verifies it.
func (t healing) patch(ctx context.Context, i int, p *partition) error {
	if p.log != nil { // so that the files have all batches, below the recovery point
		if _, err := t.applier.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	known, began := t.known(p), t.c.o.Log.Now()
	whole := !began.Before(known.rescanAt)
	if whole {
		known.left = nil
	} else if len(known.left) == 0 {
		return errors.New("restoring its batches has not repaired it")
	}
	res, err := t.patchFiles(ctx, i, p)
	t.healer.restored += res.Batches
	known.changed = append(known.changed, res.Changed...)
	slices.Sort(known.changed)
	if known.changed = slices.Compact(known.changed); err != nil {
		known.rescanAt = time.Time{}
		return err
	}
	if known.left = res.Left; whole {
		now := t.c.o.Log.Now()
		known.rescanAt = now.Add(rescanFactor * now.Sub(began))
	}
	if res.Cause != nil {
		return res.Cause
	}
	if len(known.changed) == 0 && t.plan.Partitions[i].Damage == datadir.Sound {
		return errors.New("its batches are intact, so another of its files may be damaged")
	}
	return t.openPatched(ctx, p, whole)
}

// patchFiles restores batches in the files of a partition, which keeps its segments meanwhile.
func (t healing) patchFiles(ctx context.Context, i int, p *partition) (inplace.Result, error) {
	c := t.c
	if p.log != nil {
		defer owner.Inside(p.log).BeginCopy().End()
	}
	c.changeMu.Lock()
	m, d := c.manifest.StoredPartition(p.Partition), loader{c: c}.dir()
	d.Refused = nil // batches are restored below the recovery point, however the log was left
	o := inplace.Options{Source: d.Source(m), SegmentBytes: c.o.logConfig(p.Topic, m.Topic.Config).SegmentBytes, Only: t.known(p).left}
	c.changeMu.Unlock()
	if p.log != nil {
		o.SegmentBytes = p.log.Config().SegmentBytes
	} else if o.SegmentBytes == 0 {
		o.SegmentBytes = log.DefaultSegmentBytes
	}
	o.ReplicaCleanedLess = t.plan.Partitions[i].Cleaned < c.checkpoints.Cleaned(p.Partition)
	o.Fetch = func(offset int64) ([]byte, error) { return t.fetchIntact(ctx, i, offset) }
	return inplace.Partition(ctx, o)
}

// fetchIntact implements inplace.Fetch for the i-th partition of the plan.
func (t healing) fetchIntact(ctx context.Context, i int, offset int64) (_ []byte, err error) {
	kind := askIntact
	if !t.plan.Intact { // an older node sends the batches that a follower lacks, as long as they are intact
		if kind = askBatches; t.plan.Partitions[i].Damage == datadir.Behind {
			return nil, inplace.ErrUnavailable
		}
	}
	t.buffer, _, err = readBatches(t.peer.ask(ctx, kind, i, offset), t.buffer[:0])
	if errors.Is(err, errSourceDamaged) || errors.Is(err, quorum.ErrNotAsAppended) {
		return nil, inplace.ErrUnavailable // the source has reported why
	}
	if err == nil && len(t.buffer) == 0 {
		err = inplace.ErrUnavailable
	}
	return t.buffer, err
}

// openPatched opens a patched partition again, and ends its damage if all of it can be read.
func (t healing) openPatched(ctx context.Context, p *partition, scannedWhole bool) error {
	opened, err := t.loadPatched(p)
	if err == nil {
		err = owner.Inside(opened.log).VerifyBatches(ctx, 0, func(int, int64) {})
	}
	if err != nil {
		if scannedWhole {
			t.known(opened).rescanAt = t.known(p).rescanAt
		}
		return err
	}
	t.c.checkpoints.Verified(p.Partition)
	t.notify()
	return t.c.checkpoints.Write(ctx, false)
}

// loadPatched closes a partition and opens it as after a crash, which loses nothing because its
// recovery point is at its end. It returns the partition that has taken the place of p, also with an error.
func (t healing) loadPatched(p *partition) (*partition, error) {
	c := t.c
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	if err := c.changeable(); err != nil {
		return p, err
	}
	m, points := c.manifest.StoredPartition(p.Partition), c.checkpoints.Get(p.Partition)
	if p.log != nil && p.log.Frontiers().LogEnd != points.RecoveryPoint {
		return p, fmt.Errorf("its recovery point %d is not at its end", points.RecoveryPoint)
	}
	t.takeOut(p, fmt.Errorf("%s: %w", p.Partition, errBehind))
	d := loader{c: c}.dir()
	src, opened := d.Source(m), &partition{Partition: p.Partition}
	err := inplace.RemoveIndexes(&src, t.known(p).changed)
	if err == nil {
		opened.log, err = loader{c: c}.open(m, points)
	}
	if err != nil {
		opened.around, opened.err = loader{c: c}.readAround(m, err)
	}
	t.pin(opened)
	c.place(opened)
	c.eraser.request() // the damage may have kept deleted records from being erased
	return opened, err
}
