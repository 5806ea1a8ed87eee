package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// startup is one call of Open. It has the state that the catalog does not need once it is open.
type startup struct {
	c        *Catalog
	anchor   *vfs.Anchor // is part of every file system of the catalog
	madeDir  bool        // the directory did not exist before
	suspects suspects    // the damage that the reads so far have found
	survey               // the result of the last read
}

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
	anchor := vfs.NewAnchor(o.Log.FS)
	o.Log.FS = anchor
	if files := o.Files; files != nil {
		o.Log.FS = &vfs.Retry{FS: o.Log.FS, Relieve: files.Relieve}
	}
	s := &startup{c: newCatalog(o), anchor: anchor, suspects: suspects{}}
	if err := s.run(); err != nil {
		s.c.stop()
		return nil, fmt.Errorf("open data directory %s: %w%s", o.Dir, err, s.advice(err))
	}
	return s.c, nil
}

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

// forever is longer than every expiration.
const forever = 100 * 365 * 24 * time.Hour

// newCatalog returns a catalog that has not touched its directory yet.
func newCatalog(o Options) *Catalog {
	c := &Catalog{o: o, fs: o.Log.FS, dir: o.Dir, texts: datadir.TopicTexts{}}
	c.space = newJournalSpace(c)
	c.shutdown = &shutdown{c: c, ended: make(chan struct{})}
	if o.Node.Member {
		c.member = newMember(c)
	}
	if !o.Direct && !o.ReadOnly {
		c.backing = newBacking(c)
	}
	c.compaction = &compaction{o: &c.o, registry: &c.registry, store: c}
	c.cleaner = cleaner.New(c.compaction, o.Clock, o.Compaction)
	c.eraser = newEraser(&c.o, &c.registry, c.cleaner, c)
	c.background, c.stop = context.WithCancel(context.Background())
	c.declareTasks()
	return c
}

// run locks, reads and recovers the directory, and starts the background work.
func (s *startup) run() (err error) {
	c := s.c
	if s.madeDir, err = findDir(c.fs, c.dir, c.o.ReadOnly); err == nil && !s.madeDir {
		err = s.refuseMember(nil)
	}
	if err != nil {
		return err
	}
	if !c.o.ReadOnly {
		if err := s.prepareWriting(); err != nil {
			return errors.Join(err, s.removeMadeDir())
		}
	}
	s.attachFiles()
	if err = s.readWithRetries(); err == nil && !c.o.ReadOnly {
		err = syncParent(c.fs, c.dir)
	}
	if err != nil {
		err = errors.Join(err, s.abandonAll(), s.survey.close())
		if c.lock != nil {
			err = errors.Join(err, c.lock.Undo())
		}
		return errors.Join(err, s.removeMadeDir())
	}
	c.compaction.checkpoints = c.checkpoints
	if c.o.ReadOnly {
		if err := s.proveStates(); err != nil {
			return errors.Join(err, s.abandonAll())
		}
		if c.found.Clean { // the table of a running store may be newer than the logs that were read
			loader{c: c, clean: true}.uploaded().checkAll()
		}
		s.reportRefused()
		return nil
	}
	if err := s.recover(); err != nil {
		return errors.Join(err, s.abandonAll(), s.recovery.Close(), c.lock.Release())
	}
	s.reportRefused()
	s.warnReplicated()
	c.warnVolatile()
	if !c.o.Manual {
		c.startTasks()
	}
	return nil
}

// prepareWriting locks the directory, and creates the workers and the reserve.
func (s *startup) prepareWriting() (err error) {
	c := s.c
	if c.lock, err = s.lockDir(); err != nil {
		return err
	}
	if err := s.anchor.Hold(filepath.Join(c.dir, datadir.LockFile)); err != nil {
		return errors.Join(err, c.lock.Undo())
	}
	c.path.declare(c, s.anchor)
	if c.o.Manual {
		c.workers = log.ManualWorkers()
	} else {
		c.workers = log.NewWorkers(workers)
		owner.Inside(c.workers).Throttle(c.o.CheckpointBytes, backlogLimit())
	}
	owner.Inside(c.workers).OnRemoval(c.eraser.request)
	c.deferred = &deferredSyncs{store: c, room: owner.Inside(c.workers).Room(), background: c.background}
	c.reserve = newReserve(&c.o, c.workers)
	owner.Inside(c.workers).Room().Keep(c.reserve)
	c.fs = c.reserve.withReserve()
	return nil
}

// attachFiles creates the owners of the small files at the root. It runs after prepareWriting, so that
// they can use the reserve on a full disk.
func (s *startup) attachFiles() {
	c, inCluster := s.c, s.c.member != nil
	c.clock = &clockFile{fs: c.fs, dir: c.dir, clock: c.o.Clock, inCluster: inCluster, report: c.event}
	c.boot = &bootFile{fs: c.fs, dir: c.dir, level: c.o.durability(), inCluster: inCluster, report: c.event}
	c.epochs = &leaderEpochs{o: &c.o, fs: c.fs, report: c.event}
}

// readWithRetries reads the directory. It reads again if another process may have changed the files
// meanwhile, and after it has set files aside for Options.AcceptForeign.
func (s *startup) readWithRetries() error {
	err := s.readConfirmed()
	for try := 1; err != nil && s.c.o.ReadOnly && mayBeRunning(err) && try < datadir.LiveTries; try++ {
		if err = s.abandonAll(); err == nil {
			err = s.readConfirmed()
		}
	}
	if !s.acceptsForeign(err) {
		return err
	}
	if err := errors.Join(s.abandonLogs(), s.survey.close()); err != nil {
		return err
	}
	if err := s.setFilesAside(); err != nil {
		return err
	}
	return s.read()
}

