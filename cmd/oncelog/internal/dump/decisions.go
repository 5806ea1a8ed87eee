package dump

import (
	"math"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/vfs"
)

// decisions has the outcomes of the transactions of a partition, by the markers in its log,
// as a read_committed consumer sees them. Its memory grows with the number of aborted
// transactions.
type decisions struct {
	open    map[int64]int64         // producer id: first offset of its open transaction
	aborted map[int64][]offsetRange // by producer id, ascending
}

// offsetRange is a range of offsets, both ends included.
type offsetRange struct{ first, last int64 }

func newDecisions() *decisions {
	return &decisions{open: make(map[int64]int64), aborted: make(map[int64][]offsetRange)}
}

// readLog adds the batches of the next segment file of the partition.
func (d *decisions) readLog(f vfs.File, size int64) error {
	_, err := logscan.Batches(f, 0, size, false, func(b batch.Batch, _ int64) (more bool, err error) {
		d.add(b)
		return true, nil
	})
	return err
}

// add adds the next batch of the log. A marker that cannot be read decides nothing; dump
// reports the damage where it prints the batch.
func (d *decisions) add(b batch.Batch) {
	id := b.ProducerID()
	if !b.IsControl() {
		if _, ongoing := d.open[id]; b.IsTransactional() && !ongoing {
			d.open[id] = b.BaseOffset()
		}
		return
	}
	m, ok, err := batch.ReadMarker(b)
	if !ok || err != nil {
		return
	}
	if first, ongoing := d.open[id]; ongoing && !m.Commit {
		d.aborted[id] = append(d.aborted[id], offsetRange{first, b.LastOffset()})
	}
	delete(d.open, id)
}

// lastStable returns the offset at which a read_committed consumer stops: the first of the
// ongoing transactions, or MaxInt64 if there are none.
func (d *decisions) lastStable() int64 {
	lowest := int64(math.MaxInt64)
	for _, first := range d.open {
		lowest = min(lowest, first)
	}
	return lowest
}

// isCommitted reports whether a read_committed consumer gets the record at an offset of
// batch b. lastStable is the result of the method of that name.
func (d *decisions) isCommitted(b batch.Batch, offset, lastStable int64) bool {
	if offset >= lastStable {
		return false
	}
	if !b.IsTransactional() {
		return true
	}
	ranges := d.aborted[b.ProducerID()]
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].last >= offset })
	return i == len(ranges) || offset < ranges[i].first
}
