package catalog

import (
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ReopenStarved calls reopen for each partition that a shortage of descriptors or space has taken out of service,
// and reports its errors as events. It does nothing while the disk is known to be full. A cluster node has no such
// partitions, because it opens its whole store again.
func (c *Catalog) ReopenStarved(reopen func(topic.Partition) error) {
	if c.o.ReadOnly || c.member != nil || c.workers.Room().IsShort() {
		return
	}
	for _, tp := range c.starved() {
		err := reopen(tp)
		lasts := vfs.IsShortage(err) || errors.Is(err, wal.ErrFailed) // The partition keeps its own error.
		if err != nil && !lasts && !errors.Is(err, ErrUnknownPartition) {
			c.failed(tp, "reopen", err)
		}
	}
}

// starved returns the partitions for which isStarved is true, in order.
func (r *registry) starved() (list []topic.Partition) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for tp, p := range r.partitions {
		if p.isStarved() {
			list = append(list, tp)
		}
	}
	slices.SortFunc(list, topic.Partition.Compare)
	return list
}

// isStarved reports whether a shortage is the reason why the partition is refused or has failed. A sync that has found no
// space does not count. It may have lost data like any failed sync, and nothing shows when such a disk works again. A
// Reopen that fails would also end the reads, which a failed log still serves.
func (p *partition) isStarved() bool {
	if p.log == nil {
		return vfs.IsShortage(p.err)
	}
	err := p.log.Failed()
	return vfs.IsShortage(err) && !errors.Is(err, wal.ErrFailed)
}
