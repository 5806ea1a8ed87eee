package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/cleaner"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/hook"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// Catalog is an open data directory.
type Catalog struct {
	lookups atomic.Int64 // calls of Partition

	// Set by Open.
	o            Options
	fs           vfs.FS
	dir          string
	lock         *datadir.Lock // nil if read-only
	checkpoints  *datadir.Checkpoints
	workers      *log.Workers // nil if read-only
	backing      *backing     // nil if read-only or direct
	member       *Member      // nil in a plain store
	reserve      *reserve     // nil if read-only
	cleaner      *cleaner.Cleaner
	eraser       *eraser
	full         chan struct{} // half of the journal is full
	drained      atomic.Bool   // Close has flushed the journal, and no half is freed any more
	behind       atomic.Bool   // recovery may have left syncs
	background   context.Context
	stop         context.CancelFunc // ends background
	loop         sync.WaitGroup     // the maintenance loop
	found        datadir.Dir        // as Open read it
	unseen       bool               // some logs were not opened, and may be unclean
	manifestLost bool               // of a member; its partitions are not opened, and keep their points
	node         bool               // the directory belongs to a Kafka node, or has one of its topics
	cluster      map[string]int32   // partitions of each topic according to the cluster's metadata; nil: not known
	maintained   maintenance        // used by the maintenance loop only
	spanSaved    int64              // Clock.Since in ClockFile; used by the maintenance loop only
	savedAt      int64              // ms, when ClockFile was written
	recovery     *wal.Recovery      // set while Open recovers
	ended        chan struct{}      // closed at the end of close; then closeErr is set
	closeErr     error

	changeMu sync.Mutex // held during a change of topics or partitions, also over I/O
	// Guarded by changeMu.
	manifest *datadir.Manifest // as it is durable, or will be once inDoubt is false
	epochs   leaderepoch.Table // as it is durable

	shortened sync.Map // log ends by topic.Partition; see TakeShortened

	texts   datadir.TopicTexts // of the topics in it
	inDoubt atomic.Bool        // a write of the manifest failed, and the file may differ. Also read without the lock

	// freeMu is held to free half of the journal and to change the rescue file, which freeing
	// reads. It is locked after changeMu.
	freeMu sync.Mutex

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

// JournalFlushes returns how often the commit journal was written and synced.
func (c *Catalog) JournalFlushes() int64 {
	if c.backing == nil {
		return 0
	}
	j := c.journal()
	if j == nil {
		return 0
	}
	return j.Stats().Runs
}

// closeGrace is how long Close waits after the end of its context: enough to close the files
// of logs that are left as after a crash.
const closeGrace = 200 * time.Millisecond

// Close closes every log and leaves a directory that opens without recovery, here and in
// Kafka. If ctx ends first, the remaining logs are left as after a crash, and Close returns
// the error of ctx. If a call of the file system or a change of topics hangs, Close returns
// without waiting for it; the directory stays locked and its files open until that call ends
// and the rest is done. A second Close waits for the first one, until its own ctx ends, and
// does nothing else.
func (c *Catalog) Close(ctx context.Context) error {
	c.mu.Lock()
	again := c.closed.Swap(true)
	c.mu.Unlock()
	if c.o.Manual { // on this goroutine, so that simulations are deterministic
		if again {
			return nil
		}
		return c.close(ctx)
	}
	if !again {
		go func() { // ends after the last call of the file system
			c.closeErr = c.close(ctx)
			close(c.ended)
		}()
	}
	if !c.awaitEnd(ctx) {
		return fmt.Errorf("close data directory %s: %w: a call of the file system is still under way, and the directory locked until it ends", c.dir, ctx.Err())
	}
	if again {
		return nil
	}
	return c.closeErr
}

// Dir returns the absolute path of the data directory.
func (c *Catalog) Dir() string { return c.dir }

// Background returns the context of background work. It ends when Close begins.
func (c *Catalog) Background() context.Context { return c.background }

// awaitEnd waits until close has ended. It returns false if ctx ended more than closeGrace
// before.
func (c *Catalog) awaitEnd(ctx context.Context) bool {
	select {
	case <-c.ended:
		return true
	case <-ctx.Done():
	}
	grace := time.NewTimer(closeGrace)
	defer grace.Stop()
	select {
	case <-c.ended:
		return true
	case <-grace.C:
		return false
	}
}

// close does the work of the first Close.
func (c *Catalog) close(ctx context.Context) error {
	c.stopAppends(c.all())
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	c.stop()
	c.loop.Wait()
	c.cleaner.Wait()
	spent := c.reserve.close() // first: the next steps may need the space
	doubt := c.endChanges(ctx)
	list := c.all()
	settled := c.member.drained(ctx, c.flushJournal(ctx, list))
	if c.workers != nil {
		c.workers.Close()
	}
	c.settleTogether(ctx, list)
	err := inParallel(len(list), c.o.Parallelism, func(i int) error { return c.closeLog(ctx, list[i]) })
	if c.o.ReadOnly {
		return err
	}
	err = errors.Join(err, spent, settled, doubt)
	c.member.closed(err)
	whole := err == nil && !c.member.isBroken() && !c.unseen && !c.deletionInPlace() && !slices.ContainsFunc(list, func(p *partition) bool { return p.err != nil && !p.missing })
	if e := c.checkpoints.Write(context.WithoutCancel(ctx), true); e != nil {
		err = errors.Join(err, fmt.Errorf("write the checkpoints of %s: %w", c.dir, e))
	}
	c.closeClock()
	if c.backing != nil {
		err = errors.Join(err, c.backing.end(err == nil))
	}
	if whole && err == nil {
		err = wal.RemoveRescue(c.fs, c.dir)
	}
	if whole && err == nil {
		if e := c.markClean(); e != nil {
			err = fmt.Errorf("write the clean mark of %s: %w", c.dir, e)
		}
	}
	return errors.Join(err, c.lock.Release())
}

// endChanges resolves changes that are in doubt and tries pending deletions again. It returns
// an error if a change stays in doubt.
func (c *Catalog) endChanges(ctx context.Context) error {
	if c.o.ReadOnly {
		return nil
	}
	if err := c.resolveDoubt(); err != nil {
		for _, p := range c.leaving {
			_ = own(p.log).Abandon() // what it has in memory stays, as after a crash
		}
		return err
	}
	if ctx.Err() == nil {
		_ = c.finishDeletions("") // reports errors as events
	}
	return nil
}

// stopAppends makes all later appends fail, and waits for those that have begun.
func (c *Catalog) stopAppends(list []*partition) {
	_ = inParallel(len(list), c.o.Parallelism, func(i int) error {
		if list[i].log != nil {
			own(list[i].log).StopAppends()
		}
		return nil
	})
}

// flushJournal stops appends and flushes the journal.
func (c *Catalog) flushJournal(ctx context.Context, list []*partition) error {
	j := c.journal()
	if j == nil {
		return nil
	}
	c.stopAppends(list) // also of partitions created since
	err := c.drainJournal(ctx, j)
	// The logs are closed next and make no checkpoints any more.
	c.drained.Store(true)
	return err
}

// drainJournal flushes everything that is queued in the journal, and makes the checkpoints
// that free it if it is full.
func (c *Catalog) drainJournal(ctx context.Context, j *wal.Journal) error {
	for !j.IsFlushed() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if j.TryFlush() {
			continue
		}
		if err := errors.Join(j.Err(), c.freeJournal(context.WithoutCancel(ctx))); err != nil {
			j.Block() // otherwise waiters for room in it might wait for ever
			return err
		}
		if j.IsStuck() {
			return fmt.Errorf("write the journal: %w", log.ErrNoSpace)
		}
		runtime.Gosched() // there may be a flusher
	}
	return nil
}

