package cleaner

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
)

// outcomeWindow is the number of offsets whose aborted transactions are in memory at a time.
const outcomeWindow = 1 << 16

// outcomes reports to a scan which batches were aborted, by the indexes. No checksum covers those, and a
// lost one looks as if nothing was aborted. So each answer is compared with the marker.
type outcomes struct {
	log     Log
	loaded  int64              // end of the window
	coming  []index.AbortedTxn // of the window, that the scan has not reached, by first offset
	aborted map[int64]int64    // offset of the marker of the last aborted transaction, by producer
	open    map[int64]verdict  // transactions whose marker the scan has not reached, by producer
}

// verdict is what the indexes said about the batches of a transaction.
type verdict struct {
	first   int64
	aborted bool
}

func newOutcomes(l Log) *outcomes {
	return &outcomes{log: l, aborted: map[int64]int64{}, open: map[int64]verdict{}}
}

// isAborted reports whether a transactional batch with records was aborted. Offsets must ascend.
func (o *outcomes) isAborted(b batch.Batch) (aborted bool, err error) {
	id, offset := b.ProducerID(), b.BaseOffset()
	if v, open := o.open[id]; open {
		return v.aborted, nil
	}
	if offset >= o.loaded {
		o.loaded = offset + outcomeWindow
		if o.coming, err = o.log.Aborted(offset, o.loaded); err != nil {
			return false, err
		}
		slices.SortFunc(o.coming, func(a, b index.AbortedTxn) int { return cmp.Compare(a.First, b.First) })
		clear(o.aborted)
	}
	for ; len(o.coming) > 0 && o.coming[0].First <= offset; o.coming = o.coming[1:] {
		o.aborted[o.coming[0].ProducerID] = o.coming[0].Last
	}
	aborted = o.aborted[id] > offset
	o.open[id] = verdict{offset, aborted}
	return aborted, nil
}

// end compares a control batch with the answers for its transaction.
func (o *outcomes) end(s *source, b batch.Batch) error {
	v, open := o.open[b.ProducerID()]
	if !open {
		return nil
	}
	m, isMarker, err := batch.ReadMarker(b)
	if err != nil || !isMarker {
		return err
	}
	delete(o.open, b.ProducerID())
	if m.Commit == v.aborted {
		return s.damage(b.BaseOffset(), fmt.Errorf("the index of aborted transactions contradicts the marker of producer %d, whose transaction has offset %d", b.ProducerID(), v.first))
	}
	return nil
}

// firstOpen returns the first offset of the transactions whose marker was not seen, or -1.
func (o *outcomes) firstOpen() int64 {
	first := int64(-1)
	for _, v := range o.open {
		if first < 0 || v.first < first {
			first = v.first
		}
	}
	return first
}
