package oncelog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/fetcher"
	"github.com/oncelog/oncelog/internal/tier/logreader"
	"github.com/oncelog/oncelog/internal/tier/manager"
	"github.com/oncelog/oncelog/internal/tier/points"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
)

// TierOptions configure tiered storage: the sealed segments of topics with TopicConfig.Tiered, and
// restore points of the whole store, go to a bucket. See docs/how-to/tiering.md.
//
// A bucket that fails never stops appends or reads of local records. Metrics.Tier shows it.
type TierOptions struct {
	// Bucket belongs to this store and its copies, and to all nodes of a cluster alike. The first Open claims it. If
	// Bucket is nil, there is no tiered storage, and records that only a bucket has cannot be read. A store that has
	// had a bucket then warns, unless no topic is tiered and RestorePointInterval is negative.
	Bucket bucket.Bucket

	Interval             time.Duration // of uploads and of the retention of tiered topics; 0: 30 s
	UploadBytesPerSecond int64         // of segments and restore points together; 0: no limit
	// DeleteDelay is how long an object stays after the store has stopped using it, and how often the store compares
	// its segments with the listing of the bucket. A copy of the data directory that is started by mistake must be
	// noticed within that time. The default is 24 hours.
	DeleteDelay time.Duration
	// AcceptIncomplete lets the store start with an empty bucket or an old copy of its own, which it
	// otherwise refuses with ErrTierOwner. Set it for one start after the bucket was lost. The store uploads
	// again what its disk has, and TierMetrics.MissingSegments counts the rest.
	AcceptIncomplete bool

	// CacheBytes is the memory for reads from the bucket, at least 8 MiB. The default is 128 MiB. Reading segments back
	// before they leave the disk takes about half as much in addition, and at most 72 MiB.
	CacheBytes  int64
	ReadTimeout time.Duration // how long a read waits for the bucket; 0: 30 s

	RestorePointInterval  time.Duration // 0: 1 min; negative: none are written, and the newest stays
	RestorePointRetention time.Duration // how long older restore points stay; 0: 24 h, or what a broker has set
	// RestorePointBufferBytes is the memory for the records of a restore point on their way to the bucket, from 16 MiB
	// to 80 MiB. With less, the uploads are smaller, and fewer run at once. The default is 80 MiB.
	RestorePointBufferBytes int64
}

// tierCacheBytesMin is the least size of the cache, which must hold what one read downloads.
const tierCacheBytesMin = 8 << 20

func (o *TierOptions) validate() error {
	switch {
	case o.Interval < 0 || o.DeleteDelay < 0 || o.ReadTimeout < 0 || o.RestorePointRetention < 0:
		return fmt.Errorf("%w: Tier has Interval %v, DeleteDelay %v, ReadTimeout %v, RestorePointRetention %v, want 0 (default) or more",
			ErrInvalidOptions, o.Interval, o.DeleteDelay, o.ReadTimeout, o.RestorePointRetention)
	case o.UploadBytesPerSecond < 0:
		return fmt.Errorf("%w: Tier.UploadBytesPerSecond is %d, want 0 (no limit) or more", ErrInvalidOptions, o.UploadBytesPerSecond)
	case o.CacheBytes != 0 && o.CacheBytes < tierCacheBytesMin:
		return fmt.Errorf("%w: Tier.CacheBytes is %d, want 0 (128 MiB) or at least %d", ErrInvalidOptions, o.CacheBytes, tierCacheBytesMin)
	case o.RestorePointBufferBytes != 0 && (o.RestorePointBufferBytes < points.BufferBytesMin || o.RestorePointBufferBytes > points.BufferBytesMax):
		return fmt.Errorf("%w: Tier.RestorePointBufferBytes is %d, want 0 (80 MiB) or %d to %d",
			ErrInvalidOptions, o.RestorePointBufferBytes, points.BufferBytesMin, points.BufferBytesMax)
	case o.Bucket == nil && *o != (TierOptions{RestorePointInterval: min(o.RestorePointInterval, 0)}):
		return fmt.Errorf("%w: Tier has settings, but no Bucket", ErrInvalidOptions)
	}
	return nil
}

// ErrTierOwner: another store uses the prefix of the bucket, or the prefix does not have the segments of this store, or
// the bucket is an old copy. The text says which, and what to do.
var ErrTierOwner = manager.ErrOwner

