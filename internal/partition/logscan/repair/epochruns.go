package repair

import (
	"fmt"
	"math"
	"math/bits"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// decideEpochs finds the batches whose leader epoch is wrong. The checksum does not cover the
// epoch, but epochs never decrease along a log. So the smallest set of batches that have to
// change to achieve that is wrong, if there is only one such set. The file of epochs has
// priority, unless more batches would be wrong by it than an error in the file itself explains,
// because the file may have been rebuilt from a wrong batch.
func (s *scan) decideEpochs() error {
	runs, recorded, err := s.epochRuns()
	if err != nil || len(runs) > logscan.EpochRunsMax {
		return err
	}
	against := 0
	for i, r := range runs {
		if recorded[i] >= 0 && recorded[i] != r.Epoch {
			against += r.Batches
		}
	}
	wrong, missing, derived := logscan.JudgeEpochs(runs), 0, false
	for i, r := range runs {
		derived = derived || r.Verdict != logscan.EpochRight && recorded[i] == r.Epoch
		if r.Verdict == logscan.EpochRight && recorded[i] >= 0 && recorded[i] != r.Epoch {
			missing++
		}
	}
	if derived {
		missing = 0
	}
	e := &s.epochs
	filed := len(e.entries) > 0 && against <= wrong+missing
	if e.wrong = len(e.entries) > 0 && !filed; e.wrong {
		e.entries = nil
	}
	for i := range runs {
		r := &runs[i]
		switch {
		case filed && recorded[i] >= 0:
			if recorded[i] != r.Epoch {
				e.fix(*r, recorded[i])
			}
			continue
		case r.Verdict == logscan.EpochWrong:
			if right, certain := rightEpoch(runs, i); certain {
				e.fix(*r, right)
				continue
			}
			r.Verdict = logscan.EpochUnsure
		}
		if r.Verdict == logscan.EpochUnsure {
			s.plan.Steps = append(s.plan.Steps, storage.RepairStep{Kind: storage.RepairLeave, File: s.segments[r.Segment].Paths[segment.KindLog], Pos: r.From, First: r.First, Next: r.First, Producer: batch.NoProducer,
				Reason: fmt.Sprintf("leader epoch %d contradicts other batches, and nothing shows which is wrong: put %s back, or write what is right into it, and repair again", r.Epoch, checkpoint.LeaderEpochFile)})
		} else if e.wrong && (len(e.entries) == 0 || e.entries[len(e.entries)-1].Epoch < r.Epoch) {
			e.entries = append(e.entries, checkpoint.EpochEntry{Epoch: r.Epoch, Start: r.First})
		}
	}
	return nil
}

// fix records the right epoch of a run.
func (e *epochs) fix(r logscan.EpochRun, right int32) {
	r.Epoch = right
	e.fixes = append(e.fixes, r)
}

// epochRuns reads the leader epochs of all valid batches. It leaves out those without an epoch, which contradict
// nothing. recorded has for each run the epoch according to the file, or batch.None.
func (s *scan) epochRuns() (runs []logscan.EpochRun, recorded []int32, err error) {
	next := int64(0)
	for i, f := range s.segments {
		next = max(next, f.Base)
		limit := int64(math.MaxInt64)
		if i+1 < len(s.segments) {
			limit = s.segments[i+1].Base
		}
		err = s.eachSoundIn(f, func(b batch.Batch, pos int64) bool {
			first := next
			if base := b.BaseOffset(); base > next && b.NextOffset() <= limit {
				first = base
			}
			next = first + int64(b.LastOffsetDelta()) + 1
			if b.LeaderEpoch() == batch.None {
				return true
			}
			r, filed := logscan.EpochRun{Epoch: b.LeaderEpoch(), Batches: 1, Segment: i, From: pos, To: pos, First: first}, s.epochs.recordedEpoch(next-1)
			if n := len(runs); n > 0 && runs[n-1].Epoch == r.Epoch && recorded[n-1] == filed && runs[n-1].Segment == i {
				runs[n-1].Batches, runs[n-1].To = runs[n-1].Batches+1, pos
			} else {
				runs, recorded = append(runs, r), append(recorded, filed)
			}
			return len(runs) <= logscan.EpochRunsMax
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return runs, recorded, nil
}

// rightEpoch returns the correct epoch of the i-th run, which is wrong. It is that of its
// neighbours if they agree, otherwise the one that differs in a single bit.
func rightEpoch(runs []logscan.EpochRun, i int) (epoch int32, certain bool) {
	before, after := int32(-1), int32(-1)
	for j := i - 1; j >= 0 && before < 0; j-- {
		if runs[j].Verdict == logscan.EpochRight {
			before = runs[j].Epoch
		}
	}
	for j := i + 1; j < len(runs) && after < 0; j++ {
		if runs[j].Verdict == logscan.EpochRight {
			after = runs[j].Epoch
		}
	}
	oneBit := func(right int32) bool { return bits.OnesCount32(uint32(right^runs[i].Epoch)) == 1 }
	switch {
	case before < 0:
		return after, after >= 0
	case after < 0 || before == after:
		return before, true
	case oneBit(before) != oneBit(after):
		if oneBit(before) {
			return before, true
		}
		return after, true
	}
	return -1, false
}
