package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/cleaner"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Open opens a data directory: one of Kafka, one of oncelog, or an empty one. If only the last
// element of its path is missing, it creates the directory, unless read-only.
//
// Errors: vfs.ErrLocked, *ManifestError, ErrNewerFormat, ErrPartitionDir, those of the file
// system. If Open fails before recovery begins, the directory is byte for byte as it was,
// except for the id of a dead process in .lock.
func Open(o Options) (*Catalog, error) {
	o = o.withDefaults()
	if err := o.absoluteDir(); err != nil {
		return nil, err
	}
	if files := o.Log.Files; files != nil {
		o.Log.FS = &vfs.Retry{FS: o.Log.FS, Relieve: files.Relieve}
	}
	c := &Catalog{o: o, fs: o.Log.FS, dir: o.Dir, full: make(chan struct{}, 1), ended: make(chan struct{}), texts: datadir.TopicTexts{}}
	if o.Node.Member {
		c.member = newMember(c)
	}
	if !o.Direct && !o.ReadOnly {
		c.backing = newBacking(c)
	}
	c.cleaner = cleaner.New(compacting{c}, o.Log.Clock, o.Compaction)
	c.eraser = newEraser(c)
	c.background, c.stop = context.WithCancel(context.Background())
	if err := c.open(); err != nil {
		c.stop()
		return nil, fmt.Errorf("open data directory %s: %w%s", c.dir, err, datadir.Advice(err))
	}
	return c, nil
}

func (c *Catalog) open() error {
	made, err := c.findDir()
	if err == nil && !made {
		err = c.refuseMember(nil)
	}
	if err != nil {
		return err
	}
	if !c.o.ReadOnly {
		if c.lock, err = c.lockDir(); err != nil {
			return errors.Join(err, c.unmake(made))
		}
		if c.o.Manual {
			c.workers = log.ManualWorkers()
		} else {
			c.workers = log.NewWorkers(workers)
		}
		own(nil).OnRemoval(c.workers, c.eraser.request)
		c.reserve = c.newReserve()
		c.workers.Room().Keep(c.reserve)
		c.fs = c.reserve.withReserve()
	}
	suspected := suspects{}
	survey, err := c.readConfirmed(suspected)
	for try := 1; err != nil && c.o.ReadOnly && c.mayBeRunning(err) && try < datadir.LiveTries; try++ {
		if err = c.abandonAll(); err == nil {
			survey, err = c.readConfirmed(suspected)
		}
	}
	if c.acceptsForeign(err) {
		if err = errors.Join(c.abandonLogs(), survey.close()); err == nil {
			err = c.setFilesAside()
		}
		if err == nil {
			survey, err = c.read()
		}
	}
	if err == nil && !c.o.ReadOnly {
		err = c.syncParent()
	}
	if err != nil {
		err = errors.Join(err, c.abandonAll(), survey.close())
		if c.lock != nil {
			err = errors.Join(err, c.lock.Undo())
		}
		return errors.Join(err, c.unmake(made))
	}
	if c.o.ReadOnly {
		if err := c.proveStates(survey); err != nil {
			return errors.Join(err, c.abandonAll())
		}
		c.reportRefused()
		return nil
	}
	if err := c.begin(survey); err != nil {
		return errors.Join(err, c.abandonAll(), c.recovery.Close(), c.lock.Release())
	}
	c.reportRefused()
	c.warnReplicated()
	if !c.o.Manual {
		c.tick(time.Now())
		c.loop.Go(c.maintain)      // ends when background does
		c.loop.Go(c.keepCompacted) // likewise
		c.loop.Go(c.syncBehind)    // likewise, or before
		c.eraser.start()
	}
	return nil
}

// workers is how many goroutines seal segments.
const workers = 2

// abandonAll closes the files of a catalog that cannot be opened.
func (c *Catalog) abandonAll() error {
	if c.workers != nil {
		c.workers.Close()
	}
	return c.abandonLogs()
}

func (c *Catalog) abandonLogs() error {
	var err error
	for _, p := range c.all() {
		err = errors.Join(err, p.abandon())
	}
	return err
}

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

