package catalog

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// undo takes back new partitions whose logs did not open: a new topic is deleted, and another one gets its old
// number again. The running store never has these partitions. The same shortage or fault often keeps the manifest
// from being written too. The change is then in doubt, and resolveDoubt and finishDeletions do the rest later.
func (g *growth) undo(before *datadir.Manifest) error {
	c := g.c
	if g.from == 0 {
		c.manifest = c.manifest.Without(g.topic.Name)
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
	if g.from == 0 {
		return c.finishDeletions(g.topic.Name)
	}
	return c.removeUndone(g.topic.Name)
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