// ErrTierUnavailable: the records are only in the bucket, which has failed or has not answered within
// TierOptions.ReadTimeout. Read again later. It wraps the error of the bucket.
var ErrTierUnavailable = fetcher.ErrUnavailable

// CheckTier returns nil if the bucket answers and belongs to this store, or if there is none. It writes
// nothing. Open does not ask a bucket that the store has used before, so call CheckTier at startup to find
// wrong settings at once.
//
// Errors: ErrTierOwner, those of the bucket, that of ctx.
func (s *Store) CheckTier(ctx context.Context) error {
	if !s.tier.enabled {
		return nil
	}
	return s.tier.manager.Check(ctx)
}

// SyncTier does the work of tiered storage now, and returns its errors: it uploads the sealed segments
// below the last stable offsets, applies retention, writes a restore point, and deletes the objects that are due.
// It also compares the segments with the listing of the bucket; see TierMetrics. A follower only removes the local
// segments that its leader has released, once it has found them in its own bucket.
//
// Errors: ErrTierOwner, ErrFeatureLevel, ErrReadOnly, ErrClosed, those of the bucket and of single partitions,
// that of ctx.
func (s *Store) SyncTier(ctx context.Context) error {
	switch {
	case s.options.ReadOnly:
		return ErrReadOnly
	case s.catalog.Background().Err() != nil:
		return ErrClosed
	case !s.tierWork.active:
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.catalog.Background(), cancel)()
	err := s.tier.manager.Round(ctx, !s.follows, true)
	if err != nil && s.catalog.Background().Err() != nil {
		return ErrClosed
	}
	return err
}

// tiering is the tiered storage of an open directory. The stores of a cluster node share it.
type tiering struct {
	table   *tier.Table
	manager *manager.Manager
	fetcher *fetcher.Reader
	reader  *logreader.Reader
	enabled bool // the store has a bucket
	enrolls bool // the directory is about to join or found a cluster, whose leader does the work
}

// tierStateRecords is the smallest number of records that trimming leaves in the state topic.
const tierStateRecords = 2000

// newTiering does no I/O.
func newTiering(c *catalog.Catalog, o *Options, n catalog.Node, ages *clock.Clock) *tiering {
	t := &tiering{enabled: o.Tier.Bucket != nil, enrolls: n.Lock != nil && !n.Member}
	t.table = tier.NewTable(func() (*log.Log, error) {
		if c.Width(storage.TierState) == 0 {
			return nil, nil
		}
		return c.Partition(tier.StatePartition)
	})
	t.fetcher = fetcher.New(fetcher.Options{Bucket: o.Tier.Bucket, CacheBytes: o.Tier.CacheBytes, Timeout: o.Tier.ReadTimeout, Logger: o.Logger, Manual: o.Manual})
	t.reader = logreader.New(t.table, t.fetcher, t.enabled)
	var cluster manager.Cluster
	if m := c.Member(); m != nil {
		cluster = m
	}
	t.manager = manager.New(manager.Options{
		Store: c, Cluster: cluster, Table: t.table, Bucket: o.Tier.Bucket,
		Dir: c.Dir(), FS: cmp.Or[vfs.FS](o.FS, vfs.Machine()), Clock: ages, Supported: func() error { return supportsTier(c) },
		Interval: cmp.Or(o.Tier.Interval, 30*time.Second), PointInterval: cmp.Or(o.Tier.RestorePointInterval, time.Minute),
		DeleteDelay: cmp.Or(o.Tier.DeleteDelay, 24*time.Hour), BytesPerSecond: o.Tier.UploadBytesPerSecond,
		StateRecords: cmp.Or(o.Transactions.StateRecords, tierStateRecords), Manual: o.Manual,
		RetentionInterval: cmp.Or(o.RetentionInterval, catalog.DefaultRetentionInterval), AcceptIncomplete: o.Tier.AcceptIncomplete,
		CacheBytes: o.Tier.CacheBytes,
	})
	return t
}

// supportsTier returns an error for a cluster that may have nodes which do not know tiered storage.
func supportsTier(c *catalog.Catalog) error {
	if m := c.Member(); m != nil && !m.Supports(quorum.LevelTier) {
		return fmt.Errorf("%w: tiered storage needs level %d; upgrade all nodes, and then run `oncelog cluster upgrade`", ErrFeatureLevel, quorum.LevelTier)
	}
	return nil
}

