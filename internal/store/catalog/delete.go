package catalog

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// DeleteTopic deletes a topic with all its records and producer state. Once the manifest is
// written, the deletion is final, and all waits on the topic's logs end. Files that cannot be
// removed now are removed later (an event reports it), and always before a topic of that name
// is created again.
//
// Errors: ErrUnknownPartition, ErrInternalTopic, those of the file system; then the topic
// still exists. Only after log.ErrOutcomeUnknown is it gone from this store, but a crash may
// bring it back as it was until the manifest can be written. That is tried at every tick of
// maintenance, with the next change, and in Close.
func (c *Catalog) DeleteTopic(ctx context.Context, name string) error {
	if err := c.change(ctx, func() error { return c.deleteLocked(ctx, name) }); err != nil {
		return fmt.Errorf("delete topic %q: %w%s", name, err, datadir.Advice(err))
	}
	return nil
}

func (c *Catalog) deleteLocked(ctx context.Context, name string) error {
	if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
		return err
	}
	if _, found := c.manifest.Find(name); !found {
		return ErrUnknownPartition
	}
	if (topic.Partition{Topic: name}).Internal() {
		return fmt.Errorf("%w: it holds state of the store, such as that of transactions or groups", ErrInternalTopic)
	}
	return c.enact(ctx, &datadir.Change{Drop: name})
}

// drop applies the deletion of a topic.
func (c *Catalog) drop(ch *datadir.Change) error {
	name := ch.Drop
	doubt := c.decide(ch)
	if doubt != nil && !c.inDoubt.Load() {
		return doubt
	}
	// If the outcome is in doubt, continue: nothing may be acknowledged to a topic that may be
	// gone after a crash, and the caller wants it gone.
	c.manifest = c.manifest.After(ch)
	c.mu.Lock()
	delete(c.names, c.topics[name].ID)
	delete(c.topics, name)
	c.ids.Delete(name)
	var gone, refused []*partition
	for tp, p := range c.partitions {
		if tp.Topic == name {
			delete(c.partitions, tp)
			p.endTenure()
			if p.log != nil {
				gone = append(gone, p)
			} else {
				refused = append(refused, p)
			}
		}
	}
	c.partitionMap.remove(name)
	c.leaving = gone // it was empty: changeable resolves what is in doubt
	c.mu.Unlock()
	for _, p := range gone {
		owner.Inside(p.log).StopAppends()
	}
	for _, p := range refused {
		_ = p.abandon() // it was only read
	}
	if doubt != nil {
		return doubt
	}
	c.abandonLeaving()
	if err := c.finishDeletions(name); err != nil {
		c.event(Event{Kind: storage.EventDeletionPending, File: name, Err: err})
	}
	c.regainRoom()
	return nil
}

// abandonLeaving closes the logs of deleted topics, once the deletion is certain. Until then
// what they have in memory must stay recoverable.
func (c *Catalog) abandonLeaving() {
	if len(c.leaving) == 0 {
		return
	}
	var final log.Metrics
	for _, p := range c.leaving {
		// The files are removed next: an error of closing them loses nothing.
		_ = p.log.Abandon()
		c.backing.release(wal.Key{Topic: owner.Inside(p.log).TopicID(), Partition: p.Index})
		addCounters(&final, p.log.Metrics())
	}
	c.mu.Lock()
	c.leaving = nil
	c.retireLocked(final)
	c.mu.Unlock()
}

// finishDeletions completes the pending deletions in the manifest, of one topic, or of all if
// name is "". If it is interrupted, it is called again.
func (c *Catalog) finishDeletions(name string) error {
	if err := c.removeUndone(name); err != nil && name != "" {
		return err
	} else if err != nil {
		c.event(Event{Kind: storage.EventDeletionPending, File: c.undone[0].String(), Err: err})
	}
	for _, d := range c.manifest.Deletions {
		if d.Partitions == 0 || name != "" && d.Name != name {
			continue
		}
		if err := c.finishDeletion(d); err != nil {
			err = fmt.Errorf("remove deleted topic %q: %w", d.Name, err)
			if name != "" {
				return err
			}
			// The store must open even if a topic cannot be removed.
			c.event(Event{Kind: storage.EventDeletionPending, File: d.Name, Err: err})
		}
	}
	return nil
}

func (c *Catalog) finishDeletion(d datadir.Deletion) error {
	c.eraser.request()
	partitions := make([]topic.Partition, d.Partitions)
	for i := range partitions {
		partitions[i] = topic.Partition{Topic: d.Name, Index: int32(i)}
	}
	for _, tp := range partitions {
		if err := setAside(c.fs, c.dir, tp, d); err != nil {
			return err
		}
	}
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	if _, again := c.manifest.Find(d.Name); !again { // otherwise Kafka created another topic of that name
		c.checkpoints.Drop(partitions)
		if err := c.checkpoints.Write(c.background, true); err != nil {
			return err
		}
		if err := c.checkpoints.DropCleaned(d.Name); err != nil {
			return err
		}
	}
	err := inParallel(len(partitions), c.o.Parallelism, func(i int) error {
		return removeTree(c.fs, filepath.Join(c.dir, deletedName(partitions[i], d.ID)))
	})
	if err != nil {
		return err
	}
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	return c.commit(c.manifest.Deleted(d, c.partOfBroker()))
}

