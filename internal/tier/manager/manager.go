// Package manager does the background work of tiered storage. It claims a prefix of the bucket, uploads
// sealed segments, applies both retentions, has restore points written, and deletes what no store needs.
//
// A segment goes through these steps, and a crash after any of them loses nothing:
//
//	upload    its objects are put and read back; without a record they are orphans
//	record    the state topic has it durably
//	release   local retention has expired; the objects are checked again, and that is recorded
//	remove    each node checks the objects below the released offset, and removes its local segments
//	retire    the log start has passed it, or a user has deleted its topic
//	delete    the delay is over, and no restore point and no other store needs it
//
// Each kind of work is a task with a goroutine of its own, so that a request that hangs delays no other
// kind. Only the check and the removal run on followers. No task holds a lock of the store during a request.
//
// Uploads use up to three more goroutines, and slow releases up to eight. The locks are taken in this order, before
// all locks of the store: that of a task, claimant.mu, recorder.mu. Only the first two are held during a request.
package manager

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
)

// Options configure a Manager. The durations have no defaults.
type Options struct {
	Store   Store
	Cluster Cluster // nil in a single store
	Table   *tier.Table
	Bucket  bucket.Bucket // nil: only retention runs
	Dir     string        // the data directory
	FS      vfs.FS        // of the data directory
	Clock   *clock.Clock
	// Supported returns an error if the cluster cannot use a bucket yet.
	Supported func() error

	Interval          time.Duration // of uploads and retention
	PointInterval     time.Duration // of restore points; negative: none are written
	DeleteDelay       time.Duration
	RetentionInterval time.Duration // local retention seals an active segment at most this often
	AcceptIncomplete  bool          // see oncelog.TierOptions
	BytesPerSecond    int64         // of all puts; 0: no limit
	StateRecords      int           // that trimming leaves in the state topic
	Manual            bool          // start no goroutine, and repeat no request
	// CacheBytes is the size of the cache for reads, or 0 for the default. See CheckMemory.
	CacheBytes int64
}

// Manager manages the bucket of one open data directory, in both roles of a cluster node. It is safe for
// concurrent use.
type Manager struct {
	// Set by New.
	o       Options
	bucket  bucket.Bucket // nil if there is none
	owner   claimant
	state   recorder
	sweeper sweeper
	tasks   []*task
	began   time.Time

	points atomic.Pointer[tier.Points] // set by Lead
	// verified has, by tier.Key, the offset below which this node has found the released segments in its bucket.
	verified sync.Map
	// followed is the history that the cluster had when checkUnproved last passed, or 0.
	followed atomic.Uint64

	uploads, uploadedBytes, deleted, failures atomic.Int64
}

// New returns a manager. It does no I/O and starts no goroutine.
func New(o Options) *Manager {
	m := &Manager{o: o, began: o.Clock.Time()}
	m.owner.m, m.owner.mu, m.state.m, m.state.mu = m, newLock(), m, newLock()
	m.sweeper.m, m.sweeper.setbacks = m, setbacks{}
	if o.Bucket != nil {
		m.bucket = newPatientBucket(o.Bucket, o.BytesPerSecond, o.Manual)
	}
	m.tasks = m.newTasks()
	for _, t := range m.tasks {
		m.prepare(t)
	}
	return m
}

// newTasks returns the tasks in the order of a round.
func (m *Manager) newTasks() []*task {
	o := &m.o
	retain := &task{what: "apply retention", interval: o.Interval, run: (&retainer{m: m}).run}
	if o.Bucket == nil {
		return []*task{retain}
	}
	return []*task{
		{what: "claim the prefix", interval: m.claimInterval(), run: m.owner.renew},
		{what: "upload segments", interval: o.Interval, run: (&uploader{m, setbacks{}}).run, progress: &m.uploads},
		m.releaseTask("release local segments", true),
		m.releaseTask("remove local segments", false),
		retain,
		m.pointTask(),
		{what: "compare its segments with the bucket", interval: o.Interval, run: m.sweeper.run},
		{what: "delete objects", interval: o.Interval, run: (&deleter{m, setbacks{}, map[tier.Name]int{}}).run, progress: &m.deleted},
	}
}

// claimInterval returns how often a node looks at the claims. A copy of the store must be noticed long before it
// may delete anything.
func (m *Manager) claimInterval() time.Duration {
	return min(time.Minute, max(m.o.DeleteDelay/4, time.Millisecond))
}

// Claim claims the prefix of the bucket, unless that is done. Errors: ErrOwner, those of the bucket.
func (m *Manager) Claim(ctx context.Context) error {
	_, err := m.owner.session(ctx)
	return err
}

// Start starts the goroutines for a leader or a follower. They end with ctx.
func (m *Manager) Start(ctx context.Context, leads bool, group *sync.WaitGroup) {
	for _, t := range m.tasks {
		if leads != t.follows {
			work.Tasks{&t.Task}.Start(ctx, group)
		}
	}
}

// Round runs each task of a leader or a follower once, and returns their errors. Without force it skips the
// tasks that wait after a failure.
func (m *Manager) Round(ctx context.Context, leads, force bool) error {
	var errs []error
	for _, t := range m.tasks {
		if leads == t.follows || !force && t.waits(m.o.Clock.Time()) {
			continue
		}
		if err := t.runAll(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", t.what, err))
		}
	}
	return errors.Join(append(errs, m.lacksBucket())...)
}

// partition is a partition that takes appends, with what its topic says about tiering.
type partition struct {
	log    *log.Log
	key    tier.Key
	config *catalog.TopicConfig
	tiered bool // now or earlier
}

// partitions returns the available partitions that use or have used a remote store, in order.
func (m *Manager) partitions() (list []partition) {
	c := m.o.Store
	for _, t := range c.Topics() {
		// A topic whose manifest was rebuilt has lost its mark, and counts as foreign.
		if !t.Tiered && !t.Foreign {
			continue
		}
		for _, index := range t.Partitions {
			l, err := c.Partition(storage.TopicPartition{Topic: t.Name, Index: index})
			if err != nil || l.Failed() != nil || owner.Inside(l).TopicID() != t.MemoryID() {
				continue
			}
			if t.Tiered || owner.Inside(l).LocalStart() > l.Frontiers().LogStart {
				list = append(list, partition{l, tier.KeyOf(l), &t.Config, t.Tiered})
			}
		}
	}
	return list
}

// each calls do for the partitions. It goes on after the error of a partition, and stops at any other.
func (m *Manager) each(ctx context.Context, do func(partition) error) error {
	var errs partitionErrors
	for _, p := range m.partitions() {
		if err := errs.add(p.log.Partition(), errors.Join(ctx.Err(), do(p))); err != nil {
			return err
		}
	}
	return errs.result()
}

// now returns the time in ms.
func (m *Manager) now() int64 { return max(m.o.Clock.Time().UnixMilli(), 1) }
