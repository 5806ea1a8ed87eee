package logscan

import (
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Gaps describes which offsets of a log may have no batch although nothing is damaged. It does
// not say which program compacts or uploads segments. The zero value is right for a log of which
// nothing is known.
type Gaps struct {
	Scope Scope
	// Compacted is set if a cleaner is known to work on the log.
	Compacted bool
	// CompactedTo is the offset that a cleaner recorded, and never compacts beyond; 0: unknown.
	CompactedTo int64
	// Rewritten is the offset below which oncelog's cleaner may have replaced segments; 0: it has not.
	Rewritten int64
	// Chained is set if no other program wrote or cleaned the log. Then each segment begins where
	// the one before it ends, and gaps are only inside of them.
	Chained bool
	// Kept has, in order, offsets that no cleaner removes; see KeptOffsets. It is not stored, so
	// a reader of the producer state sets it.
	Kept []int64
	// Settled is set if Kafka's cleaner was not interrupted by the last stop, although that was not clean.
	// Then CompactedTo and Kept hold below the recovery point. Source.Overlay sets it.
	Settled bool
	// Tiered is set if segments before the first one may be in a remote store of Kafka.
	Tiered bool
	// OwnTier is set if they may be in the bucket of this store.
	OwnTier bool
}

// Scope is where the writers of a log can have left gaps.
type Scope uint8

const (
	// GapsAnywhere: another program wrote the log, or may have.
	GapsAnywhere Scope = iota
	// GapsInSegments: each segment from the recovery point on was begun where the one before it
	// ended. Gaps between them are only below Gaps.CompactedTo.
	GapsInSegments
	// GapsNowhere: oncelog wrote every segment, and none was compacted.
	GapsNowhere
)

// None reports whether every offset must have a batch.
func (g *Gaps) None() bool { return g.Scope == GapsNowhere }

// Gap is why offsets have no batch.
type Gap uint8

const (
	// GapDamage: the batches were on the device, and are gone.
	GapDamage Gap = iota
	// GapLost: the batches were not on the device at a crash. The log ends before them.
	GapLost
	// GapRemote: the batches are in a remote store.
	GapRemote
	// GapCompacted: a cleaner removed the batches.
	GapCompacted
	// GapUnproven: a cleaner removed the batches if others show that one was at work. Otherwise
	// the gap is damage.
	GapUnproven
)

// Between returns why the offsets [from, next) between two segments have no batch.
func (s *Source) Between(from, next int64) Gap {
	g := &s.Gaps
	// A leader's batch that is so far away that no index has both begins a segment of its own.
	chained := g.None() || g.Scope == GapsInSegments && next >= s.Durable() && next-from <= math.MaxInt32
	kept, _ := slices.BinarySearch(g.Kept, from)
	settled := s.Clean || g.Settled && from < s.Durable()
	switch {
	case g.Chained && next-from <= math.MaxInt32 && from < s.Durable():
		return GapDamage
	case settled && kept < len(g.Kept) && g.Kept[kept] < next:
		return GapDamage
	case !g.None() && from < g.CompactedTo:
		return GapCompacted
	case chained && from >= s.Durable():
		return GapLost
	case chained, settled && g.CompactedTo > 0: // after a crash of Kafka the cleaner's offset may be old
		return GapDamage
	}
	return GapUnproven
}

// isSettled determines Gaps.Settled for a log that was not closed cleanly. Without it, killing a store would
// turn a lost segment, which readers got an error for, into a gap that they skip.
func (s *Source) isSettled() (bool, error) {
	if s.Gaps.Scope != GapsAnywhere {
		return true, nil
	}
	listing, err := s.list()
	if errors.Is(err, fs.ErrNotExist) { // another process has removed a file
		return false, nil
	}
	if err != nil || len(listing.Segments) == 0 {
		return false, err
	}
	active := listing.Segments[len(listing.Segments)-1]
	kafka, err := s.wasActiveInKafka(active)
	return !kafka && active.Paths[segment.KindOffsetIndex] != "", err
}

// Before returns why the offsets from the log start to the first segment have no batch.
// Compaction leaves no such gap.
func (s *Source) Before(first int64) Gap {
	if (s.Gaps.OwnTier || s.Gaps.Tiered && s.Points.Listed) && s.Points.LogStart < first {
		return GapRemote
	}
	return GapDamage
}

// Start returns the log start of a log whose first segment begins at first and whose file of
// leader epochs has these entries. The log may start before that segment, if earlier segments
// were lost or are in a remote store. The first leader epoch moves up with the log start, so an
// epoch from before the first segment shows that too. Without epochs, the recorded log start is
// used if only oncelog wrote the log, because it is recorded before a segment is removed.
func (s *Source) Start(first int64, epochs []checkpoint.EpochEntry) int64 {
	recorded := s.Points.LogStart
	switch {
	case recorded >= first || s.Points.Listed || s.Gaps.OwnTier && s.Member:
		return recorded
	case len(epochs) > 0:
		return min(max(recorded, epochs[0].Start), first)
	case s.Gaps.None() || s.Gaps.OwnTier || s.hasOwnStart:
		return recorded
	}
	return first
}

// KeptOffsets returns, in order, offsets that compaction does not remove from a log with this
// producer state at its end: the last batch of each producer, and what follows the start of the
// earliest ongoing transaction.
func KeptOffsets(t *producerstate.Table) (kept []int64) {
	for p := range t.All() {
		if p.Batches > 0 {
			kept = append(kept, p.LastOffset)
		}
		if p.TxnFirst >= 0 {
			kept = append(kept, p.TxnFirst)
		}
	}
	slices.Sort(kept)
	return kept
}

// ShowsCompaction reports whether an undamaged batch of the segment at base has fewer records
// than offsets, or follows a gap. Only compaction removes records from a file. Damage ends the
// search; a reader will report it.
func ShowsCompaction(file vfs.File, base, size int64) (found bool, err error) {
	sequence := segment.NewSequence(file, base, size, base, false)
	_, err = Batches(file, 0, size, false, func(b batch.Batch, pos int64) (more bool, err error) {
		due := sequence.Next
		if err := sequence.Accept(b, pos); err != nil {
			return false, err
		}
		found = (b.BaseOffset() > due || int64(b.RecordCount()) <= int64(b.LastOffsetDelta())) && b.Check() == nil
		return !found, nil
	})
	if segment.Misplaced(err) {
		err = nil
	}
	return found, err
}
