package storage

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// RepairKind is the kind of a RepairStep.
type RepairKind string

// Kinds of RepairStep.
const (
	// RepairRestore corrects header fields that the checksum of a batch does not cover, or a
	// single wrong bit. Nothing is lost.
	RepairRestore RepairKind = "restore"
	// RepairCut removes bytes that are not a valid batch from a segment. An empty batch covers
	// their offsets.
	RepairCut RepairKind = "cut"
	// RepairSkip covers offsets whose records are missing, together with their segment, by an
	// empty batch.
	RepairSkip RepairKind = "skip"
	// RepairRebuild removes a file that contradicts the log and can be derived from it: an
	// index, a producer snapshot, the leader epochs.
	RepairRebuild RepairKind = "rebuild"
	// RepairLeave changes nothing, because it is unknown whether this is damage, or what was
	// there.
	RepairLeave RepairKind = "leave"
	// RepairBucket uses the bucket of a tiered partition for offsets that the disk has lost, or for
	// records that the table of uploaded segments has lost. Nothing is lost.
	RepairBucket RepairKind = "bucket"
)

// RepairStep is the repair of one damaged place.
type RepairStep struct {
	Kind RepairKind
	File string // the damaged or missing file
	Pos  int64  // byte position in it; 0 for whole files
	// Bytes that are removed from the file, and how many batches they are known to contain.
	Bytes, Batches int64
	// Offsets [First, Next) have no records afterwards. Both are the same if none are lost.
	First, Next int64
	// Producer is the producer in the header of a damaged batch if that is plausible, otherwise
	// batch.NoProducer.
	Producer batch.Producer
	Reason   string
}

// Outcomes of a transaction.
const (
	OutcomeCommitted = "committed"
	OutcomeAborted   = "aborted"
	OutcomeOngoing   = "ongoing"
)

// RepairTransaction is a transaction that loses, or may lose, records or its marker.
type RepairTransaction struct {
	Producer batch.Producer
	First    int64 // offset of its first remaining batch; -1: there is none
	// Certain reports whether the header of a damaged batch names the transaction. Otherwise
	// the transaction was ongoing where unidentifiable data was lost.
	Certain bool
	// Outcome after the repair. If the marker was lost, the next marker of the producer
	// determines it; without one it is OutcomeOngoing.
	Outcome string
	Marker  int64 // offset of that marker; -1: none
}

// RepairPlan describes the repair of one partition and what is left afterwards.
type RepairPlan struct {
	Partition    TopicPartition
	LogStart     int64
	LogEnd       int64
	Batches      int64 // number of batches that are kept
	Bytes        int64 // size of these batches
	Steps        []RepairStep
	Transactions []RepairTransaction

	changes Changes // nil in a plan that a program made
}

// SetChanges attaches to a plan the files that it writes.
func SetChanges(p *RepairPlan, c Changes) { p.changes = c }

// Needed reports whether there is anything to repair.
func (p *RepairPlan) Needed() bool {
	return slices.ContainsFunc(p.Steps, func(s RepairStep) bool { return s.Kind != RepairLeave })
}

// Renames reports whether the plan only renames segments that have the wrong name. Afterwards
// the partition needs another plan.
func (p *RepairPlan) Renames() bool { return p.changes != nil && p.changes.Renames() }

// LostBytes returns how many bytes of log the repair removes.
func (p *RepairPlan) LostBytes() (n int64) {
	for i := range p.Steps {
		n += p.Steps[i].Bytes
	}
	return n
}

// LostOffsets returns how many offsets have no records after the repair.
func (p *RepairPlan) LostOffsets() (n int64) {
	for i := range p.Steps {
		n += p.Steps[i].Next - p.Steps[i].First
	}
	return n
}

// Apply repairs the partition as planned, with Prepare and Replace. It returns the directory
// with copies of all files that it replaced or removed, or "" if there was nothing to repair.
func (p *RepairPlan) Apply(ctx context.Context) (kept string, err error) {
	if !p.Needed() {
		return "", nil
	}
	r, err := p.Prepare(ctx)
	if err != nil {
		return "", err
	}
	return r.Kept, r.Replace()
}

// Prepare does everything that needs disk space. It saves a copy of each file that will be
// replaced or removed, with a README on how to restore them, and writes the new segments under
// temporary names. All of it is synced. If Prepare fails, the partition has not changed.
//
// Errors: log.ErrNoSpace, the error of ctx, errors of the file system.
func (p *RepairPlan) Prepare(ctx context.Context) (*PreparedRepair, error) {
	if p.changes == nil {
		return nil, fmt.Errorf("repair %s: there is no plan for it", p.Partition)
	}
	kept, files, err := p.changes.Prepare(ctx)
	if err != nil {
		return nil, err
	}
	return &PreparedRepair{Kept: kept, files: files}, nil
}

// PreparedRepair is a repair of one partition that only has to rename and remove files.
type PreparedRepair struct {
	Kept string // directory with the copies

	files Prepared
}

// Replace moves the new segments to their places. If it is interrupted, the partition is no
// more damaged than before, and a new plan does the rest. Afterwards load and recover the log,
// which rebuilds the indexes.
func (r *PreparedRepair) Replace() error { return r.files.Replace() }

// Discard removes the files that Prepare created. Call it instead of Replace.
func (r *PreparedRepair) Discard() error { return r.files.Discard() }

// RepairOptions of log.PlanRepair.
type RepairOptions struct {
	// Refused is the error with which the partition failed to open; nil: it opens.
	Refused error
	// Progress is called with the number of bytes read since the last call; nil: it is not
	// called.
	Progress func(bytes int64)
	// Watch receives the kept batches if anything is lost; may be nil.
	Watch RepairWatch
}

// RepairWatch receives the batches that a repair keeps, in order, and where data between them
// is lost.
type RepairWatch interface {
	Kept(b batch.Batch)
	Lost()
}

// RepairReport is the result of oncelog.Repair.
type RepairReport struct {
	Files      []RepairFile      // at the root of the directory, and topic ids of partitions
	Partitions []PartitionRepair // all partitions, in order
	// Sound is set if nothing is left to repair, because nothing was damaged or everything was
	// repaired.
	Sound bool
}

// Needed reports whether there is anything to repair.
func (r *RepairReport) Needed() bool {
	return len(r.Files) > 0 || slices.ContainsFunc(r.Partitions, func(p PartitionRepair) bool { return p.Needed() })
}

// RepairFile is a damaged file at the root of a data directory, or a partition.metadata
// with a wrong topic id.
type RepairFile struct {
	Path   string
	Reason string // what is wrong with it
	Effect string // what happens to its content
	Kept   string // the copy; "" if there is none, or nothing was changed yet
}

// PartitionRepair is the repair of one partition.
type PartitionRepair struct {
	RepairPlan
	// Unsure has, for a state topic, the transactional ids whose decision may be lost, or the
	// groups whose committed offsets may be lost.
	Unsure []string
	Kept   []string // directories with copies of the removed data, and a README
	Err    error    // why the partition cannot be repaired, or nil
}

// Changes has the files that a plan of a repair writes. RepairPlan describes the methods.
type Changes interface {
	Renames() bool
	Prepare(context.Context) (kept string, _ Prepared, _ error)
}

// Prepared has the files that were written. PreparedRepair describes the methods.
type Prepared interface {
	Replace() error
	Discard() error
}
