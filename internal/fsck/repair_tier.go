package fsck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/repair"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/salvage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// uploads is what a repair knows of the bucket. It is read before anything changes, and lasts for all rounds.
type uploads struct {
	store     *salvage.Store
	histories map[topic.Partition]*salvage.History
	holes     map[topic.Partition]error // of the partitions that need no other repair
	due       bool                      // the next step records the segments that were found
	recorded  bool
}

// tableWatch passes the batches of the table of segments on.
type tableWatch struct {
	store *salvage.Store
	lost  bool
	err   error
}

// Kept implements storage.RepairWatch.
func (w *tableWatch) Kept(b batch.Batch) {
	if w.err == nil {
		w.err = w.store.Add(b)
	}
}

// Lost implements storage.RepairWatch.
func (w *tableWatch) Lost() { w.lost = true }

// readTable reads what is left of the table of uploaded segments, and checks the bucket.
func (r *repairer) readTable(ctx context.Context, v *repairView) error {
	if r.uploads.store != nil {
		return nil
	}
	var b bucket.Bucket
	if r.o.Bucket != nil {
		b = markedBucket{r.o.Bucket}
	}
	w := &tableWatch{store: salvage.New(b, v.Manifest.Properties[tier.Property])}
	w.store.Accept = r.o.AcceptIncomplete
	r.uploads = uploads{store: w.store, histories: map[topic.Partition]*salvage.History{}, holes: map[topic.Partition]error{}}
	if i := slices.IndexFunc(v.members, func(m datadir.StoredPartition) bool { return m.Partition == tier.StatePartition }); i >= 0 {
		m := v.members[i]
		err := v.written(m).Salvage(ctx, storage.RepairOptions{Refused: v.load(m), Watch: w})
		if err != nil && !errors.Is(err, storage.ErrCorrupt) && !datadir.ConcernsFile(err) { // its plan reports these
			return err
		}
		if w.lost || m.Err != nil || err != nil {
			w.store.Incomplete, w.store.LostUntil = true, max(v.Checkpoints.Get(m.Partition).RecoveryPoint, v.Stop(m).End)
		}
	}
	if w.err != nil {
		return w.err
	}
	return w.store.Check(ctx)
}

// history returns the uploads of a partition, or nil if it is not tiered.
func (r *repairer) history(ctx context.Context, m datadir.StoredPartition, o *repair.Partition) (h *salvage.History, known bool, err error) {
	// A topic whose manifest was rebuilt has lost its mark, and counts as foreign.
	if h, known = r.uploads.histories[m.Partition]; known || m.Partition.Internal() || !m.Topic.Tiered && !m.Topic.Foreign {
		return h, known, nil
	}
	first, found, err := o.FirstBase()
	if err != nil {
		return nil, false, err
	}
	if !found && o.Points.RecoveryPoint < math.MaxInt64 {
		first = o.Points.RecoveryPoint
	}
	start, err := logStart(&o.Source, first)
	if err != nil {
		return nil, false, err
	}
	local := salvage.Local{Name: m.Partition.String(), Tiered: m.Topic.Tiered, Start: start, First: first, Batch: o.BatchAt, Gone: !found}
	h, err = r.uploads.store.History(ctx, tierKey(m), local)
	if err != nil || !m.Topic.Tiered && h.Empty() {
		return nil, false, err
	}
	r.uploads.histories[m.Partition] = h
	return h, false, nil
}

// logStart returns the log start with which a partition opens, also if the checkpoint file lacks it. first is
// the base of its first segment.
func logStart(s *logscan.Source, first int64) (int64, error) {
	epochs, err := s.ReadEpochs()
	if err != nil {
		return 0, err
	}
	tiered := *s
	tiered.Gaps.OwnTier = true
	return tiered.Start(first, epochs.Entries), nil
}