// tierClaimMax is how long the first Open with a bucket waits for it.
const tierClaimMax = 10 * time.Second

// tierWork is the background work of tiered storage for one store.
type tierWork struct {
	active bool // the store writes, and has a bucket or once had one
	group  sync.WaitGroup
	points *points.Writer // nil if the store writes no restore points

	closing   atomic.Bool   // the first Close has begun its last restore point
	lastTried chan struct{} // closed at the end of that attempt; set with points
}

// openTier prepares the work of tiered storage. Only the first Open of a single store with a bucket makes
// requests, so that wrong settings fail at once.
func (s *Store) openTier(ctx context.Context) error {
	m, member := s.tier.manager, s.catalog.Member() != nil
	switch {
	case s.options.ReadOnly || !s.tier.enabled && !m.HadBucket():
		return nil
	case s.tier.enrolls:
		return m.Enroll(ctx)
	}
	s.tierWork.active = true
	if m.Warn(); s.follows {
		return nil
	}
	m.Lead(s.restorePoints())
	if member || !s.tier.enabled || s.catalog.StoredProperty(tier.Property) != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tierClaimMax)
	defer cancel()
	if err := m.Claim(ctx); errors.Is(err, ErrTierOwner) || errors.Is(err, bucket.ErrDenied) || errors.Is(err, bucket.ErrNoBucket) {
		return err
	}
	return nil // the background work tries again, and reports the error
}

// startTier starts the goroutines, which end with the background work or the term of a leader.
func (s *Store) startTier() {
	if !s.tierWork.active {
		return
	}
	ctx := s.background
	if m := s.catalog.Member(); m != nil && !s.follows {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		context.AfterFunc(m.Term(), cancel)
	}
	s.tier.manager.Start(ctx, !s.follows, &s.tierWork.group)
}

// tierStopMax is how long Close waits for a bucket that ignores its context.
const tierStopMax = 2 * time.Second

// wait waits for the goroutines after their context has ended. One that hangs in the bucket will find the logs closed.
func (w *tierWork) wait() {
	if !w.active {
		return
	}
	ended := make(chan struct{})
	go func() { // ends with the last request
		defer close(ended)
		w.group.Wait()
	}()
	timer := time.NewTimer(tierStopMax)
	defer timer.Stop()
	select {
	case <-ended:
	case <-timer.C:
	}
}

// checkTiered returns an error if a topic cannot get a configuration in this store.
func (s *Store) checkTiered(name string, c *catalog.TopicConfig) error {
	if err := s.checkCompacted(name, c); err != nil {
		return err
	}
	if was, _ := s.catalog.TopicConfig(name); !c.Tiered || was.Tiered {
		return nil
	}
	if !s.tier.enabled {
		return fmt.Errorf("%w: topic %q cannot use tiered storage (remote.storage.enable), because the store has no bucket; "+
			"start with --tier, or set Options.Tier.Bucket", ErrInvalidConfig, name)
	}
	if err := supportsTier(s.catalog); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	}
	return nil
}

// checkCompacted returns an error if a configuration turns compaction on for a topic with segments in the bucket. The
// cleaner would remove tombstones whose keys still have values there. The catalog refuses that by itself, unless
// its manifest is an old or rebuilt one.
func (s *Store) checkCompacted(name string, c *catalog.TopicConfig) error {
	if c.Cleanup&CleanupCompact == 0 {
		return nil
	}
	t, found := s.catalog.Topic(name)
	if !found || t.Tiered || t.Config.Cleanup&CleanupCompact != 0 || !s.tier.manager.HasSegments(t.MemoryID()) {
		return nil
	}
	return fmt.Errorf("%w: topic %q has segments in the bucket, and cannot be compacted; set cleanup.policy=delete and "+
		"remote.storage.enable=true (Tiered) for it, or copy its records to a new topic", ErrInvalidConfig, name)
}

