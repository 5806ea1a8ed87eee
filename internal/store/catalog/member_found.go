package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// EpochMax returns a leader epoch that is at least as great as any that a client of this plain store
// has seen, or would get from it.
func (c *Catalog) EpochMax() (greatest int32) {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	for _, e := range c.epochs.durable {
		if greatest = max(greatest, e.Epoch); e.Need == leaderepoch.NeedRestored {
			greatest = max(greatest, c.epochs.byClock())
		}
	}
	for _, p := range c.serving() {
		greatest = max(greatest, owner.Inside(p.log).Found().Greatest)
	}
	return greatest
}

// CheckFounder returns why this plain store cannot found a cluster, or nil. The other nodes must be
// able to copy all of it.
func (c *Catalog) CheckFounder() error {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	var errs errorList
	for _, t := range c.manifest.Topics {
		switch here := int32(c.Width(t.Name)); {
		case t.Unproven || here < max(t.Partitions, c.cluster[t.Name]):
			errs.add(fmt.Errorf("topic %q has partitions in other directories: move them here, or delete it", t.Name))
		case t.Former > 0:
			errs.add(fmt.Errorf("records of %s must be moved: start the store once without a cluster", t.Name))
		case t.Config != nil && c.o.checkBatchSize(*t.Config) != nil:
			errs.add(fmt.Errorf("topic %q: %w", t.Name, c.o.checkBatchSize(*t.Config)))
		}
	}
	table := tier.NewTable(func() (*log.Log, error) { return c.Partition(tier.StatePartition) })
	for _, p := range c.all() {
		if p.log == nil {
			errs.add(p.err)
			continue
		}
		errs.add(c.checkLocalStart(table, p))
		err := c.checkHoles(table, p)
		if err == nil {
			err = checkSegmentEnds(p)
		}
		errs.add(err)
	}
	return errs.join()
}

// CheckCopy reads all local batches of this plain store, and returns an error for each partition that no other node
// could copy. It calls progress with the bytes that it has read, and with their total. If ctx ends, it returns the
// errors that it has found so far, or else that of ctx.
func (c *Catalog) CheckCopy(ctx context.Context, progress func(read, total int64)) error {
	list := c.serving()
	slices.SortFunc(list, func(a, b *partition) int { return a.Compare(b.Partition) })
	var read, total int64
	for _, p := range list {
		total += segmentBytes(p)
	}
	var errs errorList
	for _, p := range list {
		end := read + segmentBytes(p)
		err := owner.Inside(p.log).VerifyBatches(ctx, owner.Inside(p.log).LocalStart(), func(bytes int, _ int64) {
			read = min(read+int64(bytes), end)
			progress(read, total)
		})
		if err == nil {
			err = checkDeletedBatches(ctx, p)
		}
		switch {
		case isDamage(err):
			errs.add(refuseDamage(p, err))
		case ctx.Err() != nil:
			return cmp.Or(errs.join(), ctx.Err())
		case err != nil:
			errs.add(fmt.Errorf("%s: %w", p.Partition, err))
		}
		read = end
	}
	return errs.join()
}

func segmentBytes(p *partition) (size int64) {
	for s := range p.log.Segments() {
		size += s.Bytes
	}
	return size
}

