package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/kraft"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// survey is the result of reading a directory.
type survey struct {
	loaded   bool              // recovery reads from memory, not from files
	manifest *datadir.Manifest // as it should be
	changed  bool              // the file has something else
	members  []datadir.Member
	future   []topic.Partition // to which Kafka is moving replicas; it continues after a restart
	recovery *wal.Recovery     // nil after a clean stop
	// restarted is set if the machine may have stopped while the store was open. Then standard is
	// the level that topics without one of their own had.
	restarted bool
	standard  log.Durability
	served    bool // see Catalog.served
}

// close closes the files that recovery reads from.
func (s *survey) close() error {
	if s == nil || s.recovery == nil || s.loaded {
		return nil
	}
	return s.recovery.Close()
}

// read reads everything and changes nothing.
func (c *Catalog) read() (*survey, error) {
	d := datadir.Read(c.fs, c.dir, c.o.MetadataDir)
	if err := c.readMember(d); err != nil {
		return nil, err
	}
	m := d.Manifest
	if err := cmp.Or(d.Flaws.Of(datadir.ManifestFile), d.Flaws.Unreadable()); err != nil {
		return nil, err
	}
	c.reportFlaws(d)
	c.found, c.manifest, c.checkpoints = *d, m, d.Checkpoints
	if err := c.readCluster(m); err != nil {
		return nil, err
	}
	each := func(n int, do func(int) error) error { return inParallel(n, c.o.Parallelism, do) }
	dirs, future, err := d.List(datadir.ListOptions{Live: c.o.ReadOnly, Unchanged: !c.o.ReadOnly, Each: each})
	if err != nil {
		return nil, err
	}
	c.unseen = c.manifestLost || len(future) > 0 && !d.Marked
	s := &survey{future: future}
	s.manifest, s.members = datadir.Resolve(m, dirs)
	s.changed = !datadir.EqualTopics(m, s.manifest)
	c.refuseBehind(d, s.members)
	c.reportLeftOut(dirs, s.members)
	c.reportWrongIDs(s.manifest, dirs)
	if !c.found.Clean {
		s.loaded, s.served = c.o.ReadOnly, c.served()
		if !m.IsMember() && !c.sameBoot() {
			s.restarted, s.standard = true, c.formerLevel(m)
			var lost bool
			s.manifest, lost = s.manifest.AfterPowerLoss(s.standard)
			s.changed = s.changed || lost
		}
		if err := d.ReadRecovery(c.o.ReadOnly); err != nil {
			return nil, err
		}
	}
	s.recovery, c.recovery, c.checkpoints = d.Recovery, d.Recovery, d.Checkpoints
	c.checkpoints.Replicated = c.o.Log.Replicated
	if err := c.readEpochs(s.members); err != nil {
		return s, err
	}
	if err := c.loadAll(s); err != nil || !c.o.ReadOnly {
		return s, err
	}
	return s, errors.Join(c.beginEpochs(s), c.sameFiles(m, s.members), c.compactedBeyond())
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

// reportFlaws reports the damaged files of points, which count as empty.
func (c *Catalog) reportFlaws(d *datadir.Dir) {
	for _, name := range []string{checkpoint.RecoveryPointFile, checkpoint.LogStartFile, checkpoint.HighWatermarkFile, datadir.AppliedFile} {
		err := d.Flaws.Of(name)
		if err == nil && d.NoPoints && name == checkpoint.RecoveryPointFile {
			err = errPointsLost
		}
		if err != nil {
			c.event(Event{Kind: storage.EventCheckpointBad, File: filepath.Join(c.dir, name), Err: err})
		}
	}
}

// errPointsLost reports a missing file of recovery points, which is written before the journal
// is used.
var errPointsLost = errors.New("the file is missing or empty")

// readCluster finds out whether the directory belongs to a Kafka node, and which topics the
// cluster has.
func (c *Catalog) readCluster(m *datadir.Manifest) error {
	if m.IsMember() { // it has all partitions, wherever they came from
		return nil
	}
	_, err := c.fs.Stat(filepath.Join(c.dir, checkpoint.MetaFile))
	if c.node = err == nil; err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if c.node || c.o.MetadataDir != "" {
		c.cluster = ClusterPartitions(c.fs, c.metadataDir())
	}
	if c.cluster == nil && c.o.MetadataDir != "" {
		return fmt.Errorf("%s cannot be read or is not whole; MetadataDir is the directory that has it", filepath.Join(c.o.MetadataDir, kraft.Dir))
	}
	made := func(name string) bool { i, found := m.Find(name); return found && !m.Topics[i].Foreign }
	if !Covers(c.cluster, c.checkpoints.StatePartitions(), made) {
		c.cluster = nil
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

// reportLeftOut reports directories that cannot be inspected and are not in the manifest. They
// may be partitions, cleanly closed or not.
func (c *Catalog) reportLeftOut(dirs []datadir.PartitionDir, members []datadir.Member) {
	for _, d := range dirs {
		known := func(m datadir.Member) bool { return m.Partition == d.Partition }
		if d.Err == nil || slices.ContainsFunc(members, known) {
			continue
		}
		c.unseen = true
		c.event(Event{Kind: storage.EventPartitionRefused, Partition: d.Partition,
			Err: fmt.Errorf("look into %s: %w; it is left out until the data directory is opened again", d.Partition, d.Err)})
	}
}

// reportWrongIDs reports partitions whose topic id differs from that of their topic in one
// bit.
func (c *Catalog) reportWrongIDs(m *datadir.Manifest, dirs []datadir.PartitionDir) {
	datadir.EachWrongID(m, dirs, func(d datadir.PartitionDir, id checkpoint.TopicID) {
		c.event(Event{Kind: storage.EventCheckpointBad, Partition: d.Partition, File: filepath.Join(c.dir, d.Partition.String(), checkpoint.PartitionMetadataFile),
			Err: fmt.Errorf("it has topic id %s, and the topic %s: one bit differs; Kafka sets a partition with a wrong id aside, and 'oncelog repair' corrects it if it can be known", d.ID, id)})
	})
}

// served reports whether the last store ended between its opening and its Close: only then does
// the reserve exist. On a full device it does not.
func (c *Catalog) served() bool {
	_, err := c.fs.Stat(filepath.Join(c.dir, ReserveFile))
	return err == nil
}

// loadAll loads the logs in parallel. It sets the partitions also after an error, so that they
// can be closed.
func (c *Catalog) loadAll(s *survey) error {
	list := make([]*partition, len(s.members))
	bar := c.progress("read", len(s.members))
	err := inParallel(len(list), c.o.Parallelism, func(i int) error {
		p, err := c.load(s.members[i])
		list[i] = p
		bar.step()
		return err
	})
	c.setTopics(s.manifest)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partitions = make(map[topic.Partition]*partition, len(list))
	c.placeLocked(slices.DeleteFunc(list, func(p *partition) bool { return p == nil })...)
	return err
}

// load loads one log. It returns an error only if the whole directory cannot be opened; an
// error of the partition is in the result.
func (c *Catalog) load(m datadir.Member) (*partition, error) {
	p := &partition{Partition: m.Partition, err: m.Err, missing: m.Missing}
	if m.Err != nil {
		return p, nil
	}
	if err := c.lostRescue(m); err != nil {
		p.around, p.err = c.readAround(m, c.found.Clean, err)
		return p, nil
	}
	for try := 1; ; try++ {
		p.log, p.err = log.Load(c.logOptions(m, c.checkpoints.Get(m.Partition), c.found.Clean))
		switch {
		case p.err == nil && c.o.ReadOnly && try < datadir.LiveTries && p.log.LocalStart() > p.log.Frontiers().LogStart && c.changedMeanwhile(m.Partition, log.ErrCorrupt):
			if p.err = own(p.log).Abandon(); p.err != nil { // retention moved the log start during the load
				return nil, p.err
			}
			continue
		case p.err == nil:
			return p, nil
		case c.o.ReadOnly && try < datadir.LiveTries && c.changedMeanwhile(m.Partition, p.err):
			continue
		case errors.Is(p.err, log.ErrCorrupt) || errors.Is(p.err, batch.ErrLegacyMagic):
			p.around, p.err = c.readAround(m, c.found.Clean, repairable(c.dir, p.err))
			return p, nil
		case c.o.ReadOnly && errors.Is(p.err, fs.ErrNotExist):
			p.missing = true // its topic was deleted during the load
			return p, nil
		case datadir.ConcernsFile(p.err):
			p.err = datadir.Unusable(m.Partition, p.err)
			return p, nil
		}
		return nil, p.err
	}
}