// closeLog closes one log and records its points.
func (c *Catalog) closeLog(ctx context.Context, p *partition) error {
	if p.log == nil || c.o.ReadOnly || c.member.isBroken() {
		return p.abandon()
	}
	if err := ctx.Err(); err != nil {
		return errors.Join(fmt.Errorf("close %s: %w", p.Partition, err), own(p.log).Abandon())
	}
	points, err := own(p.log).Close(ctx)
	if err != nil {
		return fmt.Errorf("close %s: %w", p.Partition, err)
	}
	c.checkpoints.Set(p.Partition, points)
	return nil
}

// markClean writes Kafka's mark of a clean stop, after everything else is durable. It keeps
// the broker epoch of the mark that Open found, since the logs still have everything that the
// broker had.
func (c *Catalog) markClean() error {
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	mark := checkpoint.CleanShutdown{BrokerEpoch: c.found.BrokerEpoch}
	return vfs.Replace(c.fs, filepath.Join(c.dir, checkpoint.CleanShutdownFile), checkpoint.AppendCleanShutdown(nil, mark))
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

// inParallel calls do for 0 to n-1, at most limit at a time, and joins the errors.
func inParallel(n, limit int, do func(i int) error) error {
	var errs errorList
	if limit == 1 { // on this goroutine, so that simulations are deterministic
		for i := range n {
			errs.add(do(i))
		}
		return errs.join()
	}
	var group sync.WaitGroup
	var next atomic.Int64
	var mu sync.Mutex
	for range min(n, limit) {
		group.Go(func() { // ends when nothing is left
			for {
				i := int(next.Add(1) - 1)
				if i >= n {
					return
				}
				if err := do(i); err != nil {
					mu.Lock()
					errs.add(err)
					mu.Unlock()
				}
			}
		})
	}
	group.Wait()
	return errs.join()
}