// TierMetrics has the sizes and counters of tiered storage. In a cluster only the leader uploads and deletes.
type TierMetrics struct {
	Enabled bool // the store has a bucket
	// Store is the id under which the store writes to the bucket; "": it has none yet.
	Store string
	// OtherStores counts the other ids below the prefix, such as those of restored copies or of the store
	// that this one was restored from. What they need is not deleted. Only the leader knows it.
	OtherStores int

	Segments        int   // that the logs have in the bucket
	Bytes           int64 // of these
	BacklogSegments int   // sealed segments of tiered topics that are not uploaded yet
	BacklogBytes    int64

	// Compared is when the store last compared its segments with the listing of the bucket. Only the leader
	// does that. While it is zero, the next two are unknown.
	Compared time.Time
	// MissingSegments counts the segments whose objects are missing in the bucket, or have another size.
	MissingSegments int
	// UnusedSegments counts the segments in the bucket that no partition serves, although no user has deleted
	// their records. They may be the only copy, so the store keeps them.
	UnusedSegments int

	Uploads, UploadedBytes int64 // of segments
	DeletedObjects         int64
	Errors                 int64 // failed attempts of the background work

	Reads, ReadBytes int64 // that the bucket or its cache has served
	ReadErrors       int64 // downloads that have failed in all tries
	CacheBytes       int64 // in use

	RestorePoints RestorePointMetrics

	Err      error     // why some of that work fails; nil: all of it works
	ErrSince time.Time // when it began to fail
}

func (t *tiering) metrics() TierMetrics {
	s, r := t.manager.Stats(), t.fetcher.Stats()
	return TierMetrics{
		Enabled: t.enabled, Store: s.History, OtherStores: s.Others,
		Segments: s.Segments, Bytes: s.Bytes, BacklogSegments: s.BacklogSegments, BacklogBytes: s.BacklogBytes,
		Compared: s.At, MissingSegments: s.Missing, UnusedSegments: s.Unused,
		Uploads: s.Uploads, UploadedBytes: s.UploadedBytes, DeletedObjects: s.Deleted, Errors: s.Failures, Err: s.Err, ErrSince: s.Since,
		Reads: r.Reads, ReadBytes: r.ReadBytes, ReadErrors: r.Errors, CacheBytes: r.CacheBytes,
	}
}

// PartitionTier describes what a partition has in the bucket.
type PartitionTier struct {
	Segments     int
	Bytes        int64
	End          int64 // of the uploaded offsets; -1: there are none
	LocalStart   int64 // the first offset on this disk
	BacklogBytes int64 // of the sealed segments that are not uploaded yet
	// Err is why the other fields are unknown: an error of every Partition, or a *StateError if the
	// list of uploaded segments cannot be read.
	Err error
}

// Tier describes what the partition has in the bucket. It makes no request.
func (p *Partition) Tier() PartitionTier {
	l, err := p.readable()
	if err != nil {
		return PartitionTier{End: -1, Err: err}
	}
	s, end, err := p.store.tier.manager.Partition(l)
	return PartitionTier{Segments: s.Segments, Bytes: s.Bytes, End: end, LocalStart: owner.Inside(l).LocalStart(), BacklogBytes: s.BacklogBytes, Err: err}
}

// Errors of Restore and RestorePoints.
var (
	// ErrNoRestorePoint: the bucket has no restore point, or not the requested one.
	ErrNoRestorePoint = points.ErrNoPoint
	// ErrRestorePointDamaged: an object of the restore point is missing or has changed. The text
	// names the points that can be tried.
	ErrRestorePointDamaged = points.ErrDamaged
	// ErrSeveralStores: several stores have restore points in the bucket, and none continues all others.
	// Set RestoreOptions.Store or Point.
	ErrSeveralStores = points.ErrAmbiguous
)

// RestorePoint describes a state of a store that its bucket has: what readers could see at one
// instant, over all partitions.
type RestorePoint struct {
	ID    string
	Store string // the store or cluster that wrote it; see TierMetrics.Store
	Time  time.Time
	// Topics and Partitions do not count the state topics.
	Topics, Partitions int
	Bytes              int64 // that Restore downloads
	TieredBytes        int64 // of tiered segments, which stay in the bucket
	Err                error // why its description cannot be read; then the numbers are not set

	// Only Restore sets these. RestoreOptions.Found gets the details.
	Skipped int // newer points that it has not used, because the bucket lacks some of their objects
	Missing int // tiered segments of this point that the bucket lacks
	// NewStore is the id under which the restored store uses the bucket.
	NewStore string
}

// RestoreFinding is something that Restore has noticed when it compared a point with the bucket.
type RestoreFinding struct {
	// Kind is one of these:
	//   - "skipped": a newer point lacks objects, whose records this one has.
	//   - "missing": the bucket lacks a tiered segment of the point.
	//   - "beyond": the original has uploaded segments with records that are newer than the point.
	//   - "unlisted": the bucket has segments with older records that the point does not know.
	//   - "successor": several stores have points, and this one was chosen because it continues the others.
	//   - "unregistered": the bucket is read-only, so nothing keeps the original from deleting the tiered
	//     segments of the restored store until that is opened with write access.
	Kind      string
	Partition TopicPartition // zero if it concerns none, or one that the point does not have
	Object    string         // the first that it concerns, or ""
	Text      string
}

