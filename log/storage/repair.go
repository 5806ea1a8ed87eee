package storage

import "github.com/oncelog/oncelog/batch"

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
