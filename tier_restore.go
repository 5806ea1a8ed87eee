package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/points"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/log/storage"
)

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

// Restore rebuilds a store from a restore point, in a directory that does not exist or is empty. It
// returns that point. The result is a prefix of the original over all partitions, with its topics,
// configurations, committed offsets and properties. Open it with the same Options.Tier.Bucket: its
// tiered segments stay there. It may run while the original does, and it can found a cluster.
//
// Each transaction is complete in the restored store, or prepared, or aborted by the first Open.
// Transactional producers of the original are fenced, and new producers get ids that the original
// has not given out.
//
// The store is complete and durable when Restore returns nil. It is written as Store.Snapshot writes a
// copy, so a part of it never opens. Restore needs only read access. If it may, it stores one small object,
// which keeps the original from deleting the point during the call, and the tiered segments that the
// restored store needs. Otherwise a long Restore beside a running original can fail with ErrNoRestorePoint.
// docs/how-to/restore.md says how to remove a store that is no longer used.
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
	// Current is the last time at which the newest point had all that the store had. Unlike Newest it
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
		Retention: cmp.Or(o.RestorePointRetention, 24*time.Hour), BufferBytes: o.RestorePointBufferBytes, Serial: s.options.Manual})
	if !off {
		s.tierWork.points, s.tierWork.lastTried = w, make(chan struct{})
	}
	return w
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
