package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// survey is the result of reading a directory.
type survey struct {
	loaded   bool              // recovery reads from memory, not from files
	manifest *datadir.Manifest // as it should be
	changed  bool              // the file has something else
	members  []datadir.StoredPartition
	future   []topic.Partition // to which Kafka is moving replicas; it continues after a restart
	recovery *wal.Recovery     // nil after a clean stop
	// restarted is set if the machine may have stopped while the store was open. Then standard is
	// the durability that topics without one of their own had.
	restarted bool
	standard  log.Durability
	served    bool // see startup.hadServed
}

// close closes the files that recovery reads from.
func (s *survey) close() error {
	if s.recovery == nil || s.loaded {
		return nil
	}
	return s.recovery.Close()
}

// read reads everything and changes nothing.
func (s *startup) read() error {
	c := s.c
	s.survey = survey{}
	d := datadir.Read(c.fs, c.dir, c.o.MetadataDir)
	if err := s.readMember(d); err != nil {
		return err
	}
	m := d.Manifest
	if err := cmp.Or(d.Flaws.Of(datadir.ManifestFile), d.Flaws.Unreadable()); err != nil {
		return err
	}
	if err := d.Flaws.Of(datadir.RefusedFile); err != nil && c.member == nil { // a member's points have a checksum
		return fmt.Errorf("%w: %w; run 'oncelog repair %s'", log.ErrCorrupt, err, text.ShellWord(c.dir))
	}
	if err := d.Flaws.Of(checkpoint.LogStartFile); errors.Is(err, checkpoint.ErrChecksum) && c.member == nil {
		return fmt.Errorf("%w: %s: %w, so it is not known which records were deleted; run 'oncelog repair %s'",
			log.ErrCorrupt, checkpoint.LogStartFile, err, text.ShellWord(c.dir))
	}
	s.reportFlaws(d)
	c.found, c.manifest, c.checkpoints = *d, m, d.Checkpoints
	if err := s.readCluster(m); err != nil {
		return err
	}
	each := func(n int, do func(int) error) error { return inParallel(n, c.o.Parallelism, do) }
	dirs, future, err := d.List(datadir.ListOptions{Live: c.o.ReadOnly, Unchanged: !c.o.ReadOnly, Each: each})
	if err != nil {
		return err
	}
	c.unseen = c.manifestLost || len(future) > 0 && !d.Marked
	s.future = future
	c.found.Own = d.Own
	s.manifest, s.members = datadir.Resolve(m, dirs, d.Own)
	s.changed = !datadir.EqualTopics(m, s.manifest)
	s.refuseBehind(d)
	s.reportLeftOut(dirs)
	s.reportWrongIDs(dirs)
	if !c.found.Clean {
		s.loaded, s.served = c.o.ReadOnly, s.hadServed()
		if !m.IsMember() && !c.boot.sameBoot() {
			s.restarted, s.standard = true, c.boot.formerLevel(m)
			var lost bool
			s.manifest, lost = s.manifest.AfterPowerLoss(s.standard)
			s.changed = s.changed || lost
		}
		if err := d.ReadRecovery(c.o.ReadOnly); err != nil {
			return err
		}
	}
	s.recovery, c.checkpoints = d.Recovery, d.Checkpoints
	if err := d.RecoverStarts(s.members); err != nil {
		return err
	}
	c.checkpoints.Replicated = c.o.Log.Replicated
	if err := c.epochs.read(s.members); err != nil {
		return err
	}
	if err := s.loadAll(); err != nil || !c.o.ReadOnly {
		return err
	}
	if slices.ContainsFunc(c.all(), func(p *partition) bool { return p.log == nil }) {
		c.found.Recovery = s.recovery // for a backup
	}
	return errors.Join(s.beginEpochs(), s.sameFiles(m), s.compactedBeyond())
}

