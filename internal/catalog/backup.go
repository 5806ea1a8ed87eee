package catalog

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/ctxlock"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// SnapshotPartition is a partition of a snapshot.
type SnapshotPartition struct {
	topic.Partition
	LogStart, LogEnd int64
	Bytes            int64 // of its segments
	Shared           int64 // of these, in files that it shares with the original
	// Refused is the reason why the store does not serve the partition, or nil. Its files are
	// copied as they are, and the copy is refused too.
	Refused error
}

// Snapshot copies the store, while it is in use, into a new directory. The copy has all
// partitions as readers saw them at one instant, and is closed cleanly. See
// oncelog.Store.Snapshot.
func (c *Catalog) Snapshot(ctx context.Context, dir string) ([]SnapshotPartition, error) {
	var made *snapshot
	if err := c.finish(ctx, func() (err error) {
		made, err = c.snapshot(ctx, dir)
		return err
	}); err != nil {
		return nil, err
	}
	return made.partitions, nil
}

func (c *Catalog) snapshot(ctx context.Context, dir string) (*snapshot, error) {
	s := &snapshot{c: c, fs: c.o.Log.FS} // not c.fs: the reserve is only for operations that free space
	return s, s.run(c.dir, dir, func() error { return s.write(ctx) })
}

// snapshot is the state of one call of Snapshot.
type snapshot struct {
	c            *Catalog // nil in WriteCopy
	fs           vfs.FS   // of the directory and the copy
	dir, partial string
	lock         *datadir.Lock // on partial
	replaced     bool          // dir existed, and was empty
	mode         fs.FileMode   // of dir if it existed, otherwise of the data directory

	manifest   *datadir.Manifest // of the copy
	epochs     leaderepoch.Table // of the copy
	members    []*partition
	copies     []*log.Copy  // of members; nil for those that are not served
	recorded   []log.Points // of members
	cleaned    []byte       // the cleaner's checkpoint at the cut; nil: there is none
	durable    bool         // recorded is durable, so that recovery would start from it
	partitions []SnapshotPartition
	points     []log.Points // of partitions
}

// write writes the copy.
func (s *snapshot) write(ctx context.Context) error {
	if err := s.cut(ctx); err != nil {
		return err
	}
	if err := s.copyPartitions(ctx); err != nil {
		return err
	}
	return s.writeRoot(ctx)
}

// cut decides what the copy has. No topic is created, changed or deleted during that:
// otherwise the copy might have something that depends on records of a topic that it does not
// have.
func (s *snapshot) cut(ctx context.Context) error {
	c := s.c
	if err := c.lockAtInstant(ctx); err != nil {
		return err
	}
	defer c.changeMu.Unlock()
	if c.closed.Load() {
		return log.ErrClosed
	}
	s.members = slices.DeleteFunc(c.all(), func(p *partition) bool { return p.missing })
	s.manifest = c.copiedManifest()
	s.epochs = c.epochs.forCopy(s.manifest, s.members)
	for _, p := range s.members {
		s.recorded = append(s.recorded, c.checkpoints.Get(p.Partition))
	}
	// For example on a full device the points cannot be written now. Then no files are shared.
	s.durable = c.o.ReadOnly || c.checkpoints.Write(ctx, false) == nil
	s.cleaned = c.checkpoints.Content(checkpoint.CleanerFile)
	var begun []*log.Copy
	s.copies = make([]*log.Copy, len(s.members))
	for i, p := range s.members {
		if p.log != nil {
			s.copies[i] = own(p.log).BeginCopy()
			begun = append(begun, s.copies[i])
		}
	}
	log.CutCopies(begun)
	return nil
}