// planTiered plans the repair of a partition with regard to the bucket.
func (r *repairer) planTiered(ctx context.Context, v *repairView, m datadir.StoredPartition, ro storage.RepairOptions) (*storage.RepairPlan, error) {
	o, incomplete := v.written(m), r.uploads.store.Incomplete
	h, known, err := r.history(ctx, m, &o)
	if err != nil {
		return nil, err
	}
	if h != nil {
		o.Remote, o.Gaps.OwnTier, v.tiered[m.Partition] = h, true, true
	}
	plan, err := v.planSettled(ctx, o, ro)
	if err != nil {
		return nil, err
	}
	if m.Partition == tier.StatePartition && r.o.Bucket == nil && (plan.LostOffsets() > 0 || m.Missing) && v.mayBeTiered() {
		return nil, fmt.Errorf("the table of uploaded segments has lost records; %w", repair.ErrNeedsBucket)
	}
	if h == nil {
		return plan, r.checkUntiered(ctx, m, o.Source, plan)
	}
	// A crash leaves uploads without a record, which matter only if something else is damaged.
	if damaged := plan.Needed() || m.Missing; !known && (damaged || incomplete) {
		until := plan.LogEnd
		if damaged && incomplete {
			until = math.MaxInt64
		}
		more, err := h.Extend(ctx, until, !damaged)
		if more && err == nil {
			plan, err = v.planSettled(ctx, o, ro)
		}
		if err != nil {
			return nil, err
		}
	}
	if plan.Needed() || m.Missing {
		return plan, nil
	}
	if known && !r.uploads.recorded {
		if err := h.Retry(ctx, o.BatchAt); err != nil {
			return nil, err
		}
	}
	if err := checkGaps(v, m, h, &o); err != nil {
		return plan, err
	}
	return plan, r.uploads.noteHoles(ctx, m.Partition, h)
}

func tierKey(m datadir.StoredPartition) tier.Key {
	return tier.Key{Topic: m.Key().Topic, Partition: m.Partition.Index}
}

// checkUntiered returns an error if the disk lacks uploaded offsets of a topic that is not tiered according to
// the manifest, which then is an old copy. The plan would give them up.
func (r *repairer) checkUntiered(ctx context.Context, m datadir.StoredPartition, s logscan.Source, plan *storage.RepairPlan) error {
	if uploaded, err := r.uploads.store.HasSegments(tierKey(m)); !uploaded {
		return err
	}
	if plan.LostOffsets() == 0 {
		if holes, err := findHoles(ctx, r.uploads.store, tierKey(m), s, plan.LogStart); len(holes) == 0 {
			return err
		}
	}
	return fmt.Errorf("%w: the partition has segments in the bucket, but %s is from before its topic was tiered; start the broker with --tier, "+
		"set remote.storage.enable=true and the retention that the topic had, and then repair again", storage.ErrCorrupt, datadir.ManifestFile)
}

// mayBeTiered reports whether a topic may have segments in the bucket.
func (v *repairView) mayBeTiered() bool {
	return v.damaged(datadir.ManifestFile) || slices.ContainsFunc(v.Manifest.Topics, func(t datadir.Topic) bool { return t.Tiered })
}

// checkGaps returns an error if offsets before the first local segment are in no known segment.
func checkGaps(v *repairView, m datadir.StoredPartition, h *salvage.History, o *repair.Partition) error {
	first, _, err := o.FirstBase()
	gaps := h.Gaps(first)
	if m.Topic.Foreign && !v.Own && len(gaps) > 0 && gaps[0].First == h.Start() { // Kafka may have tiered them
		gaps = gaps[1:]
	}
	if err != nil || len(gaps) == 0 {
		return err
	}
	advice := "run the repair with --tier, or set RepairOptions.Bucket"
	if h.Readable() {
		advice = "put their objects back and repair again, or delete the records up to there"
	}
	return fmt.Errorf("%w: the offsets %d to %d are neither on this disk nor in a known segment of the bucket; %s",
		storage.ErrCorrupt, gaps[0].First, gaps[0].Next-1, advice)
}

func needsBucket(p storage.PartitionRepair) bool { return errors.Is(p.Err, repair.ErrNeedsBucket) }

func usesBucket(s storage.RepairStep) bool { return s.Kind == storage.RepairBucket }

// found calls each with the partitions of which the bucket has segments without a record, in order.
func (u *uploads) found(each func(topic.Partition, []tier.Entry)) {
	for _, tp := range slices.SortedFunc(maps.Keys(u.histories), topic.Partition.Compare) {
		if entries := u.histories[tp].Found; len(entries) > 0 {
			each(tp, entries)
		}
	}
}

