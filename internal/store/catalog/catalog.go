package catalog

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/eventlog"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Catalog is an open data directory.
type Catalog struct {
	registry

	// Set by Open.
	o          Options
	fs         vfs.FS
	dir        string
	lock       *datadir.Lock // nil if read-only
	background context.Context
	stop       context.CancelFunc // ends background
	tasks      tasks
	loop       sync.WaitGroup // the goroutines of the background work

	// The parts that have state of their own. Open sets them.
	checkpoints *datadir.Checkpoints
	workers     *log.Workers // nil if read-only
	backing     *backing     // nil if read-only or direct
	member      *Member      // nil in a plain store
	reserve     *reserve     // nil if read-only
	space       *journalSpace
	deferred    *deferredSyncs // nil if read-only
	compaction  *compaction
	cleaner     *cleaner.Cleaner
	eraser      *eraser
	clock       *clockFile
	boot        *bootFile
	epochs      *leaderEpochs
	shutdown    *shutdown
	path        pathWatch

	usedIDs   producerstate.UsedIDs // the producer ids in the logs
	producers producerstate.Limit   // counts their entries

	// What startup has found.
	found        datadir.Dir      // as it was read
	unseen       bool             // some logs were not opened, and may be unclean
	manifestLost bool             // of a cluster node; its partitions are not opened, and keep their points
	node         bool             // the directory belongs to a Kafka node, or has one of its topics
	cluster      map[string]int32 // partitions of each topic according to the cluster's metadata; nil: not known

	changeMu sync.Mutex // held during a change of topics or partitions, also over I/O
	// Guarded by changeMu.
	manifest *datadir.Manifest // as it is durable, or will be once inDoubt is false
	// undone has, from last to first, the partitions whose addition was taken back and whose directories may be left.
	undone []topic.Partition

	texts   datadir.TopicTexts // of the topics in it
	inDoubt atomic.Bool        // a write of the manifest failed, and the file may differ. Also read without the lock
}

// Dir returns the absolute path of the data directory.
func (c *Catalog) Dir() string { return c.dir }

// FS returns the file system of the directory. It refuses changes once the directory has been moved or removed.
func (c *Catalog) FS() vfs.FS { return c.o.Log.FS }

// Background returns the context of background work. It ends when Close begins.
func (c *Catalog) Background() context.Context { return c.background }

// Sync returns once everything that was appended before the call is on the device. It skips
// partitions that were refused at opening and those that are deleted during the call. For a
// failed partition it returns the error.
func (c *Catalog) Sync(ctx context.Context) error {
	if c.o.ReadOnly {
		return log.ErrReadOnly
	}
	list := c.all()
	return inParallel(len(list), c.o.Parallelism, func(i int) error {
		if list[i].log == nil {
			return nil
		}
		err := list[i].log.Sync(ctx)
		if errors.Is(err, log.ErrClosed) && !c.current(list[i]) {
			return nil // deleted, or opened again, which synced it
		}
		return err
	})
}

// syncParallelism is how many logs are synced at the same time. It does not depend on the number
// of processors, because the device combines the flushes that wait for it.
const syncParallelism = 32

// SyncLogs waits until everything that was appended to the logs before the call is on the device.
func (c *Catalog) SyncLogs(ctx context.Context, logs []*log.Log) error {
	limit := withinDescriptors(syncParallelism)
	if c.o.Parallelism == 1 || len(logs) == 1 {
		limit = 1
	}
	return inParallel(len(logs), limit, func(i int) error { return logs[i].Sync(ctx) })
}

// place adds partitions, or replaces those with the same name.
func (c *Catalog) place(list ...*partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.placeLocked(list...)
}

// placeLocked is place with mu held.
func (c *Catalog) placeLocked(list ...*partition) {
	for _, p := range list {
		p.reportIDs(&c.usedIDs)
		if p.log != nil {
			owner.Inside(p.log).LimitProducers(&c.producers)
		}
		if c.member == nil {
			p.succeed(c.partitions[p.Partition])
		} else {
			p.succeed(nil)
		}
		c.partitions[p.Partition] = p
	}
	c.member.stamp(list)
	c.partitionMap.place(list...)
}

// Event is something that an operator or the embedding program may want to know.
type Event = storage.Event

// logEvent passes on an event of a log, which has already written it to the logger.
func (c *Catalog) logEvent(e log.Event) {
	if c.member != nil && e.Kind == log.EventLatched { // opening again cuts the log, and its entries are applied again
		_ = c.member.fail(e.Err)
	}
	if c.o.Events != nil {
		c.o.Events(e)
	}
}

// Report reports an event on behalf of a package that uses the catalog.
func (c *Catalog) Report(e Event) { c.event(e) }

// event calls Options.Events and writes to the logger. The caller may hold no lock except
// changeMu.
func (c *Catalog) event(e Event) {
	eventlog.Write(c.o.Log.Logger, e)
	if c.o.Events != nil {
		c.o.Events(e)
	}
	// The cleaner and retention read segments without Log.Read.
	if (e.Kind == storage.EventCompactionFailed || e.Kind == storage.EventMaintenanceFailed) && e.Partition.Topic != "" {
		c.member.ReadFailed(e.Partition, e.Err)
	}
}

// anyLog has the operations of package log that concern several logs.
var anyLog = owner.Inside((*log.Log)(nil))
