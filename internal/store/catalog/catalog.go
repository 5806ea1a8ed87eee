package catalog

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/hook"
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

// own returns the owner's methods of a log, which only its store may call.
var own = hook.Log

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
			own(p.log).LimitProducers(&c.producers)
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

// CheckpointWrites returns how often the checkpoint files were written.
func (c *Catalog) CheckpointWrites() int64 {
	if c.checkpoints == nil {
		return 0
	}
	c.checkpoints.Mu.Lock()
	defer c.checkpoints.Mu.Unlock()
	return c.checkpoints.Writes
}

// JournalStats returns the counts of the commit journal, which are zero if it is not running.
func (c *Catalog) JournalStats() (stats wal.Stats) {
	if j := c.journal(); j != nil {
		stats = j.Stats()
	}
	return stats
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

// Dir returns the absolute path of the data directory.
func (c *Catalog) Dir() string { return c.dir }

// FS returns the file system of the directory. It refuses changes once the directory has been moved or removed.
func (c *Catalog) FS() vfs.FS { return c.o.Log.FS }

// Background returns the context of background work. It ends when Close begins.
func (c *Catalog) Background() context.Context { return c.background }