// unrecorded reports whether segments need a record, and the table takes it.
func (u *uploads) unrecorded(v *repairView) (some bool) {
	u.found(func(topic.Partition, []tier.Entry) { some = !u.recorded })
	return some && !slices.ContainsFunc(v.partitions, func(p storage.PartitionRepair) bool { return p.Partition == tier.StatePartition && p.Err != nil })
}

// recover opens and closes the directory between two rounds.
func (r *repairer) recover(ctx context.Context) error {
	u := &r.uploads
	if !u.due {
		return r.o.Recover(ctx)
	}
	var records []tier.Record
	u.found(func(_ topic.Partition, entries []tier.Entry) {
		for i := range entries {
			records = append(records, entries[i].Record())
		}
	})
	u.due, u.recorded = false, true
	return r.o.Record(ctx, records)
}

// reportFound adds the segments without a record to the report on the table.
func (r *repairer) reportFound() {
	r.uploads.found(func(tp topic.Partition, entries []tier.Entry) {
		i := slices.IndexFunc(r.report.Partitions, func(p storage.PartitionRepair) bool { return p.Partition == tier.StatePartition })
		if i < 0 {
			i, r.report.Partitions = len(r.report.Partitions), append(r.report.Partitions, storage.PartitionRepair{})
		}
		p, first := &r.report.Partitions[i], entries[0].Base
		p.Partition, p.Steps = tier.StatePartition, append(slices.Clip(p.Steps), storage.RepairStep{Kind: storage.RepairBucket,
			File: filepath.Join(r.o.Dir, tier.StatePartition.String()), First: p.LogEnd, Next: p.LogEnd, Producer: batch.NoProducer,
			Reason: fmt.Sprintf("the records of %d segments of %s, from offset %d on, are rebuilt from their objects", len(entries), tp, first)})
	})
}

// vacant returns a file system with an empty directory in the place of a missing one.
func (v *repairView) vacant(m datadir.StoredPartition) vfs.FS {
	files := vfs.NewMem()
	var create func(dir string)
	create = func(dir string) {
		if parent := filepath.Dir(dir); parent != dir {
			create(parent)
			_ = files.Mkdir(dir, 0o755) // the plan would report a missing directory
		}
	}
	create(filepath.Join(v.Path, m.Partition.String()))
	return files
}

// addMissing plans the creation of the directory of a partition.
func (v *repairView) addMissing(m datadir.StoredPartition, p *storage.PartitionRepair) {
	v.missing = append(v.missing, m)
	p.Steps = slices.Insert(p.Steps, 0, storage.RepairStep{Kind: storage.RepairRebuild, File: filepath.Join(v.Path, m.Partition.String()),
		Producer: batch.NoProducer, Reason: "the directory is missing"})
}

// createMissing creates these directories. They have no segment, so they stay refused until the next step.
func (v *repairView) createMissing() error {
	for _, m := range v.missing {
		dir := filepath.Join(v.Path, m.Partition.String())
		err := v.FS.Mkdir(dir, 0o755)
		if err == nil && m.Topic.ID != (checkpoint.TopicID{}) {
			err = vfs.Replace(v.FS, filepath.Join(dir, checkpoint.PartitionMetadataFile),
				checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: m.Topic.ID}))
		}
		if err == nil {
			err = v.FS.SyncDir(v.Path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bucketError is the error of a request. It ends the repair, whereas that of a file concerns one partition.
type bucketError struct{ error }

func (e *bucketError) Unwrap() error { return e.error }

// markedBucket wraps each error of a bucket in a bucketError.
type markedBucket struct{ bucket.Bucket }

func mark(err error) error {
	if err == nil {
		return nil
	}
	return &bucketError{err}
}

// Get implements bucket.Bucket.
func (b markedBucket) Get(ctx context.Context, name string, pos int64, dst []byte) (int, int64, error) {
	n, size, err := b.Bucket.Get(ctx, name, pos, dst)
	return n, size, mark(err)
}

// List implements bucket.Bucket.
func (b markedBucket) List(ctx context.Context, prefix, page string) ([]bucket.Object, string, error) {
	objects, next, err := b.Bucket.List(ctx, prefix, page)
	return objects, next, mark(err)
}

func (b markedBucket) String() string { return fmt.Sprint(b.Bucket) }