// changedMeanwhile reports whether an error may be caused by another process that writes:
// files disappear when segments are deleted, and shrink when they are sealed, and a truncation
// may make the recovery point that was read too high. It reads the points again.
func (c *Catalog) changedMeanwhile(tp topic.Partition, err error) bool {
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

// atRest returns the directory as it is for a log that is loaded now.
func (c *Catalog) atRest(clean bool) datadir.Dir {
	d := c.found
	d.FS, d.Manifest, d.Checkpoints, d.Recovery, d.Clean = c.o.Log.FS, c.manifest, c.checkpoints, c.recovery, clean
	return d
}

// logOptions returns the options for the log of a partition.
func (c *Catalog) logOptions(m datadir.Member, points log.Points, clean bool) log.Options {
	o, d := c.o.Log, c.atRest(clean)
	o.SetSource(d.Source(m))
	o.Config = c.o.logConfig(m.Partition.Topic, m.Topic.Config)
	o.Points = points
	o.ReadOnly, o.Events, o.Owned, o.Store = c.o.ReadOnly, c.logEvent, true, owner.Store()
	if !c.o.ReadOnly {
		c.mu.RLock()
		if before := c.partitions[m.Partition]; before != nil && before.log != nil {
			o.Refusals = own(before.log).Refusals()
		}
		c.mu.RUnlock()
		o.Checkpoints, o.Workers = c.checkpoints, c.workers
		if c.member != nil {
			o.Backing = memberBacking{c.backing, c.member}
		} else if c.backing != nil {
			o.Backing = c.backing
		}
	}
	return o
}

// begin runs recovery. From here on the directory changes.
func (c *Catalog) begin(s *survey) error {
	if c.found.Marked { // valid or not: the next opening might take it for valid
		if err := c.fs.Remove(filepath.Join(c.dir, checkpoint.CleanShutdownFile)); err != nil {
			return err
		}
	}
	// Also without a mark: an earlier opening may have removed it and died before that was
	// durable. It must not come back after something was written.
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	if err := c.markArrival(s); err != nil {
		return err
	}
	c.resumeClock()
	if err := c.reserve.open(); err != nil {
		return err
	}
	if err := c.beginEpochs(s); err != nil {
		return err
	}
	if !(plant.Enabled && plant.Is(plant.RunNotRewritten)) {
		if err := s.recovery.Harden(); err != nil {
			return fmt.Errorf("make the journal durable: %w", err)
		}
		if pos, dropped := s.recovery.Dropped(); dropped {
			c.event(Event{Kind: storage.EventRunDropped, File: filepath.Join(c.dir, wal.JournalFile), From: pos})
		}
	}
	kept := make([]topic.Partition, len(s.members))
	for i, m := range s.members {
		kept[i] = m.Partition
	}
	// Partitions of state topics that are not here still count: they determine which partition
	// an id belongs to.
	if !c.manifestLost {
		c.checkpoints.Keep(kept, slices.Concat(s.future, c.checkpoints.StatePartitions()))
	}
	if err := c.recoverAll(s); err != nil {
		return err
	}
	if err := c.recordPoints(c.background, c.all(), false); err != nil {
		return fmt.Errorf("write the checkpoints: %w", err)
	}
	if err := c.proveStates(s); err != nil {
		return err
	}
	if s.changed {
		if err := c.commit(s.manifest); err != nil {
			return err
		}
	}
	c.manifest = s.manifest
	if s.recovery != nil {
		if err := c.endRecovery(s.recovery); err != nil {
			return err
		}
	}
	if err := c.finishDeletions(""); err != nil {
		return err
	}
	if err := c.hideSecrets(); err != nil {
		return err
	}
	c.reserve.Regain()
	c.catchUp(func(l *log.Log) bool { return !own(l).Behind() })
	c.behind.Store(slices.ContainsFunc(c.serving(), isBehind))
	return errors.Join(c.noteBoot(), c.member.start())
}

// recoverAll recovers the logs in parallel.
func (c *Catalog) recoverAll(s *survey) error {
	list := c.all()
	c.deferSyncs(s, list)
	c.writePieces(list)
	bar := c.progress("recover", len(list))
	return inParallel(len(list), c.o.Parallelism, func(i int) error {
		defer bar.step()
		p := list[i]
		if p.log == nil {
			return nil
		}
		if _, err := p.log.Recover(context.Background()); err != nil {
			if !datadir.ConcernsFile(err) && !errors.Is(err, log.ErrCorrupt) {
				return err
			}
			// This partition stays as after a crash during its recovery; the others serve.
			err = errors.Join(datadir.Unusable(p.Partition, err), own(p.log).Abandon())
			c.mu.Lock()
			c.placeLocked(&partition{Partition: p.Partition, err: err})
			c.mu.Unlock()
			return nil
		}
		c.checkpoints.Set(p.Partition, p.log.Points())
		if bar.due() {
			return c.checkpoints.Write(c.background, false)
		}
		return nil
	})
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

// reportRefused reports the partitions that are not served.
func (c *Catalog) reportRefused() {
	for _, p := range c.all() {
		if p.err != nil {
			c.event(Event{Kind: storage.EventPartitionRefused, Partition: p.Partition, Err: p.err})
		}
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

// forever is longer than every expiration.
const forever = 100 * 365 * 24 * time.Hour

// Recover opens a data directory and closes it, which rebuilds everything that can be derived.
// Nothing expires.
func Recover(ctx context.Context, o Options) error {
	o.ReadOnly, o.AcceptForeign, o.RetentionInterval, o.ProducerExpiration = false, false, forever, forever
	c, err := Open(o)
	if err != nil {
		return err
	}
	return c.Close(ctx)
}
