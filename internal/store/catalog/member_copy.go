package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Errors of a copy.
var (
	// ErrBehind: the source has applied fewer entries than the target.
	ErrBehind = errors.New("catalog: the source of the copy is behind")
	// ErrSourceFailed: the source, or the connection to it, has ended a copy.
	ErrSourceFailed = errors.New("the source has failed")
	// ErrOtherCluster: a directory or a source belongs to another cluster.
	ErrOtherCluster = errors.New("catalog: another cluster")
)

// target is one copy to a member. It takes committed bytes only, so a crash at any step leaves
// partitions that are right as far as they reach. See transit for the store as a whole.
type target struct {
	*Member
	peer     Peer
	plan     *plan
	manifest *datadir.Manifest // of the source
	buffer   []byte            // for batches
	cause    error             // with which it has ended the member, or nil

	deleted  []*partition // whose topics the source has deleted before they were complete
	isLast   bool         // no further plan follows
	isBackup bool         // see CopyAsBackup
}

// fail is Member.fail, and keeps the cause that the returned error hides.
func (t *target) fail(cause error) error {
	t.cause = cause
	return t.Member.fail(cause)
}

// goal returns the instant of the plan.
func (t *target) goal() *datadir.Goal {
	g := &datadir.Goal{Index: max(t.plan.Index, t.plan.Last), Changes: t.manifest.Membership.Index, Ends: map[topic.Partition]int64{}}
	for _, p := range t.plan.Partitions {
		if p.End > 0 {
			g.Ends[topic.Partition{Topic: p.Topic, Index: p.Index}] = p.End
		}
	}
	return g
}

// freeIfFull returns the error of an attempt. If that has found no space, it gives up the rollback point, so that
// the next attempt can delete first.
func (t *target) freeIfFull(err error) error {
	if err != nil && (vfs.IsFull(err) || vfs.IsFull(t.cause)) {
		return errors.Join(fmt.Errorf("the disk has no space for the copy: %w", err), t.DropRollbackPoint())
	}
	return err
}

func (m *Member) newTarget(ctx context.Context, peer Peer) (t *target, err error) {
	if err := m.followable(); err != nil {
		return nil, err
	}
	t = &target{Member: m, peer: peer}
	if t.plan, t.manifest, err = peer.plan(ctx); err != nil {
		return nil, err
	}
	m.plans.Add(1)
	switch theirs := t.manifest.Membership.Cluster; {
	case theirs != m.cluster:
		return nil, fmt.Errorf("%w: the source is of %x, and this node of %x", ErrOtherCluster, theirs, m.cluster)
	case t.plan.Index < m.Applied():
		return nil, fmt.Errorf("%w: it is at entry %d, and this node at %d", ErrBehind, t.plan.Index, m.Applied())
	}
	return t, nil
}

// Copy gives a follower all that a source has applied, and returns the index of its last entry. A
// partition that is damaged there, and that the follower lacks a part of, is damaged here afterwards.
// After an error what was copied is kept.
//
// If the source deletes a topic before its records have arrived, the copy continues to a later instant, at which the
// topic is gone. That happens plansMax times at most, because topics may come and go all the time. After that such a
// partition counts as damaged, until the entry that deletes it is applied.
func (m *Member) Copy(ctx context.Context, peer Peer) (index uint64, err error) {
	return m.copyFrom(ctx, peer, false)
}

// plansMax limits the instants that one copy tries to reach.
const plansMax = 4

// CopyAsBackup is Copy for a member that will apply no entries. It leaves out the topics that the source has deleted
// during the last plan, as a snapshot does.
func (m *Member) CopyAsBackup(ctx context.Context, peer Peer) (index uint64, err error) {
	return m.copyFrom(ctx, peer, true)
}

func (m *Member) copyFrom(ctx context.Context, peer Peer, isBackup bool) (index uint64, err error) {
	for plans := 1; ; plans++ {
		t, err := m.newTarget(ctx, peer)
		if err == nil {
			t.isBackup = isBackup
			t.isLast = plans == plansMax
			index, err = t.copy(ctx)
			err = t.freeIfFull(err)
		}
		if err == nil {
			return index, nil
		}
		if !errors.Is(err, errSourceDeleted) {
			return 0, fmt.Errorf("copy to %s: %w", m.c.dir, err)
		}
	}
}

