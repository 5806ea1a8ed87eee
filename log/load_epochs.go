package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// loadEpochs sets the leader epochs to those of their file and of the batches that were read. If
// the file is missing or damaged, its entries are rebuilt from all batches. settled is logscan.Gaps.Settled.
func (p *loader) loadEpochs(settled bool) error {
	l, f := p.log, &p.plan.Epochs
	// A file that Kafka would refuse is written again.
	l.epochs.Load(f.Entries, f.Err != nil || f.Refused != nil)
	for i, e := range p.plan.Begun {
		end := p.plan.Offset
		if i+1 < len(p.plan.Begun) {
			end = p.plan.Begun[i+1].Start
		}
		// The file is written before the recovery point, so batches below that which contradict it are damaged.
		if filed := settled && len(f.Entries) > 0 && end <= l.o.Points.RecoveryPoint; !filed {
			l.epochs.Learn(e.Epoch, e.Start)
		}
	}
	lost, err := p.epochsLost()
	if lost && err == nil && !p.plan.HasAllEpochs() {
		err = p.scanEpochs()
	}
	if g := &p.source.Gaps; (g.None() || g.OwnTier) && l.LocalStart() > p.plan.Start {
		l.epochs.ExtendStart(p.plan.Start)
	}
	// An epoch that began at the log end stays: BeginEpoch made it durable, though no batch has
	// it yet.
	l.epochs.TruncateEnd(p.plan.Offset + 1)
	l.epochs.TruncateStart(p.plan.Start)
	return err
}

// epochsLost reports whether the file of leader epochs is unusable, or has no entries although the
// newest batches have an epoch.
func (p *loader) epochsLost() (bool, error) {
	if f := &p.plan.Epochs; f.Err != nil || len(f.Entries) > 0 {
		return f.Err != nil, nil
	}
	for i := range slices.Backward(p.log.view.Load().segments) {
		f := p.plan.Segment(i)
		if f.Size < batch.HeaderSize {
			continue
		}
		file, err := p.log.o.FS.Open(f.Paths[segment.KindLog])
		if err != nil {
			return false, err
		}
		var head [batch.HeaderSize]byte
		_, err = file.ReadAt(head[:], 0)
		return batch.Batch(head[:]).LeaderEpoch() >= 0, errors.Join(err, file.Close())
	}
	return false, nil
}

// scanEpochs rebuilds the leader epochs from all batches after their file was lost. Epochs
// never decrease along a log. If batches contradict that, the wrong ones must not get into the
// new file, or the right ones would be reported as damaged afterwards.
func (p *loader) scanEpochs() error {
	l := p.log
	var runs []logscan.EpochRun
	for i, s := range l.view.Load().segments {
		h, err := s.Acquire()
		if err != nil {
			return err
		}
		pos := int64(0)
		err = l.eachBatch(s, h.File, 0, func(b batch.Batch) (more bool, err error) {
			if n := len(runs); n > 0 && runs[n-1].Epoch == b.LeaderEpoch() {
				runs[n-1].Batches++
			} else if b.LeaderEpoch() >= 0 {
				runs = append(runs, logscan.EpochRun{Epoch: b.LeaderEpoch(), Batches: 1, Segment: i, From: pos, First: b.BaseOffset()})
			}
			pos += int64(len(b))
			return true, nil
		})
		if err := errors.Join(err, h.Release()); err != nil {
			return err
		}
	}
	if len(runs) <= logscan.EpochRunsMax {
		logscan.JudgeEpochs(runs)
	}
	l.epochs.TruncateEnd(0)
	for i, r := range runs {
		if r.Verdict == logscan.EpochRight {
			l.epochs.Learn(r.Epoch, r.First)
			continue
		}
		next := int64(-1)
		if i+1 < len(runs) {
			next = runs[i+1].First
		}
		cause := fmt.Errorf("%w: %d, which other batches contradict", ErrStaleLeaderEpoch, r.Epoch)
		if err := p.plan.AddDamage(logscan.NewDamage(*p.plan.Segment(r.Segment), r.From, r.First, next, cause)); err != nil {
			return err
		}
	}
	return nil
}