// copyPartitions copies the partitions in parallel. The first error ends all copies.
func (s *snapshot) copyPartitions(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	copied := make([]SnapshotPartition, len(s.members))
	points := make([]log.Points, len(s.members))
	deleted := make([]bool, len(s.members))
	bar := newProgress(&s.c.o, s.c.event, "copy", len(s.members))
	_ = inParallel(len(s.members), s.c.o.Parallelism, func(i int) (err error) {
		defer bar.step()
		if s.copies[i] != nil {
			defer s.copies[i].End()
		}
		if ctx.Err() != nil {
			return nil
		}
		copied[i], points[i], err = s.copyPartition(ctx, i)
		if deleted[i] = err != nil && !s.c.has(s.members[i].Topic, s.manifest); err != nil && !deleted[i] {
			fail(err)
		}
		return nil
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for i, p := range s.members {
		if deleted[i] {
			s.manifest = s.manifest.Omitting(p.Topic)
		}
	}
	for i, p := range s.members {
		if _, kept := s.manifest.Find(p.Topic); kept {
			s.partitions, s.points = append(s.partitions, copied[i]), append(s.points, points[i])
		} else if err := removeTree(s.fs, filepath.Join(s.partial, p.String())); err != nil {
			return err
		}
	}
	return nil
}

// copyPartition copies one partition.
func (s *snapshot) copyPartition(ctx context.Context, i int) (SnapshotPartition, log.Points, error) {
	p := s.members[i]
	from, to := filepath.Join(s.c.dir, p.String()), filepath.Join(s.partial, p.String())
	made := SnapshotPartition{Partition: p.Partition, Refused: p.err}
	if p.log == nil {
		s.c.event(Event{Kind: storage.EventPartitionRefused, Partition: p.Partition, Err: fmt.Errorf("copied as it is: %w", p.err)})
		bytes, err := copyTree(ctx, s.fs, from, to)
		made.Bytes = bytes
		return made, s.recorded[i], err
	}
	if err := s.fs.Mkdir(to, 0o755); err != nil {
		return made, log.Points{}, err
	}
	if err := copyMetadata(s.fs, from, to); err != nil {
		return made, log.Points{}, err
	}
	o := log.CopyOptions{FS: s.fs, Dir: to}
	if s.durable {
		o.Recorded = s.recorded[i].RecoveryPoint
	}
	copied, err := s.copies[i].Write(ctx, o)
	made.LogStart, made.LogEnd = copied.Points.LogStart, copied.Points.RecoveryPoint
	made.Bytes, made.Shared = copied.Bytes, copied.Shared
	return made, copied.Points, err
}

// lockAtInstant locks changeMu when all partitions are as of one instant. After a crash or a copy some
// of a follower's are ahead of the others, until it has applied what was committed by then.
func (c *Catalog) lockAtInstant(ctx context.Context) error {
	m, confirm := c.member, c.o.Node.Confirm
	if m == nil || confirm == nil || m.role.Load() != following {
		return ctxlock.Lock(ctx, &c.changeMu)
	}
	for {
		plans := m.plans.Load()
		if err := confirm(ctx); err != nil {
			return fmt.Errorf("a follower must catch up first: %w", err)
		}
		if err := ctxlock.Lock(ctx, &c.changeMu); err != nil {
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
	slices.SortFunc(m.Topics, func(a, b datadir.Topic) int { return strings.Compare(a.Name, b.Name) })
	return c.lostInCopy(m)
}

// lostInCopy marks the topics in the manifest of a copy whose transactions and groups its first
// opening must correct. The caller holds changeMu.
func (c *Catalog) lostInCopy(m *datadir.Manifest) *datadir.Manifest {
	switch {
	case !c.o.ReadOnly: // the topics in memory keep the marks that they had at the opening
		m, _ = m.WithLost(func(t *datadir.Topic) bool {
			i, found := c.manifest.Find(t.Name)
			return found && c.manifest.Topics[i].Lost
		})
	case !c.found.Clean: // a store may be running, and its logs at DurabilityOS were read one by one
		m, _ = m.AfterPowerLoss(c.boot.formerLevel(c.manifest))
	}
	return m
}

// has reports whether a topic of m still exists.
func (c *Catalog) has(name string, m *datadir.Manifest) bool {
	i, found := m.Find(name)
	c.mu.RLock()
	defer c.mu.RUnlock()
	now, there := c.topics[name]
	return found && there && now.ID == m.Topics[i].ID
}
