package sim

import (
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
	"github.com/oncelog/oncelog/log"
)

// entry is one batch of a log, as it must be stored.
type entry struct {
	client batch.Batch // as it was sent
	bytes  batch.Batch
	header batch.Header
	marker *batch.Marker
	times  []int64 // timestamps of its records, in ms
	size   int     // approximate size of each value
	when   moment

	decoded *cleanmodel.Batch // bytes; nil until it is needed
}

func (e *entry) next() int64 { return e.header.NextOffset() }

// loss is the kind of crash between two lives.
type loss uint8

const (
	lossNone  loss = iota // a clean close, or a partition that was opened again
	lossKill              // the process ended: everything written stays
	lossPower             // the power failed: any part of what is not synced is lost
)

// partition is what the model knows of one partition.
type partition struct {
	tp         topic.Partition
	config     log.Config
	replicated bool

	// log has every batch from offset 0 on, including deleted ones, but not truncated or lost
	// ones. state is the result of replaying it.
	log   []entry
	state *fold
	compacted
	// epochs has the leader epochs, as if the log began at 0.
	epochs []epoch
	// awaited is the epoch that the store began at the last opening, or 0; given is the greatest
	// that it ever began.
	awaited, given int32

	// Guarantees: the end of the process loses nothing below killSafe, and a power loss nothing
	// below powerSafe.
	start               int64
	killSafe, powerSafe int64
	// maxVisible is the greatest high watermark that a reader may rely on, highWatermark the
	// last one of this life.
	maxVisible, highWatermark int64

	// Unfinished operations when the last life ended, or after an error.
	pending    []entry // some or all of them may follow the log
	startMax   int64   // the log start may be as high as this
	truncateTo int64   // the log may end here; −1: no truncation
	// truncateEpochs is the offset from which on that truncation drops epochs.
	truncateEpochs int64
	possibleEpochs []epoch
	// removedWhenFull says that batches may have been removed without space for the file of epochs.
	removedWhenFull bool
	// epochsBefore has the epochs from before a change that failed.
	epochsBefore []epoch
	// truncated has the batches that the last truncation removed.
	truncated []entry
	// inFlight is an append in progress, which may be in the log already.
	inFlight []entry

	// unopened is the kind of crash since the partition was last open, if it did not open.
	// unopenedAt is the clock when that began.
	unopened   loss
	unopenedAt int64
	// refusedAlone says that Reopen has refused the partition while the store had no journal. The store remembers that,
	// so the segments decide its end, also if there is a journal by the next start.
	refusedAlone bool

	// Lowest sequences with which guards were taken, in this life.
	verified map[int64]verified
	// Producers with a refused batch that may be sent again.
	mayResend map[int64]bool
	// The last batch that each producer sent, to send it again.
	sent map[int64]entry
}

type verified struct {
	epoch  int16
	lowest int32
}

func newPartition(tp topic.Partition, c log.Config, replicated bool) *partition {
	return &partition{
		tp: tp, config: c, replicated: replicated, state: newFold(), truncateTo: -1,
		verified: map[int64]verified{}, mayResend: map[int64]bool{}, sent: map[int64]entry{},
	}
}

func (p *partition) end() int64 {
	if len(p.log) == 0 {
		return 0
	}
	return p.log[len(p.log)-1].next()
}

// push adds a batch at the end.
func (p *partition) push(e entry) {
	p.log = append(p.log, e)
	p.state.apply(&e.header, e.marker)
	next := epoch{Epoch: e.header.LeaderEpoch, Start: e.header.BaseOffset}
	if n := len(p.epochs); n > 0 && p.epochs[n-1].begun && p.epochs[n-1].Start == next.Start && p.epochs[n-1].Epoch < next.Epoch {
		p.possibleEpochs = append(p.possibleEpochs, p.epochs[n-1]) // it applies again if the batch is lost
	}
	p.epochs = assign(p.epochs, next)
	if e.header.IsTransactional() {
		delete(p.verified, e.header.Producer.ID)
	}
}

// cut removes the batches from offset on, and computes the state of the rest.
func (p *partition) cut(offset int64) {
	i := p.index(offset)
	if i == len(p.log) {
		return
	}
	p.log, p.truncated = slices.Clone(p.log[:i]), p.log[i:]
	p.refold()
}

// refold computes the state of a log that was truncated or opened. Only the last batch of each
// producer is certain to be remembered.
func (p *partition) refold() {
	p.state = newFold()
	for i := range p.log {
		p.state.apply(&p.log[i].header, p.log[i].marker)
	}
	for _, s := range p.state.producers {
		for i := range len(s.batches) - 1 {
			s.batches[i].remembered = false
		}
	}
}

// index returns the index of the first batch that ends after offset.
func (p *partition) index(offset int64) int {
	i, _ := slices.BinarySearchFunc(p.log, offset, func(e entry, o int64) int {
		if e.next() <= o {
			return -1
		}
		return 1
	})
	return i
}

// boundary reports whether a batch begins at offset, or the log ends there.
func (p *partition) boundary(offset int64) bool {
	i := p.index(offset)
	return i == len(p.log) && offset == p.end() || i < len(p.log) && p.log[i].header.BaseOffset == offset
}

// lastStable returns the last stable offset by its definition.
func (p *partition) lastStable(start, highWatermark int64) int64 {
	stable := highWatermark
	for _, t := range p.state.transactions {
		if t.marker < 0 || t.marker >= highWatermark {
			stable = min(stable, max(t.first, start))
		}
	}
	return stable
}

// atTime returns the first record from start on with a timestamp of ms or later.
func (p *partition) atTime(ms, start, bound int64) log.TimeOffset {
	for i := p.index(start); i < len(p.log); i++ {
		for j, t := range p.log[i].times {
			offset := p.log[i].header.BaseOffset + int64(j)
			if offset < start || t < ms || !p.has(&p.log[i], offset) {
				continue
			}
			if offset >= bound {
				return log.TimeOffset{Timestamp: -1, Offset: -1}
			}
			return log.TimeOffset{Timestamp: t, Offset: offset}
		}
	}
	return log.TimeOffset{Timestamp: -1, Offset: -1}
}

// youngest returns the first record with the greatest timestamp.
func (p *partition) youngest(start, bound int64) log.TimeOffset {
	best := log.TimeOffset{Timestamp: -1, Offset: -1}
	for i := p.index(start); i < len(p.log); i++ {
		for j, t := range p.log[i].times {
			offset := p.log[i].header.BaseOffset + int64(j)
			better := t > best.Timestamp || t == batch.None && best.Offset < 0
			if better && offset >= start && p.has(&p.log[i], offset) {
				best = log.TimeOffset{Timestamp: t, Offset: offset}
			}
		}
	}
	if best.Offset >= bound {
		return log.TimeOffset{Timestamp: -1, Offset: -1}
	}
	return best
}