func restorePointOf(i points.Info) RestorePoint {
	return RestorePoint{ID: i.ID(), Store: i.History.String(), Time: i.Time, Topics: i.Topics, Partitions: i.Partitions,
		Bytes: i.Bytes, TieredBytes: i.TieredBytes, Err: i.Err}
}

// RestorePoints returns the restore points of all stores in a bucket, oldest first, but only the newest
// 100,000 of each store. It reads only their descriptions, so Restore may still find one damaged.
//
// Errors: those of the bucket, after about a minute if they may be temporary; that of ctx.
func RestorePoints(ctx context.Context, b bucket.Bucket) ([]RestorePoint, error) {
	b = points.Patient(b)
	stores, err := points.Stores(ctx, b, "")
	if err != nil {
		return nil, err
	}
	infos, err := points.Describe(ctx, b, stores)
	var list []RestorePoint
	for _, i := range infos {
		list = append(list, restorePointOf(i))
	}
	return list, err
}

// RestoreOptions configures Restore. The zero value restores the newest point.
type RestoreOptions struct {
	Point string // the ID of a RestorePoint; "": the newest, or an earlier one with the records that it lacks
	// Store limits the choice to the points of one store. If several stores have points, Store or Point is
	// necessary, unless one of them continues the others and still has all their records.
	Store string
	// Found, if it is not nil, is called with each finding before Restore returns successfully.
	Found func(RestoreFinding)
	// Progress, if it is not nil, is called with the bytes that are downloaded and their total. Calls
	// do not overlap.
	Progress func(done, total int64)

	FS  FS               // nil: that of the machine
	Now func() time.Time // nil: time.Now
}

