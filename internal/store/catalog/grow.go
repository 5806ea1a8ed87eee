package catalog

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// growth is a change that creates partitions. Only a change that is committed may have several topics, because undo
// takes back one. Its caller holds changeMu.
type growth struct {
	c       *Catalog
	change  *datadir.Change
	members []datadir.StoredPartition // the new partitions, topic by topic
}

// newPartitions returns the partitions that a change creates.
func (c *Catalog) newPartitions(ch *datadir.Change) (members []datadir.StoredPartition) {
	for _, t := range ch.Topics {
		from := int32(0)
		if i, found := c.manifest.Find(t.Name); found && c.manifest.Topics[i].ID == t.ID {
			from = c.manifest.Topics[i].Partitions
		}
		for i := from; i < t.Partitions; i++ {
			members = append(members, datadir.StoredPartition{Partition: topic.Partition{Topic: t.Name, Index: i}, Topic: t})
		}
	}
	return members
}

// apply creates the directories, then writes the manifest, and then opens the logs.
func (g *growth) apply(ctx context.Context) error {
	c := g.c
	if err := g.prepare(); err != nil {
		return err
	}
	if err := g.makeDirs(); err != nil {
		g.unmakeDirs()
		return err
	}
	before := c.manifest
	if err := c.decide(g.change); err != nil {
		if !c.inDoubt.Load() { // otherwise the file may name them
			g.unmakeDirs()
		}
		return err
	}
	for _, m := range g.members {
		c.checkpoints.Add(m.Partition, log.Points{})
	}
	var list []*partition
	var err error
	if !g.change.Committed {
		err = c.reserve.roomForMore() // the manifest may have taken the space
	}
	if err == nil {
		list, err = g.openLogs(ctx)
	}
	if err != nil && g.change.Committed {
		return err
	}
	if err != nil {
		return errors.Join(err, g.undo(before))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range g.change.Topics {
		c.enterLocked(t)
	}
	c.placeLocked(list...)
	return nil
}

// prepare removes what a deleted topic of the same name, or an earlier attempt, has left.
// A committed change cannot be refused, so it also gets the last space.
func (g *growth) prepare() error {
	c := g.c
	for _, t := range g.change.Topics {
		if err := c.removeUndone(t.Name); err != nil {
			return err
		}
	}
	for _, m := range g.members {
		if m.Partition.Index > 0 {
			continue
		}
		if err := c.finishDeletions(m.Topic.Name); err != nil {
			return err
		}
	}
	if c.member != nil {
		if err := g.clearWay(); err != nil || g.change.Committed {
			return err
		}
	}
	return c.reserve.roomForMore()
}

// clearWay renames what is in the way of new partitions, as Kafka does with directories that it does
// not know. A node that had lost its manifest has the directories of topics that were deleted meanwhile.
func (g *growth) clearWay() error {
	c := g.c
	for _, m := range g.members {
		dir := filepath.Join(c.dir, m.Partition.String())
		var found datadir.PartitionDir
		if err := ignoreMissing(found.Look(c.fs, dir)); err != nil {
			return err
		}
		if !found.Segments && !found.Unrelated {
			continue
		}
		var unique [16]byte
		if _, err := rand.Read(unique[:]); err != nil {
			return err
		}
		suffix := fmt.Sprintf("-%d.%s-stray", m.Partition.Index, hex.EncodeToString(unique[:]))
		stray := filepath.Join(c.dir, m.Topic.Name[:min(len(m.Topic.Name), dirNameMax-len(suffix))]+suffix)
		if err := errors.Join(c.checkpoints.SetCleaned(m.Partition, 0, nil), c.fs.Rename(dir, stray)); err != nil {
			return err
		}
		c.event(Event{Kind: storage.EventSetAside, Partition: m.Partition, File: stray, Err: errors.New("it was in the way of a new partition; keep it until you know that its records are not needed")})
	}
	return nil
}

// makeDirs creates the directories of new partitions, durably.
func (g *growth) makeDirs() error {
	c := g.c
	if c.syncsTogether(len(g.members)) && g.makeDirsTogether() == nil {
		return c.fs.SyncDir(c.dir)
	}
	err := inParallel(len(g.members), c.o.Parallelism, func(i int) error {
		return g.makeDir(&g.members[i], vfs.Replace)
	})
	if err != nil {
		return err
	}
	return c.fs.SyncDir(c.dir)
}

// linksMax is how many partitions share one file with their topic id. File systems limit the names
// of a file, ext4 to 65 000.
const linksMax = 1000

// makeDirsTogether is makeDirs with a few flushes for each topic. The file with the topic id is the same in all
// partitions of a topic, and nothing changes it in place. So most get a link to one that is synced: that takes
// no block, and no power loss leaves an empty file, which Kafka would refuse. After an error it can
// be done again.
func (g *growth) makeDirsTogether() error {
	c := g.c
	dirs := make([]string, len(g.members))
	sources := make([]int, len(g.members)) // the member whose file each one shares
	source := 0
	for i, m := range g.members {
		if m.Topic.Name != g.members[source].Topic.Name || i-source == linksMax {
			source = i
		}
		sources[i] = source
		dirs[i] = filepath.Join(c.dir, m.Partition.String())
	}
	firsts := slices.Compact(slices.Clone(sources))
	err := inParallel(len(firsts), c.o.Parallelism, func(i int) error { return g.makeDir(&g.members[firsts[i]], vfs.Replace) })
	if err != nil {
		return err
	}
	err = inParallel(len(g.members), g.unsyncedParallelism(), func(i int) error {
		if sources[i] == i {
			return nil
		}
		synced := filepath.Join(dirs[sources[i]], checkpoint.PartitionMetadataFile)
		return g.makeDir(&g.members[i], func(fsys vfs.FS, path string, content []byte) error {
			if vfs.Link(fsys, synced, path) == nil {
				return nil
			}
			return vfs.Replace(fsys, path, content) // it succeeds, or names the cause
		})
	})
	if err != nil {
		return err
	}
	return c.lock.SyncAll(c.o.Log.FS, dirs)
}

// unsyncedParallelism is Options.Parallelism for work that does not wait for the disk.
func (g *growth) unsyncedParallelism() int { return min(g.c.o.Parallelism, runtime.GOMAXPROCS(0)) }

// makeDir creates the directory of a new partition, and writes its topic id with write.
func (g *growth) makeDir(m *datadir.StoredPartition, write func(fsys vfs.FS, path string, content []byte) error) error {
	fsys := g.c.reserve.withoutReserve() // the reserve is only for operations that free space
	dir := filepath.Join(g.c.dir, m.Partition.String())
	if err := fsys.Mkdir(dir, 0o755); err == nil {
		m.SetEmpty()
	} else {
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
		// What an unfinished creation left is reused; anything else is not.
		var found datadir.PartitionDir
		if e := found.Look(fsys, dir); e != nil {
			return e
		}
		if found.Segments || found.Unrelated {
			return fmt.Errorf("%w: there is a directory %s that holds something; move it away", ErrTopicExists, dir)
		}
	}
	path := filepath.Join(dir, checkpoint.PartitionMetadataFile)
	if m.Topic.ID == (checkpoint.TopicID{}) { // an old topic of Kafka: its partitions have no such file
		return datadir.RemoveFile(fsys, path)
	}
	return write(fsys, path, checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: m.Topic.ID}))
}