func (t *target) copy(ctx context.Context) (index uint64, err error) {
	if err := t.begin(ctx); err != nil {
		return 0, err
	}
	if err := t.takeManifest(ctx); err != nil {
		return 0, err
	}
	if _, ok := t.RollbackUntil(); !ok { // first, because it frees space
		if err := t.raiseStarts(ctx); err != nil {
			return 0, err
		}
	}
	if err := t.each(func(i int, p *partition) error { return t.catchUp(ctx, i, p) }); err != nil {
		return 0, err
	}
	if len(t.deleted) > 0 && !t.isLast {
		return 0, errSourceDeleted
	}
	if err := t.giveUpDeleted(); err != nil {
		return 0, err
	}
	if err := t.arrive(ctx); err != nil {
		return 0, err
	}
	if err := t.raiseStarts(ctx); err != nil {
		return 0, err
	}
	t.applier.advance(t.plan.Index)
	return t.applier.checkpoint(ctx, true)
}

// begin checks that the plan leads to one instant, and begins the transit to it.
func (t *target) begin(ctx context.Context) error {
	if t.plan.InTransit {
		return fmt.Errorf("%w: it has not finished a copy or a repair of its own", ErrBehind)
	}
	goal := t.goal()
	if old := t.transit.goal.Load(); old != nil && goal.Index < old.Index && !t.hasReached(old) {
		return fmt.Errorf("%w: it is at entry %d, and this node has parts of entry %d", ErrBehind, goal.Index, old.Index)
	}
	if err := t.each(t.checkNotAhead); err != nil {
		return err
	}
	if t.LacksSpace() {
		if err := t.DropRollbackPoint(); err != nil {
			return err
		}
	}
	err := t.beginTransit(ctx, goal, true)
	if vfs.IsFull(err) { // The copy may be the only way to get space, and this mark needs less than the goal.
		t.c.checkpoints.SetIncomplete()
		if err := errors.Join(t.DropRollbackPoint(), t.c.checkpoints.Write(ctx, false)); err != nil {
			return err
		}
		return datadir.RemoveGoal(t.c.fs, t.c.dir) // an earlier one
	}
	return err
}

// checkNotAhead returns ErrBehind if a partition is of a later instant than the plan, so that a complete copy would
// still have parts of transactions. The goal cannot always show that: it may be lost, or may have found no space.
func (t *target) checkNotAhead(i int, p *partition) error {
	planned := &t.plan.Partitions[i]
	if t.isDamaged(p) || planned.Damage == datadir.Behind {
		return nil
	}
	f := p.log.Frontiers()
	if f.LogEnd > planned.End || f.LogStart > planned.Start {
		return fmt.Errorf("%w: its log starts at %d and ends at %d, and that of this node at %d and %d",
			ErrBehind, planned.Start, planned.End, f.LogStart, f.LogEnd)
	}
	return nil
}

// giveUpDeleted ends the copy of the partitions that the source has deleted.
func (t *target) giveUpDeleted() error {
	t.c.changeMu.Lock()
	defer t.c.changeMu.Unlock()
	for _, p := range t.deleted {
		_, exists := t.c.manifest.Find(p.Topic)
		if !t.isBackup {
			t.leaveBehind(p, errSourceDeleted)
		} else if exists { // The deletion is a change after the plan, so the goal counts as reached.
			if err := t.applier.applyChange(&datadir.Change{Drop: p.Topic}, t.manifest.Membership.Index+1); err != nil {
				return t.fail(err)
			}
		}
	}
	return nil
}

// arrive gives up the rollback point of a member whose partitions have all reached the goal.
func (t *target) arrive(ctx context.Context) error {
	if _, ok := t.RollbackUntil(); !ok {
		return nil
	}
	if _, err := t.applier.checkpoint(ctx, false); err != nil {
		return err
	}
	return t.DropRollbackPoint()
}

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

// checkPolicy refuses to heal a compacted topic from a source that has later changes. The cleaner here
// would judge the newest records by a policy that may have ended before them.
func (t *target) checkPolicy(p *partition) error {
	t.c.changeMu.Lock()
	defer t.c.changeMu.Unlock()
	if theirs := t.manifest.Membership.Index; t.manifest.StoredPartition(p.Partition).Topic.Compacted && theirs > t.c.manifest.Membership.Index {
		return fmt.Errorf("%w, after it has applied entry %d", ErrDamaged, theirs)
	}
	return nil
}

