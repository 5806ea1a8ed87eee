package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/cleaner"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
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

// warnReplicated reports partitions of this directory that have replicas on other brokers,
// according to Kafka's metadata, if that is here. Kafka compares replicas by offset and leader
// epoch, and does not notice records that only one of them has.
func (c *Catalog) warnReplicated() {
	if c.member != nil {
		return
	}
	e := Event{Kind: storage.EventReplicated, File: filepath.Join(c.metadataDir(), kraft.Dir)}
	list, err := kraft.ReadReplicated(c.fs, c.metadataDir())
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
func (c *Catalog) reportRefused() {
	for _, p := range c.all() {
		if p.err != nil {
			c.event(Event{Kind: storage.EventPartitionRefused, Partition: p.Partition, Err: p.err})
		}
	}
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