// checkDeletedBatches reads the batches that precede the log start in its segment. No reader sees them, but a copy
// sends the whole file.
func checkDeletedBatches(ctx context.Context, p *partition) error {
	start := p.log.Frontiers().LogStart
	next := start
	for s := range p.log.Segments() {
		if s.Base <= start {
			next = s.Base
		}
	}
	for next < start && ctx.Err() == nil {
		from := next
		next++ // Compaction may have left no batch.
		err := owner.Inside(p.log).IntactBatches(from, func(batches []byte) error {
			for b, err := batch.Parse(batches); err == nil; b, err = batch.Parse(batches) {
				next = max(next, b.NextOffset())
				batches = batches[len(b):]
			}
			return nil
		})
		if errors.Is(err, log.ErrOffsetOutOfRange) { // A read below the log start reports damage in this way.
			return fmt.Errorf("%w: the deleted batch at offset %d cannot be read", log.ErrCorrupt, from)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func refuseDamage(p *partition, cause error) error {
	return fmt.Errorf("%s has missing or damaged records that no other node could copy, so run 'oncelog repair' first; "+
		"'oncelog verify' lists them all, and one is: %w", p.Partition, cause)
}

// checkSegmentEnds returns an error if a segment is missing or cut short. It reads only the batch before each segment.
func checkSegmentEnds(p *partition) error {
	first := max(p.log.Frontiers().LogStart, owner.Inside(p.log).LocalStart())
	for s := range p.log.Segments() {
		if s.Base <= first {
			continue
		}
		_, err := owner.Inside(p.log).Tier().Batch(s.Base - 1)
		switch {
		case errors.Is(err, log.ErrCorrupt):
			return refuseDamage(p, err)
		case errors.Is(err, log.ErrOffsetOutOfRange), errors.Is(err, log.ErrRemote): // It was compacted or uploaded.
		case err != nil:
			return fmt.Errorf("%s: %w", p.Partition, err)
		}
	}
	return nil
}

// checkLocalStart returns an error if a node could not read the offsets before the first segment of a partition.
func (c *Catalog) checkLocalStart(table *tier.Table, p *partition) error {
	start, local := p.log.Frontiers().LogStart, owner.Inside(p.log).LocalStart()
	if local <= start {
		return nil
	}
	covers, err := table.Covers(tier.KeyOf(p.log), start, local)
	switch {
	case err != nil && c.Width(tier.StatePartition.Topic) > 0: // An unreadable table is no reason to delete.
		return fmt.Errorf("%s: %w", p.Partition, err)
	case !covers:
		return fmt.Errorf("%s lacks the offsets from %d to %d, which may be in a remote store: delete these records", p.Partition, start, local-1)
	}
	return c.checkTiered(p, start)
}

// checkHoles returns an error if the local segments of a partition lack uploaded records that a node could not read.
func (c *Catalog) checkHoles(table *tier.Table, p *partition) error {
	if c.Width(tier.StatePartition.Topic) == 0 || p.Internal() {
		return nil
	}
	hole, err := table.FirstHole(c.background, p.log, false)
	if hole == nil {
		return err
	}
	if err := c.checkTiered(p, hole.Offset); err != nil { // first, because a repair needs that too
		return err
	}
	// The other nodes can copy the empty batches of a repair, but no damage.
	if _, err := owner.Inside(p.log).Tier().Batch(hole.Offset); errors.Is(err, log.ErrCorrupt) {
		return fmt.Errorf("only the bucket has offset %d of %s, so no other node could copy the partition: "+
			"run 'oncelog repair' with --tier first", hole.Offset, p.Partition)
	}
	return nil
}

// checkTiered returns an error unless the manifest shows that a partition is tiered, of which only the bucket has an
// offset. A node opens its partitions without the table, so its readers could skip that offset.
func (c *Catalog) checkTiered(p *partition, offset int64) error {
	if c.manifest.StoredPartition(p.Partition).Topic.Tiered {
		return nil
	}
	return fmt.Errorf("only the bucket has offset %d of %s, but %s is an old or rebuilt one in which the topic is not tiered: "+
		"start the store once without a cluster, and set remote.storage.enable=true for the topic", offset, p.Partition, datadir.ManifestFile)
}

// LastEpoch returns the greatest leader epoch of the batches in the partitions of the member.
func (m *Member) LastEpoch() (last int32) {
	for _, p := range m.c.serving() {
		end := p.log.Frontiers().LogEnd
		for _, e := range p.log.Epochs() {
			if e.Start < end { // a log without records can keep the epoch of batches that were cut
				last = max(last, e.Epoch)
			}
		}
	}
	return last
}

// CheckDetach returns why the member cannot become a plain store, or nil.
func (m *Member) CheckDetach() error { return m.followable() }

// Detach makes the directory of a closed follower a plain store; see datadir.Detach.
func (m *Member) Detach(ctx context.Context, term int32) error {
	fsys, dir := m.c.o.Log.FS, m.c.dir
	if err := m.Err(); err != nil { // it was not closed cleanly, so the points may lack entries
		return err
	}
	if err := datadir.BeginDetach(fsys, dir); err != nil {
		return err
	}
	for _, name := range layout.Root.Names(func(e layout.Entry) bool { return e.Keeper == layout.ByNode && e.IsDir() }) {
		if err := removeTree(fsys, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return datadir.Detach(ctx, fsys, dir, term)
}
