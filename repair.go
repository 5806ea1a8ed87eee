package oncelog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/manager"
	"github.com/oncelog/oncelog/internal/tier/points"
	"github.com/oncelog/oncelog/internal/tier/salvage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/txn"
)

// RepairOptions configures Repair. The zero value only shows what a repair would do.
type RepairOptions struct {
	Apply    bool                                 // repair; otherwise nothing changes
	FS       FS                                   // nil: the machine's
	Progress func(tp TopicPartition, bytes int64) // called with the number of bytes of a partition read since the last call; nil: it is not called
	// Bucket is TierOptions.Bucket of a store with tiered storage. Repair only reads it.
	Bucket bucket.Bucket
	// AcceptIncomplete continues with a Bucket that is empty or may be an old copy, which Repair otherwise refuses with
	// ErrTierOwner. Records that this bucket lacks then count as lost.
	AcceptIncomplete bool
}

// RepairReport is the result of Repair. Its method Needed reports whether there is anything to
// repair.
//
//	Files      []RepairFile      // at the root of the directory, and topic ids of partitions
//	Partitions []PartitionRepair // all partitions, in order
//	Sound      bool              // nothing is left to repair
type RepairReport = storage.RepairReport

// RepairFile is a damaged file at the root of a data directory, or a partition.metadata
// with a wrong topic id.
//
//	Path   string
//	Reason string // what is wrong with it
//	Effect string // what happens to its content
//	Kept   string // the copy; "" if there is none, or nothing was changed yet
type RepairFile = storage.RepairFile

// PartitionRepair is the repair of one partition.
//
//	storage.RepairPlan
//	Unsure []string // of a state topic: ids and groups whose newest record may be lost
//	Kept   []string // directories with copies of the removed data, and a README
//	Err    error    // why the partition cannot be repaired, or nil
type PartitionRepair = storage.PartitionRepair

// Repair repairs a damaged data directory, so that every partition takes appends again, or
// shows what it would do. The directory must not be open.
//
// Every readable batch keeps its offset, and an unreadable one affects no other. Offsets whose
// records are lost are covered by batches without records, as compaction does, so that readers
// continue after them, here and in Kafka. The report lists what is lost. A copy of each
// replaced file is kept in the partition's directory. The report also lists the transactions that lost
// records or their marker. Those that are still ongoing are aborted when the store is opened,
// unless they are prepared: Producer.Resolve then refuses to commit them.
//
// Records that were uploaded to the bucket do not count as lost. With o.Bucket, Repair downloads what the disk has
// lost, and rebuilds a damaged table of segments from the objects. Without o.Bucket, readers get those offsets from the
// bucket later. The partition then works, but it is not sound until a repair with the bucket has downloaded them, and
// its PartitionRepair.Err says so. If that is not certain to work, Repair changes nothing, and the error asks for the
// bucket.
//
// Repair takes no records from restore points. A step of the kind RepairLeave names the restore point that still
// contains lost offsets. That restore point stays in the bucket.
//
// Repair may be interrupted at any time and called again. An undamaged directory does not
// change.
//
// Errors: ErrLocked, ErrMember, ErrNewerFormat, ErrNoSpace, ErrTierOwner, ErrInvalidOptions, that of ctx,
// those of the file system and of the bucket. The report has what was found until then.
func Repair(ctx context.Context, dir string, o RepairOptions) (*RepairReport, error) {
	if o.FS == nil {
		o.FS = vfs.Machine()
	}
	if err := datadir.RefuseMember(o.FS, dir, nil, true); err != nil {
		return &RepairReport{}, fmt.Errorf("repair %s: %w", dir, err)
	}
	if o.Bucket != nil {
		o.Bucket = points.Patient(o.Bucket)
	} else if o.AcceptIncomplete {
		return &RepairReport{}, fmt.Errorf("%w: RepairOptions has AcceptIncomplete, but no Bucket", ErrInvalidOptions)
	}
	options := catalog.Options{Dir: dir, Log: log.Options{FS: o.FS}}
	findPoints := func(ctx context.Context, history tier.ID, wanted []tier.Hold) ([]string, error) {
		return points.Find(ctx, o.Bucket, history, wanted)
	}
	report, err := fsck.Repair(ctx, fsck.RepairOptions{FS: o.FS, Dir: dir, Now: time.Now, Apply: o.Apply, Progress: o.Progress, State: watchState, Bucket: o.Bucket,
		AcceptIncomplete: o.AcceptIncomplete,
		FindPoints:       findPoints,
		Recover:          func(ctx context.Context) error { return catalog.Recover(ctx, options) },
		Record:           func(ctx context.Context, records []tier.Record) error { return recordSegments(ctx, options, records) }})
	if errors.Is(err, salvage.ErrWrongBucket) {
		err = fmt.Errorf("%w: %w", ErrTierOwner, err)
	}
	return report, err
}

// recordSegments appends records to the table of uploaded segments of a directory that is not open.
func recordSegments(ctx context.Context, o catalog.Options, records []tier.Record) error {
	const forever = 100 * 365 * 24 * time.Hour // as in catalog.Recover, nothing may expire
	o.RetentionInterval, o.ProducerExpiration = forever, forever
	c, err := catalog.Open(o)
	if err != nil {
		return err
	}
	if c.Total(storage.TierState) == 0 {
		err = c.CreateTopic(ctx, storage.TierState, manager.StateConfig)
	}
	if err == nil {
		table := tier.NewTable(func() (*log.Log, error) { return c.Partition(tier.StatePartition) })
		err = table.Write(ctx, time.Now().UnixMilli(), records...)
	}
	return errors.Join(err, c.Close(ctx))
}

// watchState returns a watcher that finds the transactional ids or groups whose newest record
// in a state topic may be lost.
func watchState(tp TopicPartition) fsck.StateWatch {
	return &stateWatch{transactions: tp.Topic == topic.TransactionState, stale: map[string]bool{}, fresh: map[string]bool{}}
}

// stateWatch groups names by whether something was lost after their newest record.
type stateWatch struct {
	transactions bool
	stale, fresh map[string]bool // the value is true for an ongoing transaction, and for any group
}

// Lost implements log.RepairWatch.
func (w *stateWatch) Lost() {
	maps.Copy(w.stale, w.fresh)
	clear(w.fresh)
}

// Kept implements log.RepairWatch.
func (w *stateWatch) Kept(b batch.Batch) {
	if b.IsControl() {
		return
	}
	var records batch.Records
	defer records.Close()
	for records.Reset(b); records.Next(); {
		name, open := w.read(records.Record())
		if name == "" {
			continue
		}
		delete(w.stale, name)
		w.fresh[name] = open
	}
}

// read returns the transactional id or group of a record, and whether a newer record is to be
// expected.
func (w *stateWatch) read(r *batch.Record) (name string, open bool) {
	if w.transactions {
		id, err := txn.ReadKey(r.Key)
		if err != nil || r.Value == nil {
			return id, false
		}
		t, err := txn.ReadValue(r.Value)
		return id, err != nil || t.State == txn.Ongoing || t.State == txn.PrepareCommit || t.State == txn.PrepareAbort
	}
	name, _ = statetopic.KeyID(r.Key)
	return name, name != ""
}

// Unsure implements fsck.StateWatch.
func (w *stateWatch) Unsure() (names []string) {
	for name, open := range w.stale {
		if open {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
