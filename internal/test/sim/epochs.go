package sim

import (
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/log"
)

// epoch is a leader epoch with its first offset.
type epoch struct {
	checkpoint.EpochEntry
	// begun says that the epoch is durable even without a batch that has it.
	begun bool
}

// epoch returns the leader epoch that an append now gets.
func (p *partition) epoch() int32 { return max(p.storedEpoch(), p.awaited) }

// storedEpoch returns the last epoch that the log has in its own files and batches.
func (p *partition) storedEpoch() int32 {
	if n := len(p.epochs); n > 0 {
		return p.epochs[n-1].Epoch
	}
	return 0
}

// checkNewEpoch checks the epoch of a log that was just opened, and adopts it. If readers have seen
// offsets beyond its end, the epoch must be one that they have not seen. Epochs that the caller
// chose and the log lost are the caller's concern.
func (h *history) checkNewEpoch(p *partition, l *log.Log, again bool) {
	p.awaited = 0
	if shown := l.Epochs(); len(shown) > 0 && shown[len(shown)-1].Epoch != p.storedEpoch() {
		last := shown[len(shown)-1]
		if p.replicated || last.Start != p.end() || last.Epoch < max(p.storedEpoch(), p.given) {
			h.fail("%s opens with leader epochs %+v; it ends at %d, and the store began %d before", p.tp, shown, p.end(), p.given)
		}
		p.awaited = last.Epoch
	}
	beginsEpochs := !p.replicated && !h.bare // Without a store, only the caller begins them.
	if again && beginsEpochs && p.awaited <= p.given {
		h.fail("%s gives out offsets from %d again in leader epoch %d; the store began %d before", p.tp, p.end(), p.epoch(), p.given)
	}
	p.given = max(p.given, p.awaited)
}

// storedEpochs returns the epochs of a log without one that awaits its first batch.
func storedEpochs(l *log.Log) []checkpoint.EpochEntry {
	return owner.Inside(l).StoredEpochs()
}

// assign adds an epoch, and removes those that contradict it.
func assign(epochs []epoch, e epoch) []epoch {
	if n := len(epochs); e.Epoch < 0 || n > 0 && epochs[n-1].Epoch == e.Epoch && epochs[n-1].Start <= e.Start {
		if n > 0 && epochs[n-1].Epoch == e.Epoch && e.begun {
			epochs = slices.Clone(epochs)
			epochs[n-1].begun = true
		}
		return epochs
	}
	kept := slices.DeleteFunc(slices.Clone(epochs), func(o epoch) bool { return o.Epoch >= e.Epoch || o.Start >= e.Start })
	return append(kept, e)
}

// dropEpochs removes the epochs that begin at offset or later.
func dropEpochs(epochs []epoch, offset int64) []epoch {
	return slices.DeleteFunc(slices.Clone(epochs), func(e epoch) bool { return e.Start >= offset })
}

// epochsFrom returns the epochs that remain when the log begins at start. The epoch that
// contains the start then begins there, and is as durable as the start.
func epochsFrom(epochs []epoch, start int64) []epoch {
	var kept []epoch
	for _, e := range epochs {
		if e.Start < start {
			kept, e.Start, e.begun = nil, start, true
		} else if e.Start == start {
			kept = nil
		}
		kept = append(kept, e)
	}
	return kept
}

func entriesOf(epochs []epoch) (entries []checkpoint.EpochEntry) {
	for _, e := range epochs {
		entries = append(entries, e.EpochEntry)
	}
	return entries
}

// epochsEnd returns the offset from which on a truncation drops epochs. At the log end these
// are the epochs without a batch, but never the one that contains a log start above 0.
func (p *partition) epochsEnd(offset int64) int64 {
	if p.start == 0 {
		return min(offset, p.end())
	}
	return max(min(offset, p.end()), p.start+1)
}

// floor returns the epoch of the last deleted batch. Recovery may still find it before the log
// start after a truncation removed it.
func (p *partition) floor(start int64) (epoch, bool) {
	i := p.index(start)
	if i == len(p.log) || p.log[i].header.BaseOffset >= start {
		i--
	}
	if i < 0 {
		return epoch{}, false
	}
	e := epoch{begun: true}
	e.Epoch, e.Start = p.log[i].header.LeaderEpoch, start
	return e, true
}

// reconcileEpochs adopts the epochs of a log that was opened, or in which changing them failed.
// It returns false if they are not among the possible ones. firstLeft returns the offset of the first batch
// that compaction has left.
func (p *partition) reconcileEpochs(found []checkpoint.EpochEntry, start int64, firstLeft func() int64) bool {
	end := p.end()
	base := dropEpochs(p.epochs, end+1)
	options := [][]epoch{base}
	if n := len(base); n > 0 && base[n-1].Start == end && !base[n-1].begun {
		options = append(options, base[:n-1])
	}
	if p.epochsBefore != nil {
		options = append(options, dropEpochs(p.epochsBefore, end+1))
	}
	if p.truncateTo >= 0 {
		for _, o := range options[:len(options):len(options)] {
			options = append(options, dropEpochs(o, p.epochsEnd(p.truncateTo)), dropEpochs(o, p.truncateEpochs))
		}
	}
	for _, m := range p.possibleEpochs {
		if m.Start > end {
			continue
		}
		for _, o := range options[:len(options):len(options)] {
			options = append(options, assign(o, m))
		}
	}
	// Startup leaves an older epoch at the log start in the file, which applies again if the batches there are lost.
	mayReturn := func(e epoch) bool { return e.Start == start && p.powerSafe <= start && start < end }
	p.possibleEpochs = slices.DeleteFunc(p.possibleEpochs, func(e epoch) bool { return !mayReturn(e) })
	p.epochsBefore = nil
	if e, ok := p.floor(start); ok {
		for _, o := range options[:len(options):len(options)] {
			if len(o) == 0 || o[0].Start > start {
				options = append(options, append([]epoch{e}, o...))
			}
		}
	}
	// A deletion on a full disk does without the file. No batch may then be left to show an epoch that the store gave.
	if p.removedWhenFull && start == end && p.storedEpoch() <= p.given {
		options = append(options, nil)
	}
	adopt := func(o []epoch) bool {
		o = epochsFrom(o, start)
		if !slices.Equal(entriesOf(o), found) {
			return false
		}
		p.epochs = o
		if n := len(o); n > 0 && o[n-1].Start == end { // its file may outlive a batch of a later epoch there
			p.possibleEpochs = []epoch{o[n-1]}
		}
		return true
	}
	mayLackFile := p.removedWhenFull && len(p.passes) > 0
	p.removedWhenFull = false
	// After such a compaction, the epochs are known from the first batch that is left.
	return slices.ContainsFunc(options, adopt) || (mayLackFile && adopt(epochsFrom(base, firstLeft())))
}

// firstLeft returns the offset of the first batch of a compacted log, whose batches the rules of compaction have
// accepted. It returns the log start if there is none.
func (h *history) firstLeft(p *partition, l *log.Log) int64 {
	if !h.judge(p, l) {
		panic(inconclusive{})
	}
	if len(p.found) == 0 {
		return p.start
	}
	return p.found[0].BaseOffset
}