// readMember checks that the directory belongs to a cluster exactly if it is opened for one. It also
// handles the loss of the manifest of such a directory.
func (s *startup) readMember(d *datadir.Dir) error {
	c := s.c
	if c.member == nil {
		return s.refuseMember(d.Manifest)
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

// reportFlaws reports the damaged files at the root, which count as empty unless their checksum has corrected them. The
// manifest has its own report.
func (s *startup) reportFlaws(d *datadir.Dir) {
	for _, name := range layout.Root.Names(func(e layout.Entry) bool { return e.Name != layout.Manifest }) {
		err := d.Flaws.Of(name)
		if corrected := d.Checkpoints.Corrected.Of(name); corrected != nil {
			err = fmt.Errorf("%w; the file is corrected", corrected)
		}
		if err == nil && d.NoPoints && name == checkpoint.RecoveryPointFile {
			err = errPointsLost
		}
		if err != nil {
			s.c.event(Event{Kind: storage.EventCheckpointBad, File: filepath.Join(s.c.dir, name), Err: err})
		}
	}
}

// errPointsLost reports a missing file of recovery points, which is written before the journal
// is used.
var errPointsLost = errors.New("the file is missing or empty")

// readCluster finds out whether the directory belongs to a Kafka node, and which topics the
// cluster has.
func (s *startup) readCluster(m *datadir.Manifest) error {
	c := s.c
	if m.IsMember() { // it has all partitions, wherever they came from
		return nil
	}
	_, err := c.fs.Stat(filepath.Join(c.dir, checkpoint.MetaFile))
	if c.node = err == nil; err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if c.node || c.o.MetadataDir != "" {
		c.cluster = ClusterPartitions(c.fs, c.o.metadataDir())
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
func (s *startup) refuseBehind(d *datadir.Dir) {
	if !d.Manifest.IsMember() {
		return
	}
	for i := range s.members {
		m := &s.members[i]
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
func (s *startup) reportLeftOut(dirs []datadir.PartitionDir) {
	for _, d := range dirs {
		known := func(m datadir.StoredPartition) bool { return m.Partition == d.Partition }
		if d.Err == nil || slices.ContainsFunc(s.members, known) {
			continue
		}
		s.c.unseen = true
		s.c.event(Event{Kind: storage.EventPartitionRefused, Partition: d.Partition,
			Err: fmt.Errorf("look into %s: %w; it is left out until the data directory is opened again", d.Partition, d.Err)})
	}
}

// reportWrongIDs reports partitions whose topic id differs from that of their topic in one
// bit.
func (s *startup) reportWrongIDs(dirs []datadir.PartitionDir) {
	datadir.EachWrongID(s.manifest, dirs, func(d datadir.PartitionDir, id checkpoint.TopicID) {
		s.c.event(Event{Kind: storage.EventCheckpointBad, Partition: d.Partition,
			File: filepath.Join(s.c.dir, d.Partition.String(), checkpoint.PartitionMetadataFile),
			Err:  fmt.Errorf("it has topic id %s, and the topic %s: one bit differs; Kafka sets a partition with a wrong id aside, and 'oncelog repair' corrects it if it can be known", d.ID, id)})
	})
}

// hadServed reports whether the last store stopped between its startup and its Close, because only
// then does the reserve exist. On a full disk it does not.
func (s *startup) hadServed() bool {
	_, err := s.c.fs.Stat(filepath.Join(s.c.dir, ReserveFile))
	return err == nil
}

// loadAll loads the logs in parallel. It sets the partitions also after an error, so that they
// can be closed.
func (s *startup) loadAll() error {
	c := s.c
	list := make([]*partition, len(s.members))
	bar := newProgress(&c.o, c.event, "read", len(s.members))
	err := inParallel(len(list), c.o.Parallelism, func(i int) error {
		p, err := s.load(s.members[i])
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
func (s *startup) load(m datadir.StoredPartition) (*partition, error) {
	c := s.c
	p := &partition{Partition: m.Partition, err: m.Err, missing: m.Missing}
	if m.Err != nil {
		return p, nil
	}
	ld := loader{c: c, recovery: s.recovery, clean: c.found.Clean}
	if err := ld.lostRescue(m); err != nil {
		p.around, p.err = ld.readAround(m, err)
		return p, nil
	}
	for try := 1; ; try++ {
		p.log, p.err = ld.load(m, c.checkpoints.Get(m.Partition))
		switch {
		case p.err == nil && c.o.ReadOnly && try < datadir.LiveTries && owner.Inside(p.log).LocalStart() > p.log.Frontiers().LogStart &&
			s.changedMeanwhile(m.Partition, log.ErrCorrupt):
			if p.err = p.log.Abandon(); p.err != nil { // retention moved the log start during the load
				return nil, p.err
			}
			continue
		case p.err == nil:
			return p, nil
		case c.o.ReadOnly && try < datadir.LiveTries && s.changedMeanwhile(m.Partition, p.err):
			continue
		case errors.Is(p.err, log.ErrCorrupt) || errors.Is(p.err, batch.ErrLegacyMagic):
			p.around, p.err = ld.readAround(m, repairable(c.dir, p.err))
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

// suspects has the places at which the reads of a read-only startup have found damage. If another
// process writes, the files are read at different moments, and sound ones may not fit together.
type suspects map[suspect]bool

type suspect struct {
	partition   topic.Partition
	file        string
	pos, offset int64
}

// confirm returns wal.ErrBusy if a partition is refused for damage that no earlier read has found.
// The caller then reads the directory again.
func (s suspects) confirm(list []*partition) (err error) {
	for _, p := range list {
		if !errors.Is(p.err, log.ErrCorrupt) {
			continue
		}
		at := suspect{partition: p.Partition}
		if d, ok := errors.AsType[*log.CorruptionError](p.err); ok {
			at.file, at.pos, at.offset = d.File, d.Pos, d.Offset
		}
		if !s[at] {
			s[at], err = true, fmt.Errorf("%w: %s seems damaged at another place each time", wal.ErrBusy, p.Partition)
		}
	}
	return err
}

// readConfirmed is read, with the check of confirm if another process may be writing.
func (s *startup) readConfirmed() error {
	err := s.read()
	if err == nil && s.c.o.ReadOnly && !s.c.found.Clean {
		err = s.suspects.confirm(s.c.all())
	}
	return err
}

// mayBeRunning reports whether an error of a read-only startup may be caused by another
// process that writes: journal, mapped file and segments were read one after the other.
func mayBeRunning(err error) bool {
	_, foreign := errors.AsType[*storage.ForeignWriterError](err)
	damaged, _ := errors.AsType[*wal.SlotError](err)
	return foreign || damaged != nil || errors.Is(err, wal.ErrBusy) || errors.Is(err, ErrJournalMissing) || errors.Is(err, ErrTailMissing)
}

// changedMeanwhile reports whether an error may be caused by another process that writes:
// files disappear when segments are deleted, and shrink when they are sealed, and a truncation
// may make the recovery point that was read too high. It reads the points again.
func (s *startup) changedMeanwhile(tp topic.Partition, err error) bool {
	c := s.c
	moved := errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if !moved && !errors.Is(err, log.ErrCorrupt) || c.manifest.IsMember() {
		return false
	}
	now, flaws := datadir.ReadCheckpoints(c.fs, c.dir)
	if flaws.Unreadable() != nil {
		return false
	}
	old, next := c.checkpoints.Get(tp), now.Get(tp)
	// A higher point is newer than the journal that was read, and than the other partitions.
	next.RecoveryPoint = min(next.RecoveryPoint, old.RecoveryPoint)
	c.checkpoints.Add(tp, next)
	return moved || now.Get(tp) != old
}

// sameFiles returns an error if journal or mapped file are in use now, and neither was when
// the manifest was read: then each log was read at another moment. So it does if a directory
// belongs to another topic, and its own topic was deleted meanwhile.
func (s *startup) sameFiles(m *datadir.Manifest) error {
	now, err := datadir.ReadManifest(s.c.fs, s.c.dir)
	if err != nil {
		return err
	}
	if m.InUse == (datadir.InUse{}) && now.InUse != m.InUse {
		return fmt.Errorf("%w: its store began to write", wal.ErrBusy)
	}
	for i := range s.members {
		one := &s.members[i]
		if one.Missing || !errors.Is(one.Err, datadir.ErrPartitionMissing) {
			continue
		}
		was, listed := m.Find(one.Topic.Name)
		if is, stays := now.Find(one.Topic.Name); listed != stays || stays && now.Topics[is].ID != m.Topics[was].ID {
			return fmt.Errorf("%w: topic %s was deleted and created again", wal.ErrBusy, one.Topic.Name)
		}
	}
	return nil
}

// compactedBeyond returns wal.ErrBusy if another process has cleaned a partition beyond the end that
// this read-only store found. The store would lack records, and the newer ones too.
func (s *startup) compactedBeyond() error {
	c := s.c
	for _, p := range c.all() {
		if p.log == nil || !owner.Inside(p.log).CompactedBeyondEnd() {
			continue
		}
		if now, _ := datadir.ReadCheckpoints(c.fs, c.dir); now.Get(p.Partition).RecoveryPoint > c.checkpoints.Get(p.Partition).RecoveryPoint {
			return fmt.Errorf("%w: %s was compacted meanwhile", wal.ErrBusy, p.Partition)
		}
	}
	return nil
}

// acceptsForeign reports whether Options.AcceptForeign applies to an error of reading the
// directory: another program wrote into it after a crash, or setting the files aside was
// interrupted.
func (s *startup) acceptsForeign(err error) bool {
	c := s.c
	if !c.o.AcceptForeign || c.o.ReadOnly {
		return false
	}
	_, foreign := errors.AsType[*storage.ForeignWriterError](err)
	gone := errors.Is(err, ErrJournalMissing) || errors.Is(err, ErrTailMissing)
	return foreign || gone && keptBefore(c.fs, c.dir)
}

// keptBefore reports whether a file was set aside. It is called while the manifest still has
// it in use.
func keptBefore(fsys vfs.FS, dir string) bool {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return false
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == datadir.KeptSuffix {
			return true
		}
	}
	return false
}

// setFilesAside renames journal, rescue file and mapped file, all of them. From then on only
// the segments are valid.
func (s *startup) setFilesAside() error {
	c := s.c
	if err := c.found.LoseAllRecords(); err != nil {
		return err
	}
	// The journal no longer decides where any log ends.
	c.found.Refused.Forget(func(_ leaderepoch.Key, s datadir.Stop) bool { return s.Journaled })
	if err := c.found.Refused.Write(c.fs, c.dir); err != nil {
		return err
	}
	stamp := c.o.Log.Now().UnixMilli()
	for _, name := range layout.WriteAhead() {
		path := filepath.Join(c.dir, name)
		kept := fmt.Sprintf("%s.%d%s", path, stamp, datadir.KeptSuffix)
		err := c.fs.Rename(path, kept)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("set %s aside: %w%s", path, err, datadir.Advice(err))
		}
		c.event(Event{Kind: storage.EventSetAside, File: kept})
	}
	// First make the new names durable: with a manifest that does not have the files in use,
	// the next startup would remove them.
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	m, _ := c.manifest.WithInUse(datadir.InUse{}).WithLost(func(*datadir.Topic) bool { return true })
	return c.commit(c.found.Behind(m))
}