// Restore rebuilds a store from a restore point, in a directory that does not exist or is empty. It returns that point.
// The result is a prefix of the original over all partitions, with its topics, configurations, committed offsets and
// properties. Open it with the same Options.Tier.Bucket: its tiered segments stay there. The restored store may run at
// the same time as the original, and you can start a new cluster from it.
//
// Each transaction is complete in the restored store, or prepared, or aborted by the first Open.
// Transactional producers of the original are fenced, and new producers get ids that the original
// has not given out.
//
// The store is complete and durable when Restore returns nil. It is written as Store.Snapshot writes a copy, so an
// incomplete store cannot be opened. Restore needs only read access to the bucket. If it has write access, it stores
// one small object there. That object keeps the original from deleting the restore point during the call, and from
// deleting the tiered segments that the restored store needs. Otherwise a long Restore beside a running original can
// fail with ErrNoRestorePoint. docs/how-to/backup.md says how to remove a store that is no longer used.
//
// Errors: ErrNoRestorePoint, ErrRestorePointDamaged, ErrSeveralStores, ErrNewerFormat,
// ErrSnapshotTarget, ErrNoSpace, those of RestorePoints and of the file system.
func Restore(ctx context.Context, b bucket.Bucket, dir string, o RestoreOptions) (RestorePoint, error) {
	if b == nil {
		return RestorePoint{}, fmt.Errorf("%w: Restore needs a bucket", ErrInvalidOptions)
	}
	if o.FS == nil {
		o.FS = vfs.Machine()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	r, err := points.Restore(ctx, points.Patient(b), dir, points.RestoreOptions{Store: o.Store, Point: o.Point, FS: o.FS, Now: o.Now, Progress: o.Progress})
	if err != nil {
		return RestorePoint{}, err
	}
	p := restorePointOf(r.Info)
	p.NewStore = r.Copy.String()
	for _, f := range r.Findings {
		switch f.Kind {
		case points.Skipped:
			p.Skipped++
		case points.Missing:
			p.Missing++
		}
		if o.Found != nil {
			o.Found(RestoreFinding(f))
		}
	}
	return p, nil
}

// RestorePointMetrics describes the restore points that a store writes.
type RestorePointMetrics struct {
	Enabled bool      // the store writes points: it has a bucket and an interval, and it leads
	Newest  time.Time // of the newest point; zero: there is none, or it is not known yet
	// Current is the last time at which the newest restore point contained everything in the store. Unlike Newest it
	// advances while the store is idle. It is zero until the first point after Open or an election.
	Current       time.Time
	Written       int64 // points since then
	UploadedBytes int64 // for these points
}

// restorePoints creates the writer of the restore points of a store that leads. It returns nil without a bucket.
func (s *Store) restorePoints() tier.Points {
	o := &s.options.Tier
	if o.Bucket == nil {
		return nil
	}
	off := o.RestorePointInterval < 0
	receipt, _ := datadir.ReadReceipt(s.catalog.FS(), s.catalog.Dir()) // one that cannot be read shows as little as a missing one
	last, _ := s.tier.table.Owner()                                    // after an error, the writer only keeps a point more readily
	w := points.NewWriter(points.Options{WasCluster: last.Cluster, Cut: s.catalog.Cut, Table: s.tier.table, Now: s.now, Ages: s.clock, Off: off,
		Ends: s.tier.manager.Ends(), Receipt: receipt, Report: s.catalog.Report, Property: s.catalog.StoredProperty,
		Retention: s.restorePointRetention(), BufferBytes: o.RestorePointBufferBytes, Serial: s.options.Manual})
	if !off {
		s.tierWork.points, s.tierWork.lastTried = w, make(chan struct{})
	}
	return w
}

// restorePointRetention returns the option, or else the longer time that a broker has recorded, or else the default. A
// node that still lacks the setting of its cluster thus deletes no point early when it leads.
func (s *Store) restorePointRetention() time.Duration {
	var recorded datadir.PointsSafeguard
	// The property may be missing, and a broker refuses one that is damaged.
	_ = json.Unmarshal([]byte(s.catalog.StoredProperty(datadir.SafeguardsProperty)), &recorded)
	return cmp.Or(s.options.Tier.RestorePointRetention, time.Duration(recorded.PointsMs)*time.Millisecond, 24*time.Hour)
}

// lastPointMax is how long a store that stops tries to write a last restore point.
const lastPointMax = 10 * time.Second

// writesLastPoint reports whether the store writes restore points in the background.
func (s *Store) writesLastPoint() bool { return s.tierWork.points != nil && s.stop != nil }

// closePoints tries a last restore point for the first Close. Later calls wait for that, and return the
// error of ctx if it ends first.
func (s *Store) closePoints(ctx context.Context) error {
	w := &s.tierWork
	if !s.writesLastPoint() {
		return nil
	}
	if w.closing.CompareAndSwap(false, true) {
		defer close(w.lastTried)
		if deadline, ok := ctx.Deadline(); ok { // the logs need their time to close
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
			defer cancel()
		}
		s.writeLastPoint(ctx)
		return nil
	}
	select {
	case <-w.lastTried:
	case <-ctx.Done():
		select {
		case <-w.lastTried:
		default:
			return ctx.Err()
		}
	}
	return nil
}

// writeLastPoint tries to write a restore point after the background work has ended. It reports a failure,
// unless the cause of ctx is ErrNotLeader: then another node writes the points.
func (s *Store) writeLastPoint(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, lastPointMax)
	defer cancel()
	// The first point of a large store does not finish in time, so some of the time is left for the mark of the stop.
	deadline, _ := limited.Deadline()
	writing, stop := context.WithTimeout(limited, time.Until(deadline)*9/10)
	defer stop()
	_, err := wait.Run(writing, func() error { return s.tier.manager.WriteLastPoint(writing) }) // the bucket may ignore its context
	if err != nil && !errors.Is(context.Cause(ctx), ErrNotLeader) {
		s.catalog.Report(storage.Event{Kind: storage.EventTierFailed, File: "write a last restore point",
			Err: fmt.Errorf("the bucket may lack the newest records until the store runs again: %w", err)})
	}
	_, unmarked := wait.Run(limited, func() error { return s.tier.manager.MarkStopped(limited) })
	if unmarked != nil && err == nil {
		s.catalog.Report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "record in the bucket that the store has stopped", Err: unmarked})
	}
}

func (w *tierWork) pointMetrics() RestorePointMetrics {
	if w.points == nil {
		return RestorePointMetrics{}
	}
	s := w.points.Stats()
	return RestorePointMetrics{Enabled: true, Newest: s.Newest, Current: s.Current, Written: s.Written, UploadedBytes: s.UploadedBytes}
}
