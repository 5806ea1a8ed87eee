package catalog

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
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

	incoming map[topic.Partition]bool // durably recorded as behind; see catchUpAll
}

// Errors of a copy.
var (
	// ErrBehind: the source has applied fewer entries than the target.
	ErrBehind = errors.New("the source of the copy is behind")
	// ErrSourceFailed: the source, or the connection to it, has ended a copy.
	ErrSourceFailed = errors.New("the source has failed")
	// ErrNoSpaceForCopy: the disk of the target is full.
	ErrNoSpaceForCopy = errors.New("the disk has no space for the copy")
	// ErrOtherCluster: a directory or a source belongs to another cluster.
	ErrOtherCluster = errors.New("another cluster")
)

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
	if err := t.catchUpAll(ctx); err != nil {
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
	if t.insistsOnPoint() {
		return t.beginTransit(ctx, goal, true)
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

// stepsTo returns the changes that lead from one manifest to another. Each of them writes the whole manifest, so one
// change adds all partitions. The last one has all that neither adds nor removes partitions.
func stepsTo(from, to *datadir.Manifest) (steps []*datadir.Change) {
	had := map[string]int32{}
	for _, t := range from.Topics {
		if i, found := to.Find(t.Name); found && to.Topics[i].ID == t.ID && to.Topics[i].Partitions >= t.Partitions {
			had[t.Name] = t.Partitions
		} else {
			steps = append(steps, &datadir.Change{Drop: t.Name})
		}
	}
	grown := slices.DeleteFunc(slices.Clone(to.Topics), func(t datadir.Topic) bool { return had[t.Name] == t.Partitions })
	if len(grown) > 0 {
		steps = append(steps, &datadir.Change{Topics: grown})
	}
	last := &datadir.Change{Topics: slices.Clone(to.Topics), IDs: to.IDs, Properties: map[string]string{}}
	for name := range from.Properties {
		last.Properties[name] = ""
	}
	maps.Copy(last.Properties, to.Properties)
	return append(steps, last)
}

// A group has one of groupsMax shares of the plan, or groupSizeMin partitions. It ends early after groupTime.
const (
	groupsMax    = 16
	groupSizeMin = 4
	groupTime    = 5 * time.Second
)

// catchUpAll calls catchUp for all partitions, in groups. The empty partitions of a group share the writes that
// surround a swap, because each write lists all partitions. After a crash, those of one group are copied again.
func (t *target) catchUpAll(ctx context.Context) error {
	planned := t.plan.Partitions
	size := max(len(planned)/groupsMax+1, groupSizeMin)
	var end int
	var began time.Time
	err := t.each(func(i int, p *partition) error {
		if now := t.c.o.Log.Now(); i >= end || now.Sub(began) >= groupTime {
			end = min(i+size, len(planned))
			began = now
			if err := t.beginGroup(planned[i:end]); err != nil {
				return err
			}
		}
		return t.catchUp(ctx, i, p)
	})
	return errors.Join(err, t.beginGroup(nil))
}

// beginGroup records the results of the last group, and records as behind the empty partitions of the next group
// that are likely to be replaced. A complete member gets no such marks, because it may continue with entries.
func (t *target) beginGroup(group []plannedPartition) error {
	c, next := t.c, map[topic.Partition]bool{}
	for _, planned := range group {
		p := c.partitionMap.find(topic.Partition{Topic: planned.Topic, Index: planned.Index})
		isEmpty := p != nil && !t.isDamaged(p) && p.log.Frontiers().LogEnd == 0
		needsFiles := planned.Start > 0 || planned.Cleaned > 0
		if isEmpty && needsFiles && t.NeedsCopy() {
			next[p.Partition] = true
		}
	}
	if len(next)+len(t.incoming) == 0 {
		return nil
	}
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	t.incoming = nil
	if c.closed.Load() {
		return log.ErrClosed
	}
	err := c.checkpoints.WriteCleaned() // These offsets come first, because they explain the gaps in the new files.
	if err == nil {
		c.checkpoints.SetIncoming(next)
		err = c.checkpoints.Write(context.Background(), false)
	}
	if err != nil {
		return t.fail(err)
	}
	t.incoming = next
	return nil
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
				if err := t.c.cleaner.ExpectCompacted(ctx, owner.Inside(p.log).Cleaning(), planned.End); err != nil {
					return err
				}
			}
			if fits, err := owner.Inside(p.log).Apply(ctx, t.buffer); !fits {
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
// the next attempt can delete first. A standby keeps it.
func (t *target) freeIfFull(err error) error {
	if err == nil || !vfs.IsFull(err) && !vfs.IsFull(t.cause) {
		return err
	}
	err = fmt.Errorf("%w: %w", ErrNoSpaceForCopy, err)
	if t.insistsOnPoint() {
		return err
	}
	return errors.Join(err, t.DropRollbackPoint())
}

// replace replaces a partition by the files of the source. They are received and checked in
// datadir.IncomingDir, and the old ones serve until then. beforeSwap is called at that point, unless it is nil.
func (t *target) replace(ctx context.Context, i int, p *partition, beforeSwap func() error) (err error) {
	c, fsys, planned := t.c, t.c.o.Log.FS, &t.plan.Partitions[i] // not c.fs: the reserve is for what frees space
	if planned.Damage != datadir.Sound {
		return errSourceDamaged
	}
	dir := filepath.Join(c.dir, datadir.IncomingDir)
	if err := removeStaged(c.fs, c.dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, removeStaged(c.fs, c.dir)) }()
	if err := fsys.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := receiveFiles(t.peer.ask(ctx, askFiles, i, 0), fsys, dir); err != nil {
		return err
	}
	c.changeMu.Lock()
	m := c.manifest.StoredPartition(p.Partition)
	points := log.Points{RecoveryPoint: planned.End, HighWatermark: planned.End, LogStart: planned.Start, Listed: planned.Start > 0}
	d := loader{c: c}.dir()
	o := log.Options{Config: c.o.logConfig(p.Topic, m.Topic.Config), Now: c.o.Log.Now}
	owner.Inside(&o).Host().Clock = c.o.Clock
	owner.Inside(&o).SetSource(d.Incoming(m, points, planned.Cleaned))
	c.changeMu.Unlock()
	if id := m.Topic.ID; id != (checkpoint.TopicID{}) {
		metadata := checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: id})
		if err := vfs.WriteTemp(fsys, filepath.Join(dir, checkpoint.PartitionMetadataFile), metadata); err != nil {
			return err
		}
	}
	if err := errors.Join(checkIncoming(ctx, o), fsys.SyncDir(dir)); errors.Is(err, log.ErrCorrupt) {
		return fmt.Errorf("%w: %w", errSourceDamaged, err)
	} else if err != nil {
		return err
	}
	if beforeSwap != nil {
		if err := beforeSwap(); err != nil {
			return err
		}
	}
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	if err := c.changeable(); err != nil {
		return err
	}
	if err := t.swap(p, m, points, planned.Cleaned); err != nil {
		return t.fail(err)
	}
	t.notify()
	return nil
}