// setAside renames the directory of a deleted partition, unless it belongs to another topic.
func setAside(fsys vfs.FS, dir string, tp topic.Partition, d datadir.Deletion) error {
	found := datadir.PartitionDir{Partition: tp}
	if err := found.Inspect(fsys, dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if found.Contradicts(d.ID) || found.Unrelated {
		return nil
	}
	path := filepath.Join(dir, tp.String())
	err := fsys.Rename(path, filepath.Join(dir, deletedName(tp, d.ID)))
	if errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EBUSY) {
		return removeInPlace(fsys, path)
	}
	return err
}

// removeInPlace removes the directory of a partition that cannot be renamed, since it is in a
// lower layer of overlayfs or is a mount point. A mount point stays, empty. The file with the
// topic id is removed last, so that an interrupted removal can be recognised.
func removeInPlace(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == checkpoint.PartitionMetadataFile {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			err = removeTree(fsys, path)
		} else {
			err = fsys.Remove(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	if err := datadir.RemoveFile(fsys, filepath.Join(dir, checkpoint.PartitionMetadataFile)); err != nil {
		return err
	}
	if err := fsys.Remove(dir); !errors.Is(err, syscall.EBUSY) {
		return err
	}
	return nil
}

// deletionInPlace reports whether the directory of a deleted partition still has its old name.
// Its log is as after a crash, so a clean mark would be wrong.
func deletionInPlace(fsys vfs.FS, dir string, m *datadir.Manifest) bool {
	for _, d := range m.Deletions {
		for i := range d.Partitions {
			found := datadir.PartitionDir{Partition: topic.Partition{Topic: d.Name, Index: i}}
			err := found.Inspect(fsys, dir)
			if !errors.Is(err, fs.ErrNotExist) && (err != nil || !found.Contradicts(d.ID) && !found.Unrelated) {
				return true
			}
		}
	}
	return false
}

const (
	deletedSuffix = "-delete" // ends Kafka's names of directories that will be removed
	dirNameMax    = 255       // greatest length of a directory's name
)

// deletedName returns the name, in Kafka's form, that the directory of a deleted partition has
// until it is removed. With the topic id in it no other topic can have that name, so the
// manifest suffices to recognise it.
func deletedName(p topic.Partition, id checkpoint.TopicID) string {
	suffix := fmt.Sprintf("-%d.%s%s", p.Index, hex.EncodeToString(id[:]), deletedSuffix)
	return p.Topic[:min(len(p.Topic), dirNameMax-len(suffix))] + suffix
}

// removeTree removes a directory with everything in it. It ignores what is gone already.
func removeTree(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			err = removeTree(fsys, path)
		} else {
			err = fsys.Remove(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := fsys.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// A Kafka node can have several log directories, so a partition that is not in this one may be
// in another. The manifest keeps the names of topics that were deleted here, as deletions
// without partitions, for the transactions that were ongoing in them.

// partOfBroker reports whether partitions may be in other directories.
func (c *Catalog) partOfBroker() bool { return c.node }

// Elsewhere reports whether partitions of a topic that are not here may be in another
// directory of the cluster. If the cluster's metadata is not here, it returns true.
func (c *Catalog) Elsewhere(name string) bool {
	return c.partOfBroker() && (c.cluster == nil || c.cluster[name] > 0)
}

// Deleted returns the names of deleted topics that the manifest keeps.
func (c *Catalog) Deleted() (names []string) {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	for _, d := range c.manifest.Deletions {
		names = append(names, d.Name)
	}
	return names
}

// ForgetDeleted removes from the manifest the names of deleted topics for which keep returns
// false. Errors: that of ctx, log.ErrReadOnly, log.ErrClosed, those of the file system.
func (c *Catalog) ForgetDeleted(ctx context.Context, keep func(name string) bool) error {
	return c.change(ctx, func() error { return c.forgetDeletedLocked(keep) })
}

func (c *Catalog) forgetDeletedLocked(keep func(name string) bool) error {
	next := *c.manifest
	next.Deletions = slices.DeleteFunc(slices.Clone(next.Deletions), func(d datadir.Deletion) bool { return d.Partitions == 0 && !keep(d.Name) })
	if len(next.Deletions) == len(c.manifest.Deletions) {
		return nil
	}
	if err := c.changeable(); err != nil {
		return err
	}
	return c.commit(&next)
}
