package catalog

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// Checkpoint checkpoints all partitions that take appends, and records their points.
func (c *Catalog) Checkpoint(ctx context.Context) error {
	list := c.serving()
	slices.SortFunc(list, func(a, b *partition) int { return a.Compare(b.Partition) })
	return c.checkpointAll(ctx, list)
}

// checkpointAll is checkpointSome, with the errors joined.
func (c *Catalog) checkpointAll(ctx context.Context, list []*partition) error {
	var errs errorList
	for _, err := range c.checkpointSome(ctx, list) {
		errs.add(err)
	}
	return errs.join()
}

// checkpointSome checkpoints logs, records all their points with one rewrite of the files, and
// returns the errors by partition.
func (c *Catalog) checkpointSome(ctx context.Context, list []*partition) map[topic.Partition]error {
	errs := make([]error, len(list))
	_ = inParallel(len(list), c.o.Parallelism, func(i int) error {
		errs[i] = list[i].log.CheckpointTo(ctx, func(points log.Points) { c.enter(list[i], points) })
		return nil
	})
	err := c.recordPoints(ctx, list, true)
	failed := map[topic.Partition]error{}
	for i, p := range list {
		if e := errors.Join(errs[i], err); e != nil {
			failed[p.Partition] = e
		}
	}
	return failed
}

// recordPoints writes the points of all partitions, as Checkpoints.Write does, and then lets the
// logs of some rely on theirs.
func (c *Catalog) recordPoints(ctx context.Context, list []*partition, marks bool) error {
	points := make([]log.Points, len(list))
	for i, p := range list {
		points[i] = c.checkpoints.Get(p.Partition) // of a later partition only if this log is closed
	}
	if err := c.checkpoints.Write(ctx, marks); err != nil {
		return err
	}
	for i, p := range list {
		if p.log != nil {
			own(p.log).Recorded(points[i])
		}
	}
	return nil
}

// enter sets the points of a partition, unless it was deleted or opened again since: the name
// may belong to another one now.
func (c *Catalog) enter(p *partition, points log.Points) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.partitions[p.Partition] == p {
		c.checkpoints.Set(p.Partition, points)
	}
}
