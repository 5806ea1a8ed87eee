package sim

import (
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog/log"
)

func (h *history) retain(p *partition, l *log.Log) {
	before := l.Frontiers()
	limits, maybe := p.config.RetentionAge > 0 || p.config.RetentionBytes > 0, p.startMax
	if limits {
		p.startMax = math.MaxInt64 // records that are appended meanwhile may also be deleted
	}
	p.removedWhenFull = p.removedWhenFull || h.full
	n, err := l.Retain(ctx)
	h.tracef("%s retain: %d, %v", p.tp, n, err)
	if h.dead() || !h.allow(p, "retain", err) {
		return
	}
	f := l.Frontiers()
	h.noteStart(p, f.LogStart)
	p.startMax = maybe
	if !limits && f.LogStart != before.LogStart {
		h.fail("%s: retention without limits moves the log start from %d to %d", p.tp, before.LogStart, f.LogStart)
	}
	if !h.setup.bare && p.config.RetentionBytes == 0 && f.LogStart != before.LogStart && h.noneOlder(p.config.RetentionAge) {
		h.fail("%s: retention by age moves the log start from %d to %d, and no record is so old", p.tp, before.LogStart, f.LogStart)
	}
}

// noteStart records that the log start moved. An earlier attempt to move it elsewhere, which
// failed, may still have taken effect.
func (h *history) noteStart(p *partition, start int64) {
	if start < p.start || start > max(p.start, p.startMax) {
		h.fail("%s starts at %d, the model at %d", p.tp, start, p.start)
	}
	p.start = start
	p.epochs = epochsFrom(p.epochs, start)
}

func (h *history) deleteRecords(p *partition, l *log.Log) {
	f := l.Frontiers()
	offset := f.LogStart + h.rng.Int64N(f.HighWatermark-min(f.LogStart, f.HighWatermark)+1)
	if h.chance(0.1) {
		offset = f.HighWatermark + 1
	}
	want := offset
	if offset <= f.HighWatermark {
		p.startMax = max(p.startMax, offset)
	}
	p.removedWhenFull = p.removedWhenFull || h.full
	start, err := l.DeleteRecords(ctx, offset)
	h.tracef("%s delete records below %d: %d, %v", p.tp, offset, start, err)
	if errors.Is(err, log.ErrOffsetOutOfRange) && offset > f.HighWatermark || h.dead() || !h.allow(p, "delete records", err) {
		return
	}
	if start != max(want, f.LogStart) {
		h.fail("%s: records below %d deleted, the log starts at %d", p.tp, want, start)
	}
	h.noteStart(p, start)
}

func (h *history) truncate(p *partition, l *log.Log) {
	f := l.Frontiers()
	low := f.HighWatermark
	if p.replicated {
		low = max(low, p.maxVisible)
	}
	low = max(low, f.LogStart)
	offset := low + h.rng.Int64N(f.LogEnd-min(low, f.LogEnd)+2)
	inside := offset < f.LogEnd && !p.boundary(offset)
	if !inside {
		p.truncateTo, p.truncateEpochs = offset, p.epochsEnd(offset)
	}
	var err error
	h.alone(func() { err = l.Truncate(ctx, offset) })
	h.tracef("%s truncate to %d: %v", p.tp, offset, err)
	if h.dead() {
		return
	}
	if errors.Is(err, log.ErrBelowHighWatermark) && l.Frontiers().HighWatermark > offset {
		p.truncateTo = -1 // sealing rolled segments moved the high watermark
		return
	}
	if inside {
		if !errors.Is(err, log.ErrNotBatchBoundary) {
			h.allow(p, "truncate in the middle of a batch", err)
			if err == nil {
				h.fail("%s is truncated to %d, in the middle of a batch", p.tp, offset)
			}
		}
		return
	}
	if !h.allow(p, "truncate", err) {
		if l.Failed() == nil {
			p.truncateTo = -1
			h.adoptEpochs(p, l, offset)
		}
		return
	}
	p.truncateTo = -1
	p.epochs = dropEpochs(p.epochs, p.epochsEnd(offset))
	if offset < p.end() {
		p.cut(offset)
		clear(p.verified)
		p.killSafe, p.powerSafe = min(p.killSafe, offset), min(p.powerSafe, offset)
	}
	h.scan(p, l)
	h.checkState(p, l)
}

// adoptEpochs adopts the leader epochs of a log in which changing them failed. On disk there
// may be either version.
func (h *history) adoptEpochs(p *partition, l *log.Log, offset int64) {
	dropped := dropEpochs(p.epochs, p.epochsEnd(offset))
	if slices.Equal(storedEpochs(l), entriesOf(dropped)) {
		if n := len(p.epochs); n > len(dropped) {
			p.possibleEpochs = append(p.possibleEpochs, p.epochs[n-1])
		}
		p.epochs = dropped
	}
}

func (h *history) beginEpoch(p *partition, l *log.Log) {
	e := p.epoch() + int32(h.rng.IntN(4)) - 1
	next := epoch{begun: true}
	next.Epoch, next.Start = e, p.end()
	known := len(p.epochs) > 0
	stale := e < 0 || known && e < p.storedEpoch()
	if !stale {
		p.possibleEpochs = append(p.possibleEpochs[max(len(p.possibleEpochs)-5, 0):], next)
	}
	before := p.epochs
	if !stale {
		if e < p.awaited {
			p.awaited = 0
		}
		if p.epochsBefore == nil {
			p.epochsBefore = before
		}
		p.epochs = assign(before, epoch{EpochEntry: next.EpochEntry}) // applies to appends during the call
	}
	err := l.BeginEpoch(e)
	h.tracef("%s begin epoch %d at %d: %v", p.tp, e, next.Start, err)
	if stale {
		if !errors.Is(err, log.ErrStaleLeaderEpoch) {
			h.fail("%s begins epoch %d, it is at %d: %v", p.tp, e, p.epoch(), err)
		}
		return
	}
	if h.dead() {
		return
	}
	if !h.allow(p, "begin epoch", err) {
		return
	}
	for i := range p.epochs {
		if p.epochs[i].Epoch == e {
			p.epochs[i].begun = true
			p.possibleEpochs = nil
		}
	}
	p.epochsBefore = nil
	// Otherwise a later epoch began in the meantime, and may be lost with its batch.
}

// advance moves the high watermark of a replicated log, as its leader would.
func (h *history) advance(p *partition, l *log.Log) {
	f := l.Frontiers()
	bound := f.LogEnd
	if p.config.Durability == log.DurabilityFsync {
		bound = f.Durable
	}
	to := f.HighWatermark + h.rng.Int64N(max(bound-f.HighWatermark, 0)+1)
	p.highWatermark = to
	l.AdvanceHighWatermark(to)
	h.tracef("%s high watermark to %d", p.tp, to)
	p.maxVisible = max(p.maxVisible, to)
	p.killSafe = max(p.killSafe, to)
	if p.config.Durability == log.DurabilityFsync {
		p.powerSafe = max(p.powerSafe, to)
	}
}

// reopenPartition opens one partition again, in histories of logs without a store.
func (h *history) reopenPartition(p *partition) {
	if !h.bare {
		return
	}
	h.tracef("%s opened again", p.tp)
	var err error
	h.alone(func() { err = h.sys.reopen(p.tp) })
	if h.dead() {
		return
	}
	if err != nil {
		h.allow(p, "reopen", err)
		return
	}
	l, err := h.sys.partition(p.tp)
	if err != nil {
		h.fail("%s: %v", p.tp, err)
	}
	h.reconcileReopened(p, l)
}