// removeMadeDir removes the directory if this startup created it.
func (s *startup) removeMadeDir() error {
	if !s.madeDir {
		return nil
	}
	return s.c.fs.Remove(s.c.dir)
}

// workers is how many goroutines seal segments.
const workers = 2

// abandonAll closes the files of a catalog that cannot be opened.
func (s *startup) abandonAll() error {
	if s.c.workers != nil {
		s.c.workers.Close()
	}
	err := s.abandonLogs()
	if s.c.backing != nil {
		err = errors.Join(err, s.c.backing.end(false))
	}
	return err
}

func (s *startup) abandonLogs() error {
	var err error
	for _, p := range s.c.all() {
		err = errors.Join(err, p.abandon())
	}
	return err
}

// lockDir locks the directory, unless its node has done that.
func (s *startup) lockDir() (*datadir.Lock, error) {
	c := s.c
	if lock := c.o.Node.Lock; lock != nil {
		return lock.Lent(), nil
	}
	return lockAndClose(c.fs, c.dir)
}

// refuseMember returns an error if a program opens the directory of a member as a plain store. m is
// its manifest, or nil if that was not read yet.
func (s *startup) refuseMember(m *datadir.Manifest) error {
	c := s.c
	if c.o.Node.Lock != nil || m != nil && !m.IsMember() {
		return nil
	}
	return datadir.RefuseMember(c.fs, c.dir, m, !c.o.ReadOnly)
}

// warnReplicated reports partitions of this directory that have replicas on other brokers,
// according to Kafka's metadata, if that is here. Kafka compares replicas by offset and leader
// epoch, and does not notice records that only one of them has.
func (s *startup) warnReplicated() {
	c := s.c
	if c.member != nil {
		return
	}
	e := Event{Kind: storage.EventReplicated, File: filepath.Join(c.o.metadataDir(), kraft.Dir)}
	list, err := kraft.ReadReplicated(c.fs, c.o.metadataDir())
	if err != nil {
		e.Err = fmt.Errorf("whether partitions have replicas on other brokers is not known: %w", err)
		c.event(e)
		return
	}
	list = slices.DeleteFunc(list, func(r kraft.Replicated) bool {
		_, err := c.Partition(r.Partition)
		return err != nil
	})
	if e.Count = len(list); e.Count == 0 {
		return
	}
	e.Err = fmt.Errorf("%d partitions have replicas on other brokers (%s has %d): records that are appended here are missing there, and Kafka does not notice; "+
		"write through the brokers, or reduce the topics to one replica first", e.Count, list[0].Partition, list[0].Replicas)
	c.event(e)
}

// reportRefused reports the partitions that are not served.
func (s *startup) reportRefused() {
	for _, p := range s.c.all() {
		if p.err != nil {
			s.c.event(Event{Kind: storage.EventPartitionRefused, Partition: p.Partition, Err: p.err})
		}
	}
}

// proveStates determines how many partitions the state topics that Kafka created have, and
// corrects numbers that an earlier startup stored.
func (s *startup) proveStates() error {
	c := s.c
	if s.manifest.IsMember() {
		return nil
	}
	hasForeign := slices.ContainsFunc(s.manifest.Topics, func(t datadir.Topic) bool { return t.Foreign })
	c.node = c.node || (hasForeign && !c.found.Own)
	for _, name := range [...]string{topic.ConsumerOffsets, topic.TransactionState, topic.ShareGroupState} {
		i, found := s.manifest.Find(name)
		if !found || !s.manifest.Topics[i].Foreign {
			continue
		}
		t := s.manifest.Topics[i]
		if t.Partitions, t.Assumed = s.countPartitions(t); t.Partitions == 0 {
			t.Partitions, t.Unproven = max(s.manifest.Topics[i].Partitions, 1), true
		}
		if stored := s.stored(t); name == topic.ConsumerOffsets && !t.Unproven && stored > 0 && stored != t.Partitions {
			t.Former = stored
		}
		if t != s.manifest.Topics[i] {
			s.manifest, s.changed = s.manifest.With(t), true
		}
	}
	c.setTopics(s.manifest)
	return nil
}

// countPartitions returns how many partitions a state topic has, or 0 if that is not known.
// assumed is set if others may be in another directory.
func (s *startup) countPartitions(t datadir.Topic) (total int32, assumed bool) {
	c := s.c
	if c.found.Own { // the store has created the topic, and has lost its manifest since
		return 1, false
	}
	if total := c.cluster[t.Name]; total > 0 {
		return total, false
	}
	found := c.StateTopic(t.Name)
	found.Total = s.stored(t)
	total, proven := statetopic.Count(found, c.checkpoints.StatePartitions(), func(tp topic.Partition) *log.Log { return c.partitionMap.find(tp).log })
	return total, !proven
}

// stored returns the number of partitions that an earlier startup stored, or 0.
func (s *startup) stored(t datadir.Topic) int32 {
	c := s.c
	if i, found := c.manifest.Find(t.Name); found && c.manifest.Topics[i].ID == t.ID {
		return c.manifest.Topics[i].Partitions
	}
	return 0
}

// advice returns what a user can do about the error of a startup.
func (s *startup) advice(err error) string {
	if r := s.c.reserve; r != nil && vfs.IsFull(err) {
		return r.advice(s.c.o.JournalBytes)
	}
	return datadir.Advice(err)
}