func (t *target) isDamaged(p *partition) bool {
	return p.log == nil || t.c.checkpoints.Damage(p.Partition) != datadir.Sound
}

// each calls do for the partitions of the plan that are here. The others were created or deleted by
// entries that only one of the two manifests has.
func (t *target) each(do func(i int, p *partition) error) error {
	for i, planned := range t.plan.Partitions {
		at, _ := t.manifest.Find(planned.Topic)
		p := t.c.byKey(wal.Key{Topic: datadir.WALTopicID(planned.Topic, t.manifest.Topics[at].ID), Partition: planned.Index})
		if p == nil {
			continue
		}
		if err := do(i, p); err != nil {
			return fmt.Errorf("%s: %w", p.Partition, err)
		}
	}
	return nil
}

// takeManifest makes the manifest that of the source, unless it is newer. That takes several changes,
// between which it is as of no entry: so the member is incomplete until the copy ends.
func (t *target) takeManifest(ctx context.Context) error {
	c := t.c
	if err := wait.Lock(ctx, &c.changeMu); err != nil {
		return err
	}
	defer c.changeMu.Unlock()
	mine, theirs := c.manifest.Membership.Index, t.manifest.Membership.Index
	switch {
	case mine > theirs && t.NeedsCopy():
		return fmt.Errorf("%w: its manifest is of entry %d, and that of this node of %d", ErrBehind, theirs, mine)
	case mine > theirs:
		return nil
	case c.manifestLost: // opening finds the partitions that are here, and refuses the others
		if err := errors.Join(c.changeable(), c.commit(t.manifest)); err != nil {
			return err
		}
		return t.fail(errors.New("the manifest is restored, and the node opens its partitions"))
	}
	steps := stepsTo(c.manifest, t.manifest)
	if len(steps) > 1 {
		c.checkpoints.SetIncomplete()
		if err := c.checkpoints.Write(ctx, false); err != nil {
			return err
		}
	}
	for i, ch := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if i == len(steps)-1 {
			mine = theirs
		}
		if err := t.keepDropped(ch); err != nil {
			return t.fail(err)
		}
		if err := t.applier.applyChange(ch, mine); err != nil {
			return t.fail(err)
		}
	}
	return nil
}

// keepDropped keeps the partitions that a change deletes for the rollback point. The caller holds changeMu.
func (t *target) keepDropped(ch *datadir.Change) error {
	if _, ok := t.RollbackUntil(); !ok || ch.Drop == "" {
		return nil
	}
	for _, p := range slices.Clone(t.c.partitionMap.of(ch.Drop)) {
		t.takeOut(p, fmt.Errorf("%s: %w", p.Partition, ErrUnknownPartition))
		if _, err := t.keepForRollback(t.c.manifest.StoredPartition(p.Partition)); err != nil {
			return err
		}
	}
	return nil
}

// stepsTo returns the changes that lead from one manifest to another. The last one has all that
// neither adds nor removes partitions.
func stepsTo(from, to *datadir.Manifest) (steps []*datadir.Change) {
	had := map[string]int32{}
	for _, t := range from.Topics {
		if i, found := to.Find(t.Name); found && to.Topics[i].ID == t.ID && to.Topics[i].Partitions >= t.Partitions {
			had[t.Name] = t.Partitions
		} else {
			steps = append(steps, &datadir.Change{Drop: t.Name})
		}
	}
	for _, t := range to.Topics {
		if had[t.Name] < t.Partitions {
			steps = append(steps, &datadir.Change{Topics: []datadir.Topic{t}})
		}
	}
	last := &datadir.Change{Topics: slices.Clone(to.Topics), IDs: to.IDs, Properties: map[string]string{}}
	for name := range from.Properties {
		last.Properties[name] = ""
	}
	maps.Copy(last.Properties, to.Properties)
	return append(steps, last)
}

