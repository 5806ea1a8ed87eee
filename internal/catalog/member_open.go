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

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/quorum"
	"github.com/oncelog/oncelog/log/storage"
)

// This file has the steps that opening, closing and changing a catalog take for a member.

// lockDir locks the directory, unless its node has done that.
func (c *Catalog) lockDir() (*datadir.Lock, error) {
	if lock := c.o.Node.Lock; lock != nil {
		return lock.Lent(), nil
	}
	return datadir.LockDir(c.fs, c.dir)
}

// refuseMember returns an error if a program opens the directory of a member as a plain store. m is
// its manifest, or nil if that was not read yet.
func (c *Catalog) refuseMember(m *datadir.Manifest) error {
	if c.o.Node.Lock != nil || m != nil && !m.IsMember() {
		return nil
	}
	return datadir.RefuseMember(c.fs, c.dir, m, !c.o.ReadOnly)
}

// readMember makes sure that the directory is a member exactly if it is opened as one, and copes with
// the loss of its manifest.
func (c *Catalog) readMember(d *datadir.Dir) error {
	if c.member == nil {
		return c.refuseMember(d.Manifest)
	}
	damage := d.Flaws.Of(datadir.ManifestFile)
	lost, err := d.AsMember()
	if err != nil {
		return err
	}
	if c.manifestLost = lost; lost {
		c.event(Event{Kind: storage.EventCheckpointBad, File: filepath.Join(c.dir, datadir.ManifestFile),
			Err: fmt.Errorf("%w; it will be copied from another node", cmp.Or(damage, fs.ErrNotExist))})
	}
	if !d.Manifest.IsMember() && damage == nil {
		return errors.New("it is no member of a cluster")
	}
	return nil
}

// refuseBehind gives the partitions that lack entries their error, before they are loaded. If the
// points are lost, that is all of them: nothing shows which of their batches were committed.
func (c *Catalog) refuseBehind(d *datadir.Dir, members []datadir.Member) {
	if !d.Manifest.IsMember() {
		return
	}
	for i := range members {
		m := &members[i]
		if d.Flaws.Of(datadir.AppliedFile) != nil {
			d.Checkpoints.AddDamage(m.Partition, datadir.Behind)
		}
		if d.Checkpoints.Damage(m.Partition) == datadir.Behind {
			m.Err = fmt.Errorf("%s: %w", m.Partition, errBehind)
		}
	}
}

// start is the last step of opening. m may be nil.
func (m *Member) start() error {
	if m == nil {
		return nil
	}
	c := m.c
	m.cluster = c.manifest.Membership.Cluster
	m.applied.Store(c.checkpoints.Applied())
	m.changes.Store(c.manifest.Membership.Index)
	if err := c.removeStaged(); err != nil {
		return err
	}
	return c.backing.StartJournal([16]byte{}, func() error { return nil })
}

// drained takes the result of the last flush, and returns the error that Close reports of it. If the
// flush has failed, the logs have batches that may not be committed. m may be nil.
func (m *Member) drained(ctx context.Context, err error) error {
	if m == nil || err == nil {
		return err
	}
	_ = m.fail(err)
	return ctx.Err()
}

// closed records the applied index, if all logs were closed without an error. m may be nil.
func (m *Member) closed(err error) {
	if m != nil && err == nil && !m.isBroken() {
		m.c.checkpoints.SetApplied(m.Applied(), false)
	}
}

// checkBatchSize returns an error for a limit of batches that no entry could hold.
func (o *Options) checkBatchSize(t TopicConfig) error {
	if o.Node.Lock != nil && t.BatchBytesMax > quorum.BatchBytesMax {
		return fmt.Errorf("%w: BatchBytesMax (max.message.bytes) is %d, and at most %d in a cluster", ErrInvalidConfig, t.BatchBytesMax, quorum.BatchBytesMax)
	}
	return nil
}

// clearWay renames what is in the way of new partitions, as Kafka does with directories that it does
// not know. A member that had lost its manifest has those of topics that were deleted meanwhile.
func (c *Catalog) clearWay(members []datadir.Member) error {
	for _, m := range members {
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
		c.event(Event{Kind: storage.EventSetAside, Partition: m.Partition, File: stray, Err: errors.New("it was in the way of a new partition; remove it")})
	}
	return nil
}