// unmakeDirs removes directories without segments, as far as possible. Open ignores those that
// stay, and a later creation reuses them.
func (g *growth) unmakeDirs() {
	c := g.c
	for _, m := range g.members {
		dir := filepath.Join(c.dir, m.Partition.String())
		if found := (datadir.PartitionDir{}); found.Look(c.fs, dir) != nil || found.Segments || found.Unrelated {
			continue
		}
		_ = removeTree(c.fs, dir)
	}
}

// openLogs opens the logs of new partitions.
func (g *growth) openLogs(ctx context.Context) ([]*partition, error) {
	c := g.c
	ctx = context.WithoutCancel(ctx) // the manifest has the change, so it goes on
	list, together := make([]*partition, len(g.members)), c.syncsTogether(len(g.members))
	parallelism := c.o.Parallelism
	if together {
		parallelism = g.unsyncedParallelism()
	}
	err := inParallel(len(list), parallelism, func(i int) error {
		// There is nothing to recover in a new partition, and nothing that a crash could take.
		l, err := loader{c: c, clean: true}.load(g.members[i], log.Points{})
		if err != nil {
			return err
		}
		list[i] = &partition{Partition: g.members[i].Partition, log: l}
		if together {
			owner.Inside(l).Defer(false, false)
		}
		_, err = owner.Inside(l).Recover(ctx)
		return err
	})
	if err == nil && together {
		err = cmp.Or(c.settle(ctx, list)...)
	}
	if err != nil {
		for _, p := range list {
			if p != nil {
				err = errors.Join(err, p.log.Abandon())
			}
		}
		return nil, err
	}
	return list, nil
}

// undo takes back new partitions whose logs did not open: a new topic is deleted, and another one gets its old
// number again. The running store never has these partitions. The same shortage or fault often keeps the manifest
// from being written too. The change is then in doubt, and resolveDoubt and finishDeletions do the rest later.
func (g *growth) undo(before *datadir.Manifest) error {
	c, first := g.c, g.members[0].Partition
	isNew := first.Index == 0
	if isNew {
		c.manifest = c.manifest.Without(first.Topic)
	} else {
		c.manifest = before
		for _, m := range slices.Backward(g.members) {
			c.checkpoints.Drop([]topic.Partition{m.Partition})
			c.undone = append(c.undone, m.Partition)
		}
	}
	c.inDoubt.Store(true)
	if err := c.resolveDoubt(); err != nil {
		return fmt.Errorf("%w: take it back: %w", log.ErrOutcomeUnknown, err)
	}
	if isNew {
		return c.finishDeletions(first.Topic)
	}
	return c.removeUndone(first.Topic)
}

// removeUndone removes the directories of the partitions that undo has taken from a topic, or from all topics if
// name is "". Startup would take them for partitions that Kafka has added. The last one goes first, so that a crash
// leaves no gap. The caller holds changeMu, and the manifest is not in doubt.
func (c *Catalog) removeUndone(name string) error {
	for _, tp := range slices.Clone(c.undone) {
		if name != "" && tp.Topic != name {
			continue
		}
		err := removeTree(c.fs, filepath.Join(c.dir, tp.String()))
		if err == nil {
			err = c.fs.SyncDir(c.dir)
		}
		if err != nil {
			return fmt.Errorf("remove the unused partition %s: %w", tp, err)
		}
		c.undone = slices.DeleteFunc(c.undone, func(other topic.Partition) bool { return other == tp })
	}
	return nil
}