// catchUp brings a partition to the end that it has in the plan.
func (t *target) catchUp(ctx context.Context, i int, p *partition) error {
	damaged, err := t.isDamaged(p), errSourceDamaged
	if damaged {
		err = t.replace(ctx, i, p, nil)
	}
	// The newest batches of a source with damage are likely to be right.
	if errors.Is(err, errSourceDamaged) && p.log != nil && t.plan.Partitions[i].Damage != datadir.Behind {
		if err = t.appendBatches(ctx, i, p); errors.Is(err, quorum.ErrNotAsAppended) {
			err = t.replace(ctx, i, p, nil)
		}
	}
	if errors.Is(err, errSourceDeleted) {
		t.deleted = append(t.deleted, p)
		return nil
	}
	if errors.Is(err, errSourceDamaged) { // it may lack entries, and another node must give them
		t.c.changeMu.Lock()
		defer t.c.changeMu.Unlock()
		t.leaveBehind(p, err)
		return nil
	}
	return err
}

// appendBytes is how many bytes of batches are collected for one append.
const appendBytes = 1 << 20

// appendBatches continues a partition with the batches that it lacks.
func (t *target) appendBatches(ctx context.Context, i int, p *partition) error {
	planned := &t.plan.Partitions[i]
	if end := p.log.Frontiers().LogEnd; end < planned.End {
		kind := askBatches
		if t.plan.Missed && end > 0 { // an empty partition is better off with the files
			kind = askMissed
		}
		in := t.peer.ask(ctx, kind, i, end)
		for more, compacted := true, false; more; {
			var err error
			if t.buffer, more, err = readBatches(in, t.buffer[:0]); err != nil {
				return err
			}
			if !compacted && hasCompacted(t.buffer, planned.Start) {
				compacted = true
				if err := t.c.cleaner.ExpectCompacted(ctx, own(p.log).Cleaning(), planned.End); err != nil {
					return err
				}
			}
			if fits, err := own(p.log).Apply(ctx, t.buffer); !fits {
				return quorum.ErrNotAsAppended
			} else if err != nil {
				return err
			}
		}
	}
	if end := p.log.Frontiers().LogEnd; end < planned.End {
		return fmt.Errorf("%w: its batches end at offset %d, not %d", errBadAnswer, end, planned.End)
	}
	return nil
}

// hasCompacted reports whether compaction has changed one of some batches, from an offset on.
func hasCompacted(batches []byte, from int64) bool {
	for b, err := batch.Parse(batches); err == nil; b, err = batch.Parse(batches) {
		if b.BaseOffset() >= from && (int64(b.RecordCount()) <= int64(b.LastOffsetDelta()) || b.HasDeleteHorizon()) {
			return true
		}
		batches = batches[len(b):]
	}
	return false
}

// raiseStarts deletes the records that the source has deleted, as far as the partitions reach.
func (t *target) raiseStarts(ctx context.Context) error {
	defer t.c.sweepApplied(ctx)
	return t.each(func(i int, p *partition) error { return t.raiseStart(ctx, i, p) })
}

func (t *target) raiseStart(ctx context.Context, i int, p *partition) error {
	if p.log == nil {
		return nil
	}
	f := p.log.Frontiers()
	start := min(t.plan.Partitions[i].Start, f.LogEnd)
	if start <= f.LogStart {
		return nil
	}
	if err := t.c.journal().Flush(ctx); err != nil {
		return err
	}
	_, err := t.applier.raiseStart(ctx, p, start)
	return err
}

// readBatches appends whole batches to b, until it has appendBytes or the stream ends.
func readBatches(in io.Reader, b []byte) (_ []byte, more bool, err error) {
	for len(b) < appendBytes {
		at := len(b)
		b = slices.Grow(b, batch.HeaderSize)[:at+batch.HeaderSize]
		if _, err := io.ReadFull(in, b[at:]); err == io.EOF {
			return b[:at], false, nil
		} else if err != nil {
			return b, false, err
		}
		size, err := batch.Frame(b[at:])
		if err != nil || size < batch.HeaderSize || size > quorum.BatchBytesMax {
			return b, false, fmt.Errorf("%w: a batch of %d bytes: %v", errBadAnswer, size, err)
		}
		b = slices.Grow(b, int(size))[:at+int(size)]
		if _, err := io.ReadFull(in, b[at+batch.HeaderSize:]); err != nil {
			return b, false, err
		}
	}
	return b, true, nil
}
