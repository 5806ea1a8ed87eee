package repair

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
)

// epochs has the leader epochs of a log during its repair.
type epochs struct {
	entries []checkpoint.EpochEntry // of the file; empty if that is missing or damaged
	before  int32                   // of the previous batch
	wrong   bool                    // the file is wrong
	learned bool                    // entries has epochs that the file lacks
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

// learn adds the epoch of a batch from the bucket, which an old copy of the file does not have.
func (e *epochs) learn(b batch.Batch) {
	n, epoch := len(e.entries), b.LeaderEpoch()
	if n == 0 || epoch < 0 || e.recordedEpoch(b.LastOffset()) == epoch {
		return
	}
	// Later entries are of epochs that the copy has begun without writing anything.
	for n > 0 && (e.entries[n-1].Start >= b.BaseOffset() || e.entries[n-1].Epoch > epoch) {
		n--
	}
	if e.entries, e.learned = e.entries[:n], true; n == 0 || e.entries[n-1].Epoch < epoch {
		e.entries = append(e.entries, checkpoint.EpochEntry{Epoch: epoch, Start: b.BaseOffset()})
	}
}

// correctEpoch returns the correct leader epoch of a batch at a position in the i-th segment.
func (e *epochs) correctEpoch(b batch.Batch, i int, pos int64) int32 {
	for _, r := range e.fixes {
		if r.Segment == i && pos >= r.From && pos <= r.To {
			return r.Epoch
		}
	}
	return b.LeaderEpoch()
}

// restoredEpoch returns the leader epoch of a batch that was corrected and ends at pos. Without
// a file of epochs that is the one in its header, if the next batch has the same.
func (s *scan) restoredEpoch(b batch.Batch, pos, due int64) (int32, error) {
	epoch := b.LeaderEpoch()
	if s.epochs.recordedEpoch(due) < 0 && epoch != s.epochs.before {
		after, found, err := s.epochAfter(pos, due+int64(b.LastOffsetDelta())+1)
		if err != nil || found && after == epoch {
			return epoch, err
		}
	}
	return s.epochs.likelyEpoch(due, epoch), nil
}

// epochAfter returns the leader epoch of the next valid batch after pos, where offset next is
// expected. That may be after damage, or in a later segment.
func (s *scan) epochAfter(pos, next int64) (epoch int32, found bool, err error) {
	ahead := *s
	ahead.next = next
	look := func(b batch.Batch, _ int64) (more bool) {
		epoch, found = b.LeaderEpoch(), b.BaseOffset() >= next // otherwise it is misplaced
		return !found
	}
	err = ahead.eachSound(pos, look)
	for i := s.i + 1; i < len(s.segments) && !found && err == nil; i++ {
		err = s.eachSoundIn(s.segments[i], look)
	}
	return epoch, found, err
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