// removeStaged removes the directories that replace uses.
func removeStaged(fsys vfs.FS, dir string) error {
	return errors.Join(removeTree(fsys, filepath.Join(dir, datadir.IncomingDir)),
		removeTree(fsys, filepath.Join(dir, datadir.DiscardedDir)))
}

// discard gives the directory of a closed partition the name under which removeStaged removes it.
func (t *target) discard(path string) error {
	c := t.c
	err := ignoreMissing(c.fs.Rename(path, filepath.Join(c.dir, datadir.DiscardedDir)))
	if errors.Is(err, syscall.EXDEV) { // it is in a lower layer of overlayfs
		return removeInPlace(c.fs, path)
	}
	return err
}

// receiveFiles writes the pieces of a stream into new files, and syncs them.
func receiveFiles(stream io.Reader, fsys vfs.FS, dir string) error {
	in := bufio.NewReader(stream)
	name, size, err := readPiece(in)
	for err == nil {
		name, size, err = receiveFile(in, fsys, dir, name, size)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// receiveFile writes the pieces of one file, and returns the head of the next piece, or io.EOF.
func receiveFile(in *bufio.Reader, fsys vfs.FS, dir, name string, size int64) (next string, _ int64, err error) {
	f, err := fsys.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return "", 0, err
	}
	out := bufio.NewWriterSize(io.NewOffsetWriter(f, 0), 256<<10)
	for next = name; err == nil && next == name; {
		if _, err = io.CopyN(out, in, size); err == io.EOF {
			err = io.ErrUnexpectedEOF
		} else if err == nil {
			next, size, err = readPiece(in)
		}
	}
	if err != nil && err != io.EOF {
		return "", 0, errors.Join(err, f.Close())
	}
	if err := errors.Join(out.Flush(), f.Sync(), f.Close()); err != nil {
		return "", 0, err
	}
	return next, size, err
}

// readPiece reads the head of a piece. It returns io.EOF at the end of the stream.
func readPiece(in *bufio.Reader) (name string, size int64, err error) {
	n, err := in.ReadByte()
	if err != nil {
		return "", 0, err
	}
	head := make([]byte, int(n)+4)
	if _, err := io.ReadFull(in, head); err != nil {
		return "", 0, fmt.Errorf("read the head of a piece: %w", err)
	}
	if name = string(head[:n]); filepath.Base(name) != name || !datadir.IsPartitionFile(name) {
		return "", 0, fmt.Errorf("%w: a file named %q", errBadAnswer, name)
	}
	return name, int64(binary.LittleEndian.Uint32(head[n:])), nil
}

// checkIncoming opens a received partition as after a crash, reads all of it, and closes it cleanly.
func checkIncoming(ctx context.Context, o log.Options) error {
	l, err := owner.Inside(&o).Load()
	if err != nil {
		return err
	}
	if _, err = owner.Inside(l).Recover(context.WithoutCancel(ctx)); err == nil {
		err = owner.Inside(l).VerifyBatches(ctx, 0, func(int, int64) {})
	}
	if err != nil {
		return errors.Join(err, l.Abandon())
	}
	_, err = owner.Inside(l).Close(context.WithoutCancel(ctx))
	return err
}

// swap puts the checked directory in the place of a partition, and opens it. Meanwhile the partition is
// recorded as behind, so that after a crash it is copied again. The caller holds changeMu.
func (t *target) swap(p *partition, m datadir.StoredPartition, points log.Points, cleaned int64) error {
	c, ctx := t.c, context.Background()
	covered := covers(m, points, p)
	c.checkpoints.AddDamage(p.Partition, datadir.Behind)
	t.takeOut(p, fmt.Errorf("%s: %w", p.Partition, errBehind))
	setCleaned := c.checkpoints.SetCleaned
	if t.incoming[p.Partition] {
		setCleaned = c.checkpoints.RaiseCleaned
	} else if err := c.checkpoints.Write(ctx, false); err != nil {
		return err
	}
	if err := c.forgetRefused(m); err != nil {
		return err
	}
	place := filepath.Join(c.dir, p.Partition.String())
	kept, err := t.keepForRollback(m)
	if err == nil && !kept {
		err = t.discard(place)
	}
	if err == nil {
		err = c.fs.Rename(filepath.Join(c.dir, datadir.IncomingDir), place)
	}
	if err == nil {
		err = c.fs.SyncDir(c.dir)
	}
	if err == nil {
		err = setCleaned(p.Partition, cleaned, nil)
	}
	if err != nil {
		return err
	}
	c.checkpoints.Set(p.Partition, points)
	l, err := loader{c: c, clean: true}.open(m, points)
	if err != nil {
		return err
	}
	c.checkpoints.Healed(p.Partition)
	opened := &partition{Partition: p.Partition, log: l}
	t.pin(opened)
	c.place(opened)
	c.eraser.request() // the source may not have erased its deleted records yet

	if t.incoming[p.Partition] { // The end of its group records it, and a rollback point keeps its old directory.
		return nil
	}
	if err := c.checkpoints.Write(ctx, false); err != nil || !kept || !covered {
		return err
	}
	// A rollback can cut the new files, which may be the repaired ones.
	return errors.Join(t.discard(filepath.Join(c.dir, datadir.ReplacedName(m))), c.fs.SyncDir(c.dir))
}

// covers reports whether received files with some points have every record of a partition.
func covers(m datadir.StoredPartition, points log.Points, p *partition) bool {
	mayLackRecords := m.Topic.Tiered || (m.Topic.Compacted && !p.Internal())
	return p.log != nil && !mayLackRecords && points.LogStart <= p.log.Frontiers().LogStart
}
