package catalog

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog/internal/store/datadir"
)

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
