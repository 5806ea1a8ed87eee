package sim

import (
	"slices"

	"github.com/oncelog/oncelog/index"
)

// equalAborted compares the aborted transactions that a log found in [from, upper) with those
// of the model. For a transaction that began below the log start, a rebuilt index cannot know
// where. It may name the first batch that is left of the transaction, or omit a transaction
// without any batches left.
func (p *partition) equalAborted(found []index.AbortedTxn, from, upper, start int64) bool {
	if len(p.passes) > 0 {
		// A deletion that has failed halfway may leave entries below the log start, which no reader gets.
		found = slices.DeleteFunc(slices.Clone(found), func(t index.AbortedTxn) bool { return from < start && t.Last < start })
		return p.hidesAborted(found, max(from, start), upper)
	}
	for _, want := range p.state.aborted(from, upper) {
		left, any := p.firstRemaining(want.ProducerID, want.First, want.Last, start)
		if len(found) == 0 || found[0].Last != want.Last || found[0].ProducerID != want.ProducerID {
			if any && left < upper {
				return false
			}
			continue
		}
		got := found[0]
		found = found[1:]
		if got.First < want.First || got.First > want.First && (want.First >= start || any && got.First > left) {
			return false
		}
		if got.LastStable == want.LastStable {
			continue
		}
		if want.LastStable >= start || got.LastStable < want.LastStable || got.LastStable > p.stableRemaining(want, start) {
			return false
		}
	}
	return len(found) == 0
}

// firstRemaining returns the offset of the first batch of a transaction that is not below the
// log start.
func (p *partition) firstRemaining(producer, first, marker, start int64) (int64, bool) {
	for i := p.index(max(first, start)); i < len(p.log) && p.log[i].header.BaseOffset < marker; i++ {
		if p.log[i].header.Producer.ID == producer {
			return p.log[i].header.BaseOffset, true
		}
	}
	return 0, false
}

// stableRemaining returns the last stable offset after the end of a transaction, as far as the
// batches that are left show it: the first of those whose transactions were ongoing.
func (p *partition) stableRemaining(ended index.AbortedTxn, start int64) int64 {
	least := ended.Last + 1
	for _, o := range p.state.transactions {
		if o.first >= ended.Last || o.first == ended.First || o.marker >= 0 && o.marker < ended.Last {
			continue
		}
		if left, any := p.firstRemaining(o.producer, o.first, ended.Last, start); any {
			least = min(least, left)
		}
	}
	return least
}
