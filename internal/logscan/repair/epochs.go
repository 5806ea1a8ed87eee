package repair

import (
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/logscan"
	"github.com/oncelog/oncelog/internal/segment"
)

// epochs has the leader epochs of a log during its repair.
type epochs struct {
	entries []checkpoint.EpochEntry // of the file; empty if that is missing or damaged
	before  int32                   // of the previous batch
	wrong   bool                    // the file is wrong
	fixes   []logscan.EpochRun      // batches whose epoch is wrong, with the right one
}

func (e *epochs) load(s *logscan.Source) error {
	f, err := s.ReadEpochs()
	if _, disorder := f.OutOfOrder(); !disorder { // otherwise the epochs are taken from the batches
		e.entries = f.Entries
	}
	e.before = batch.None
	return err
}

// recordedEpoch returns the epoch of an offset according to the file, or batch.None.
func (e *epochs) recordedEpoch(offset int64) int32 {
	epoch := int32(batch.None)
	for _, entry := range e.entries {
		if entry.Start <= offset {
			epoch = entry.Epoch
		}
	}
	return epoch
}

// keep records the epoch of a batch that is kept.
func (e *epochs) keep(epoch int32) { e.before = epoch }

// correctEpoch returns the correct leader epoch of a batch at a position in the i-th segment.
func (e *epochs) correctEpoch(b batch.Batch, i int, pos int64) int32 {
	for _, r := range e.fixes {
		if r.Segment == i && pos >= r.From && pos <= r.To {
			return r.Epoch
		}
	}
	return b.LeaderEpoch()
}

// epochNeighbours is how many batches after a damaged one are compared with its epoch.
const epochNeighbours = 1

// restoredEpoch returns the leader epoch of a batch that was corrected and ends at pos. Without
// a file of epochs that is the one in its header, if the next batch has the same.
func (s *scan) restoredEpoch(b batch.Batch, pos, due int64) (int32, error) {
	epoch := b.LeaderEpoch()
	if s.epochs.recordedEpoch(due) < 0 && epoch != s.epochs.before {
		after, err := s.epochsAfter(pos, due+int64(b.LastOffsetDelta())+1)
		if err != nil || len(after) > 0 && after[0] == epoch {
			return epoch, err
		}
	}
	return s.epochs.likelyEpoch(due, epoch), nil
}

// epochsAfter returns the leader epochs of the next valid batches after pos, where offset next
// is expected. It includes batches after damage and in later segments.
func (s *scan) epochsAfter(pos, next int64) (after []int32, err error) {
	ahead := *s
	ahead.next = next
	add := func(b batch.Batch, _ int64) (more bool) {
		if b.BaseOffset() >= ahead.next { // otherwise it is misplaced
			after, ahead.next = append(after, b.LeaderEpoch()), b.NextOffset()
		}
		return len(after) < epochNeighbours
	}
	err = ahead.eachSound(pos, add)
	for _, f := range s.segments[s.i+1:] {
		if err != nil || len(after) == epochNeighbours {
			break
		}
		if ahead.file, err = s.o.FS.Open(f.Paths[segment.KindLog]); err == nil {
			ahead.from = f
			err = errors.Join(ahead.eachSound(0, add), ahead.file.Close())
		}
	}
	return after, err
}

// likelyEpoch returns the epoch of an offset according to the file, otherwise that of the previous
// batch, otherwise epoch.
func (e *epochs) likelyEpoch(offset int64, epoch int32) int32 {
	if filed := e.recordedEpoch(offset); filed >= 0 {
		return filed
	}
	if e.before >= 0 {
		return e.before
	}
	return epoch
}
