package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Cut is the store as readers saw it at one instant, as in a Snapshot. Its segments stay readable until
// they are done or their partition is released. Retention goes on meanwhile, and compaction waits.
type Cut struct {
	Root
	Partitions []*CutPartition // in order

	syncLogs func(context.Context, []*log.Log) error
	unsynced []*log.Log // those whose part of the cut may not be durable
}

// Root is what a copy of a store needs beside its partitions.
type Root struct {
	Manifest *datadir.Manifest
	Meta     []byte       // the meta.properties of the Kafka node that had the directory, or nil
	Spans    []clock.Span // the times in which the store was running
}

// Bounds is what the files at the root record of a partition.
type Bounds struct {
	topic.Partition
	Start, End int64
	Cleaned    int64 // the first offset that is not compacted
	Epoch      int32 // the last leader epoch that began after a loss, or 0
}

// CutPartition is a partition of a Cut.
type CutPartition struct {
	Bounds
	Log   *log.Log
	Files CutFiles

	copy loghost.Copy // nil after Release
}

// CutFiles reads the parts of a partition as of a Cut. See log/copy.go.
type CutFiles interface {
	Segments(from int64) ([]*segment.Segment, error)
	Acquire(*segment.Segment) (*segment.Handle, error)
	Done(...*segment.Segment)
	Snapshot() (offset int64, file []byte, err error)
	Epochs() []byte
	Rewritten() int64
	Gapless() bool
	Scan(in *segment.Segment, h *segment.Handle, pos, next int64, each func(batch.Batch) bool) error
}

// Cut fixes the state of all partitions at one instant. The caller must release the result. It
// fails if a partition is not available, because the others may depend on its records.
func (c *Catalog) Cut(ctx context.Context) (*Cut, error) {
	meta, err := vfs.ReadFile(c.fs, filepath.Join(c.dir, checkpoint.MetaFile), datadir.RootFileMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := c.lockAtInstant(ctx); err != nil {
		return nil, err
	}
	defer c.changeMu.Unlock()
	if c.closed.Load() {
		return nil, log.ErrClosed
	}
	members := c.all()
	if i := slices.IndexFunc(members, func(p *partition) bool { return p.log == nil }); i >= 0 {
		return nil, fmt.Errorf("%s is not available: %w", members[i].Partition, members[i].err)
	}
	cut := &Cut{syncLogs: c.SyncLogs, Manifest: c.copiedManifest(), Meta: meta, Spans: c.o.Clock.Spans()}
	epochs, copies := c.epochs.forCopy(cut.Manifest, members), make([]loghost.Copy, len(members))
	for i, p := range members {
		cleaned := c.checkpoints.Cleaned(p.Partition) // first: the cleaner raises it after its swap
		copies[i] = owner.Inside(p.log).BeginCopy()
		cut.Partitions = append(cut.Partitions, &CutPartition{Log: p.log, copy: copies[i],
			Partition: p.Partition, Cleaned: cleaned, Epoch: epochs[cut.Manifest.EpochKey(p.Partition)].Epoch})
	}
	anyLog.CutCopies(copies)
	for _, p := range cut.Partitions {
		files := owner.Inside(p.Log).Send(p.copy)
		files.AllowRemoval()
		f := files.Frontiers()
		p.Files, p.Start, p.End = files, f.LogStart, f.HighWatermark
		if f.Durable < f.HighWatermark && c.member == nil { // a cluster shows only what is committed
			cut.unsynced = append(cut.unsynced, p.Log)
		}
	}
	return cut, nil
}

// Sync waits until the store cannot lose any part of the cut.
func (cut *Cut) Sync(ctx context.Context) error {
	if len(cut.unsynced) == 0 {
		return nil
	}
	return cut.syncLogs(ctx, cut.unsynced)
}

// Release releases all partitions.
func (cut *Cut) Release() {
	for _, p := range cut.Partitions {
		p.Release()
	}
}

// Release lets the partition remove and replace its files again. A second call does nothing.
func (p *CutPartition) Release() {
	if p.copy != nil {
		p.copy.End()
		p.copy = nil
	}
}

// lockAtInstant locks changeMu when all partitions are as of one instant. After a crash or a copy some
// of a follower's are ahead of the others, until it has applied what was committed by then.
func (c *Catalog) lockAtInstant(ctx context.Context) error {
	m, confirm := c.member, c.o.Node.Confirm
	if m == nil || confirm == nil || m.role.Load() != following {
		return wait.Lock(ctx, &c.changeMu)
	}
	for {
		plans := m.plans.Load()
		if err := confirm(ctx); err != nil {
			return fmt.Errorf("a follower must catch up first: %w", err)
		}
		if err := wait.Lock(ctx, &c.changeMu); err != nil {
			return err
		}
		if plans == m.plans.Load() {
			return nil
		}
		c.changeMu.Unlock()
	}
}

// copiedManifest returns the manifest of a copy: the present topics, with everything in their
// segments. The caller holds changeMu.
func (c *Catalog) copiedManifest() *datadir.Manifest {
	m := &datadir.Manifest{IDs: c.manifest.IDs, Properties: c.manifest.Properties}
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, t := range c.topics {
		m.Topics = append(m.Topics, t)
	}
	slices.SortFunc(m.Topics, func(x, y datadir.Topic) int { return strings.Compare(x.Name, y.Name) })
	return c.lostInCopy(tier.ForCopy(m))
}

// lostInCopy marks the topics in the manifest of a copy whose transactions and groups its first
// startup must correct. The caller holds changeMu.
func (c *Catalog) lostInCopy(m *datadir.Manifest) *datadir.Manifest {
	switch {
	case !c.o.ReadOnly: // the topics in memory keep the marks that they had at startup
		m, _ = m.WithLost(func(t *datadir.Topic) bool {
			i, found := c.manifest.Find(t.Name)
			return found && c.manifest.Topics[i].Lost
		})
	case !c.found.Clean: // a store may be running, and its logs at DurabilityOS were read one by one
		m, _ = m.AfterPowerLoss(c.boot.formerLevel(c.manifest))
	}
	return m
}
