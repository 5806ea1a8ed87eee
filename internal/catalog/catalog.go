package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/cleaner"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/hook"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// Catalog is an open data directory.
type Catalog struct {
	lookups atomic.Int64 // calls of Partition

	// Set by Open.
	o          Options
	fs         vfs.FS
	dir        string
	lock       *datadir.Lock // nil if read-only
	background context.Context
	stop       context.CancelFunc // ends background
	loop       sync.WaitGroup     // the goroutines of the background work

	// The parts that have state of their own. Open sets them.
	checkpoints *datadir.Checkpoints
	workers     *log.Workers // nil if read-only
	backing     *backing     // nil if read-only or direct
	member      *Member      // nil in a plain store
	reserve     *reserve     // nil if read-only
	space       *journalSpace
	deferred    *deferredSyncs
	cleaner     *cleaner.Cleaner
	eraser      *eraser
	clock       *clockFile
	boot        *bootFile
	epochs      *leaderEpochs
	shutdown    *shutdown

	// What startup has found.
	found        datadir.Dir      // as it was read
	unseen       bool             // some logs were not opened, and may be unclean
	manifestLost bool             // of a cluster node; its partitions are not opened, and keep their points
	node         bool             // the directory belongs to a Kafka node, or has one of its topics
	cluster      map[string]int32 // partitions of each topic according to the cluster's metadata; nil: not known

	changeMu sync.Mutex // held during a change of topics or partitions, also over I/O
	// Guarded by changeMu.
	manifest *datadir.Manifest // as it is durable, or will be once inDoubt is false

	texts   datadir.TopicTexts // of the topics in it
	inDoubt atomic.Bool        // a write of the manifest failed, and the file may differ. Also read without the lock

	partitionMap partitionMap // look-up of partitions without a lock
	closed       atomic.Bool  // written under mu

	mu sync.RWMutex // only the lock of checkpoints is locked after it
	// Guarded by mu. The values are never modified, only replaced.
	topics     map[string]datadir.Topic
	names      map[checkpoint.TopicID]string // of the topics that have an id
	properties map[string]string             // of the manifest
	partitions map[topic.Partition]*partition
	leaving    []*partition // logs of topics whose deletion is not certain yet: they take no appends. Changed with changeMu held too
	retired    log.Metrics  // counters of logs that were closed
}

// partition is a partition with its open log, or with the reason why it has none.
type partition struct {
	topic.Partition
	log     *log.Log // nil if the partition does not serve
	err     error    // why it does not serve
	around  *log.Log // for reading what is not damaged; nil if nothing is damaged or nothing can be read
	visible int64    // the high watermark of the log that Reopen has closed
	missing bool     // the directory is gone, and no file has anything of the partition
}

// Partition returns the open log of a partition. Errors: ErrUnknownPartition; the error with
// which the partition was refused at opening (*log.CorruptionError, batch.ErrLegacyMagic,
// ErrPartitionMissing); log.ErrClosed. With a *log.CorruptionError it may also return a log,
// which is read-only and has what is not damaged.
func (c *Catalog) Partition(tp topic.Partition) (*log.Log, error) {
	if invariant.Enabled {
		c.lookups.Add(1)
	}
	p := c.partitionMap.find(tp)
	switch {
	case c.closed.Load():
		return nil, log.ErrClosed
	case p == nil:
		return nil, fmt.Errorf("%w: %s", ErrUnknownPartition, tp)
	}
	if p.log == nil {
		return p.around, p.err
	}
	return p.log, nil
}

// Lookups returns how often Partition was called. It only counts with the build tag
// invariants.
func (c *Catalog) Lookups() int64 { return c.lookups.Load() }

// own returns the owner's methods of a log, which only its store may call.
var own = hook.Log

// Width returns how many partitions of a topic are in this directory, 0 if there is no such
// topic. Like Nth it takes no lock and allocates nothing.
func (c *Catalog) Width(name string) int { return len(c.partitionMap.of(name)) }

// Nth returns the partition of a topic that n others precede, of those in this directory. It
// returns false if there are not so many.
func (c *Catalog) Nth(name string, n int) (topic.Partition, bool) {
	list := c.partitionMap.of(name)
	if n < 0 || n >= len(list) {
		return topic.Partition{}, false
	}
	return list[n].Partition, true
}

// Total returns how many partitions a topic has, including those in other directories; 0 if
// there is no such topic.
func (c *Catalog) Total(name string) int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return int(c.topics[name].Partitions)
}

// placeLocked adds partitions, or replaces those with the same name.
func (c *Catalog) placeLocked(list ...*partition) {
	for _, p := range list {
		c.partitions[p.Partition] = p
	}
	c.member.stamp(list)
	c.partitionMap.place(list...)
}

// all returns the partitions, in order.
func (c *Catalog) all() []*partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.allLocked()
}

func (c *Catalog) allLocked() []*partition {
	list := make([]*partition, 0, len(c.partitions))
	for _, p := range c.partitions {
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b *partition) int { return a.Compare(b.Partition) })
	return list
}

// Each calls do for every partition, in order, with its log or the error with which it was
// refused.
func (c *Catalog) Each(do func(tp topic.Partition, l *log.Log, err error)) {
	for _, p := range c.all() {
		do(p.Partition, p.log, p.err)
	}
}

// Topics returns all topics, by name.
func (c *Catalog) Topics() []TopicInfo {
	c.mu.RLock()
	topics := make([]TopicInfo, 0, len(c.topics))
	for _, t := range c.topics {
		topics = append(topics, c.infoLocked(t))
	}
	c.mu.RUnlock()
	slices.SortFunc(topics, func(a, b TopicInfo) int { return strings.Compare(a.Name, b.Name) })
	return topics
}

// TopicCount returns the number of topics.
func (c *Catalog) TopicCount() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.topics)
}

// Strongest returns the strongest level of any topic that has one of its own, or
// DurabilityDefault.
func (c *Catalog) Strongest() (level log.Durability) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, t := range c.topics {
		if t.Config != nil {
			level = max(level, t.Config.Durability)
		}
	}
	return level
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

// current reports whether p has not been replaced or deleted.
func (c *Catalog) current(p *partition) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.partitions[p.Partition] == p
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

// abandon closes the log of a partition without writing anything.
func (p *partition) abandon() error {
	switch {
	case p.log != nil:
		return own(p.log).Abandon()
	case p.around != nil:
		return own(p.around).Abandon()
	}
	return nil
}

// serving returns the partitions that take appends. A failed one gets no maintenance until it
// is reopened.
func (c *Catalog) serving() []*partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	list := make([]*partition, 0, len(c.partitions))
	for _, p := range c.partitions {
		if p.log != nil && p.log.Failed() == nil {
			list = append(list, p)
		}
	}
	return list
}

// byKey returns the partition with a key, or nil.
func (c *Catalog) byKey(key wal.Key) *partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	name := c.names[key.Topic]
	if name == "" && len(c.names) < len(c.topics) { // old topics of Kafka have no id
		for _, t := range c.topics {
			if datadir.WALTopicID(t.Name, t.ID) == key.Topic {
				name = t.Name
			}
		}
	}
	if list := c.partitionMap.of(name); key.Partition >= 0 && int(key.Partition) < len(list) {
		return list[key.Partition]
	}
	return nil
}

func (c *Catalog) keyOf(tp topic.Partition) wal.Key {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return wal.Key{Topic: datadir.WALTopicID(tp.Topic, c.topics[tp.Topic].ID), Partition: tp.Index}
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

// Background returns the context of background work. It ends when Close begins.
func (c *Catalog) Background() context.Context { return c.background }
