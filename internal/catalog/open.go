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
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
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
	c := &Catalog{o: o, fs: o.Log.FS, dir: o.Dir, brokerEpoch: -1, topicsOf: clusterTopics(o.Log.FS, cmp.Or(o.MetadataDir, o.Dir)), full: make(chan struct{}, 1), ended: make(chan struct{}), texts: topicTexts{}}
	if !o.Direct && !o.ReadOnly {
		c.backing = newBacking(c)
	}
	c.background, c.stop = context.WithCancel(context.Background())
	if err := c.open(); err != nil {
		c.stop()
		return nil, fmt.Errorf("open data directory %s: %w%s", c.dir, err, advice(err))
	}
	return c, nil
}

func (c *Catalog) open() error {
	made, err := c.findDir()
	if err != nil {
		return err
	}
	if !c.o.ReadOnly {
		if c.lock, err = lockDir(c.fs, c.dir); err != nil {
			return errors.Join(err, c.unmake(made))
		}
		if c.o.Manual {
			c.workers = log.ManualWorkers()
		} else {
			c.workers = log.NewWorkers(workers)
		}
		c.reserve = c.newReserve()
		c.workers.Room().Keep(c.reserve)
		c.fs = c.reserve.withReserve()
	}
	survey, err := c.read()
	for try := 1; err != nil && c.o.ReadOnly && c.mayBeRunning(err) && try < loadTries; try++ {
		if err = c.abandonAll(); err == nil {
			survey, err = c.read()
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
			err = errors.Join(err, c.lock.undo())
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
		return errors.Join(err, c.abandonAll(), c.lock.release())
	}
	c.reportRefused()
	c.warnReplicated()
	if !c.o.Manual {
		c.tick(time.Now())
		c.loop.Go(c.maintain) // ends when background does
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
	marked   bool      // there is a clean mark
	loaded   bool      // recovery reads from memory, not from files
	manifest *manifest // as it should be
	changed  bool      // the file has something else
	members  []member
	future   []topic.Partition // to which Kafka is moving replicas; it continues after a restart
	recovery *wal.Recovery     // nil after a clean stop
	// restarted is set if the machine may have stopped while the store was open. Then standard is
	// the level that topics without one of their own had.
	restarted bool
	standard  log.Durability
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
	m, err := readManifest(c.fs, c.dir)
	if err != nil {
		return nil, err
	}
	if c.clean, err = c.readMark(); err != nil {
		return nil, err
	}
	if c.checkpoints, err = readCheckpoints(c.fs, c.dir, func(file string, err error) {
		c.noPoints = c.noPoints || filepath.Base(file) == checkpoint.RecoveryPointFile
		c.event(Event{Kind: EventCheckpointBad, File: file, Err: err})
	}); err != nil {
		return nil, err
	}
	if m.inUse.Journal && len(c.checkpoints.content[fileRecoveryPoint]) == 0 {
		c.noPoints = true
		c.event(Event{Kind: EventCheckpointBad, File: filepath.Join(c.dir, checkpoint.RecoveryPointFile), Err: errPointsLost})
	}
	c.checkpoints.replicated = c.o.Log.Replicated
	if err := c.readCluster(m); err != nil {
		return nil, err
	}
	dirs, future, err := listPartitions(c.fs, c.dir)
	if err != nil {
		return nil, err
	}
	if dirs, err = c.inspectAll(dirs); err != nil {
		return nil, err
	}
	c.manifest = m
	c.unseen = len(future) > 0 && !c.clean
	s := &survey{future: future, marked: c.clean}
	s.manifest, s.members = resolve(m, dirs)
	s.changed = !equalTopics(m, s.manifest)
	c.reportLeftOut(dirs, s.members)
	c.reportWrongIDs(s.manifest, dirs)
	// The clean mark is not valid while journal or mapped file are in use: another program
	// made it, which knew nothing of these files.
	if m.inUse != (inUse{}) {
		c.clean = false
	}
	if !c.clean {
		s.loaded = c.o.ReadOnly
		if !c.sameBoot() {
			s.restarted, s.standard = true, c.formerLevel(m)
			var lost bool
			s.manifest, lost = s.manifest.afterPowerLoss(s.standard)
			s.changed = s.changed || lost
		}
		if s.recovery, err = c.readRecovery(m.inUse.State); err != nil {
			return nil, err
		}
	}
	c.recovery = s.recovery
	if err := c.readEpochs(s.members); err != nil {
		return s, err
	}
	if err := c.loadAll(s); err != nil || !c.o.ReadOnly {
		return s, err
	}
	return s, errors.Join(c.beginEpochs(s), c.sameFiles(m))
}

// errPointsLost reports a missing file of recovery points, which is written before the journal
// is used.
var errPointsLost = errors.New("the file is missing or empty")

// readMark reports whether there is a clean mark.
func (c *Catalog) readMark() (bool, error) {
	b, err := vfs.ReadFile(c.fs, filepath.Join(c.dir, checkpoint.CleanShutdownFile), rootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// Its content may be damaged: that it exists is enough.
	if mark, err := checkpoint.ReadCleanShutdown(b); err == nil {
		c.brokerEpoch = mark.BrokerEpoch
	}
	return true, nil
}

// inspectAll inspects the directories. In a read-only opening it leaves out those that are
// deleted at the same time.
func (c *Catalog) inspectAll(dirs []directory) ([]directory, error) {
	gone := make([]bool, len(dirs))
	err := inParallel(len(dirs), c.o.Parallelism, func(i int) error {
		err := dirs[i].inspect(c.fs, c.dir)
		if c.o.ReadOnly && errors.Is(err, fs.ErrNotExist) {
			gone[i] = true
			return nil
		}
		if concernsFile(err) { // the error concerns one partition, which is refused
			dirs[i].segments, dirs[i].err = true, err
			return nil
		}
		return err
	})
	kept := dirs[:0]
	for i, d := range dirs {
		if !gone[i] {
			kept = append(kept, d)
		}
	}
	return kept, err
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

// loadTries is how often a log is loaded that another process changes at the same time.
const loadTries = 20

// load loads one log. It returns an error only if the whole directory cannot be opened; an
// error of the partition is in the result.
func (c *Catalog) load(m member) (*partition, error) {
	p := &partition{Partition: m.partition, err: m.err, missing: m.missing}
	if m.err != nil {
		return p, nil
	}
	if err := c.lostRescue(m); err != nil {
		p.around, p.err = c.readAround(m, c.clean, err)
		return p, nil
	}
	for try := 1; ; try++ {
		p.log, p.err = log.Load(c.logOptions(m, c.checkpoints.get(m.partition), c.clean))
		switch {
		case p.err == nil && c.o.ReadOnly && try < loadTries && p.log.LocalStart() > p.log.Frontiers().LogStart && c.changedMeanwhile(m.partition, log.ErrCorrupt):
			if p.err = own(p.log).Abandon(); p.err != nil { // retention moved the log start during the load
				return nil, p.err
			}
		case p.err == nil:
			return p, nil
		case c.o.ReadOnly && try < loadTries && c.changedMeanwhile(m.partition, p.err):
			continue
		case errors.Is(p.err, log.ErrCorrupt) || errors.Is(p.err, batch.ErrLegacyMagic):
			p.around, p.err = c.readAround(m, c.clean, repairable(c.dir, p.err))
			return p, nil
		case c.o.ReadOnly && errors.Is(p.err, fs.ErrNotExist):
			p.missing = true // its topic was deleted during the load
			return p, nil
		case concernsFile(p.err):
			p.err = unusable(m.partition, p.err)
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
	if !moved && !errors.Is(err, log.ErrCorrupt) {
		return false
	}
	now, e := readCheckpoints(c.fs, c.dir, func(string, error) {})
	if e != nil {
		return false
	}
	old, next := c.checkpoints.get(tp), now.points[tp]
	// A higher point is newer than the journal that was read, and than the other partitions.
	next.RecoveryPoint = min(next.RecoveryPoint, old.RecoveryPoint)
	c.checkpoints.add(tp, next)
	return moved || now.points[tp] != old
}

// logOptions returns the options for the log of a partition.
func (c *Catalog) logOptions(m member, points log.Points, clean bool) log.Options {
	o := c.o.Log
	o.Dir, o.Partition = filepath.Join(c.dir, m.partition.String()), m.partition
	o.Config = c.o.logConfig(m.partition.Topic, m.topic.config)
	o.Clean, o.Points, o.OwnOnly = clean, points, !m.topic.foreign && !m.topic.compacted
	cleaned := false
	o.CompactedTo, cleaned = c.checkpoints.cleaned[m.partition]
	// Kafka records a compaction at its end, in a file that it creates when it starts.
	kafkaWasLast := c.manifest.inUse == (inUse{}) && c.checkpoints.cleaned != nil
	o.Chained = !m.topic.foreign && !clean && !cleaned && !kafkaWasLast
	o.LocalOnly = points.Listed && !o.OwnOnly && localOnly(c.topicsOf)(m.partition.Topic)
	o.ReadOnly, o.Events, o.Owned, o.Store = c.o.ReadOnly, c.logEvent, true, owner.Store()
	o.TopicID = walTopicID(m.partition.Topic, m.topic.id)
	if !c.o.ReadOnly {
		c.mu.RLock()
		if before := c.partitions[m.partition]; before != nil && before.log != nil {
			o.Refusals = own(before.log).Refusals()
		}
		c.mu.RUnlock()
		o.Checkpoints, o.Workers = c.checkpoints, c.workers
		if c.backing != nil {
			o.Backing = c.backing
		}
	}
	if c.recovery != nil {
		recoverWith(&o, c.recovery, c.manifest.inUse, m.topic.durability(c.manifest.inUse.durability))
		// The journal has the end of a log only together with the recovery point: it no longer
		// has what was checkpointed.
		o.Journaled = o.Journaled && !c.noPoints
	}
	return o
}

// begin runs recovery. From here on the directory changes.
func (c *Catalog) begin(s *survey) error {
	if s.marked { // valid or not: the next opening might take it for valid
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
			c.event(Event{Kind: EventRunDropped, File: filepath.Join(c.dir, wal.JournalFile), From: pos})
		}
	}
	kept := make([]topic.Partition, len(s.members))
	for i, m := range s.members {
		kept[i] = m.partition
	}
	// Partitions of state topics that are not here still count: they determine which partition
	// an id belongs to.
	c.checkpoints.keep(kept, slices.Concat(s.future, c.checkpoints.statePartitions()))
	if err := c.recoverAll(); err != nil {
		return err
	}
	if err := c.checkpoints.write(c.background, false); err != nil {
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
		c.recovery = nil
		if err := c.endRecovery(s.recovery); err != nil {
			return err
		}
	}
	if err := c.finishDeletions(""); err != nil {
		return err
	}
	c.reserve.Regain()
	c.catchUp()
	return c.noteBoot()
}

// recoverAll recovers the logs in parallel.
func (c *Catalog) recoverAll() error {
	list := c.all()
	c.writePieces(list)
	bar := c.progress("recover", len(list))
	return inParallel(len(list), c.o.Parallelism, func(i int) error {
		defer bar.step()
		p := list[i]
		if p.log == nil {
			return nil
		}
		if _, err := p.log.Recover(c.background); err != nil {
			if !concernsFile(err) && !errors.Is(err, log.ErrCorrupt) {
				return err
			}
			// This partition stays as after a crash during its recovery; the others serve.
			err = errors.Join(unusable(p.Partition, err), own(p.log).Abandon())
			c.mu.Lock()
			c.placeLocked(&partition{Partition: p.Partition, err: err})
			c.mu.Unlock()
			return nil
		}
		c.checkpoints.set(p.Partition, p.log.Points())
		if bar.due() {
			return c.checkpoints.write(c.background, false)
		}
		return nil
	})
}

// reportLeftOut reports directories that cannot be inspected and are not in the manifest. They
// may be partitions, cleanly closed or not.
func (c *Catalog) reportLeftOut(dirs []directory, members []member) {
	for _, d := range dirs {
		known := func(m member) bool { return m.partition == d.partition }
		if d.err == nil || slices.ContainsFunc(members, known) {
			continue
		}
		c.unseen = true
		c.event(Event{Kind: EventPartitionRefused, Partition: d.partition,
			Err: fmt.Errorf("look into %s: %w; it is left out until the data directory is opened again", d.partition, d.err)})
	}
}

// reportRefused reports the partitions that are not served.
func (c *Catalog) reportRefused() {
	for _, p := range c.all() {
		if p.err != nil {
			c.event(Event{Kind: EventPartitionRefused, Partition: p.Partition, Err: p.err})
		}
	}
}

func compareNames(a, b string) int { return strings.Compare(a, b) }
