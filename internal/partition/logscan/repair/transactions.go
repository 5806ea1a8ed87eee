package repair

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// transactions tracks producers and transactions during a repair, and collects the
// transactions that lose something.
type transactions struct {
	fs        vfs.FS
	listing   *segment.Listing
	snapshots []int64 // offsets of the snapshots that the scan has not reached

	table  *producerstate.Table // state at the next expected offset
	later  *producerstate.Table // state at the newest snapshot
	aborts *index.Txn           // transaction index of the current segment
	list   []storage.RepairTransaction
	open   map[int64]noted // transactions of list without a marker so far, by producer

	indexed bool // aborts is complete

	// commits has the COMMIT markers that must have been in lost parts, by the offset at which
	// the part begins. A first scan finds them, a second one writes them.
	commits lostCommits
	found   lostCommits
}

type lostCommits map[int64][]batch.Marker

// noted is a transaction in the list.
type noted struct {
	place   int
	lost    int64 // start of the lost part that may have contained its marker
	indexed bool  // the transaction index would have it if that marker was an ABORT
}

// load prepares a scan that begins with the producer state at an offset.
func (t *transactions) load(fsys vfs.FS, listing *segment.Listing, first int64) error {
	t.fs, t.listing, t.snapshots = fsys, listing, listing.Snapshots
	t.open, t.found = map[int64]noted{}, lostCommits{}
	var err error
	t.table, t.later = producerstate.New(producerstate.Options{}), producerstate.New(producerstate.Options{})
	if slices.Contains(listing.Snapshots, first) {
		t.table, err = t.read(first)
	}
	if n := len(listing.Snapshots); n > 0 && err == nil {
		t.later, err = t.read(listing.Snapshots[n-1])
	}
	return err
}

// read reads a snapshot. A damaged one is treated as empty.
func (t *transactions) read(offset int64) (*producerstate.Table, error) {
	b, err := vfs.ReadFile(t.fs, t.listing.SnapshotPath(offset), logscan.SnapshotMax)
	if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
		return nil, err
	}
	table, err := producerstate.LoadSnapshot(producerstate.Options{}, b, 0, 0)
	if err != nil {
		return producerstate.New(producerstate.Options{}), nil
	}
	return table, nil
}

// compareSnapshot compares the transactions that may have lost their marker with the snapshot at an
// offset, if there is one. If a transaction has ended there, its marker was in the lost part.
// It was committed, because the index of aborted transactions does not have it.
func (t *transactions) compareSnapshot(offset int64) {
	for len(t.snapshots) > 0 && t.snapshots[0] < offset {
		t.snapshots = t.snapshots[1:]
	}
	if len(t.snapshots) == 0 || t.snapshots[0] != offset || len(t.open) == 0 {
		return
	}
	then, err := t.read(offset)
	if err != nil {
		return // it proves nothing
	}
	for id, n := range t.open {
		now, _ := t.table.Info(id)
		info, known := then.Info(id)
		if n.indexed && known && now.TxnFirst >= 0 && info.TxnFirst != now.TxnFirst {
			t.found[n.lost] = append(t.found[n.lost], batch.Marker{Producer: info.Producer, Commit: true,
				CoordinatorEpoch: max(info.CoordinatorEpoch, 0), Timestamp: info.LastTimestamp})
		}
	}
}

// misleading returns the offsets of the snapshots after the lost marker of a transaction that
// is ongoing after the repair. Because of them, readers would treat it as committed.
func (t *transactions) misleading() (all []int64) {
	from := int64(math.MaxInt64)
	for _, n := range t.open {
		from = min(from, n.lost)
	}
	for _, at := range t.listing.Snapshots {
		if at > from {
			all = append(all, at)
		}
	}
	return all
}

// segment reads the aborted transactions of a segment.
func (t *transactions) segment(fsys vfs.FS, f segment.SegmentFiles) error {
	t.aborts, t.indexed = index.NewTxn(f.Base), false
	if path := f.Paths[segment.KindOffsetIndex]; path != "" {
		_, err := fsys.Stat(path)
		t.indexed = err == nil // then, without a transaction index, it has no aborted transactions
	}
	if f.Paths[segment.KindTxnIndex] == "" {
		return nil
	}
	b, err := vfs.ReadFile(fsys, f.Paths[segment.KindTxnIndex], max(logscan.SmallFileMax, f.Size))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if errors.Is(err, vfs.ErrTooLarge) {
		t.indexed = false
		return nil
	}
	if err == nil {
		t.aborts = index.LoadTxn(f.Base, b, math.MaxInt64) // up to the first invalid entry
		t.indexed = t.aborts.Len()*index.TxnEntrySize == len(b)
	}
	return err
}

// known returns what was in [first, next) and can be restored from other files, in order:
// markers, and the last batches of producers, without their records.
func (t *transactions) known(first, next int64) []batch.Batch {
	var all []batch.Batch
	enter := func(b batch.Batch) {
		overlaps := func(o batch.Batch) bool { return b.BaseOffset() < o.NextOffset() && o.BaseOffset() < b.NextOffset() }
		if b.BaseOffset() >= first && b.NextOffset() <= next && !slices.ContainsFunc(all, overlaps) {
			all = append(all, b)
		}
	}
	marker := func(m batch.Marker, offset int64) {
		b := batch.Batch(batch.AppendMarker(nil, m))
		b.Stamp(offset, batch.None)
		enter(b)
	}
	for i := range t.aborts.Len() {
		if e := t.aborts.At(i); e.Last >= first && e.Last < next {
			info, known := t.table.Info(e.ProducerID)
			if last, ok := t.later.Info(e.ProducerID); ok && (!known || last.LastOffset <= info.LastOffset) {
				info, known = last, true // the marker is the last batch of its producer
			}
			if known {
				marker(batch.Marker{Producer: info.Producer, CoordinatorEpoch: max(info.CoordinatorEpoch, 0), Timestamp: info.LastTimestamp}, e.Last)
			}
		}
	}
	end := next
	for _, m := range t.commits[first] {
		end--
		marker(m, end)
	}
	for i := range t.later.All() {
		if i.Batches == 0 || i.LastOffset < first || i.LastOffset >= next {
			continue
		}
		h := batch.Header{Producer: i.Producer, BaseSequence: i.FirstSequence(), MaxTimestamp: i.LastTimestamp}
		if now, known := t.table.Info(i.Producer.ID); i.TxnFirst >= 0 || known && now.TxnFirst >= 0 {
			h.Attributes = transactionalAttribute
		}
		enter(emptyBatch(i.LastOffset-int64(i.OffsetDelta), i.LastOffset+1, batch.None, &h))
	}
	slices.SortFunc(all, func(a, b batch.Batch) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
	return all
}

// apply updates the state with a batch that is in the log after the repair.
func (t *transactions) apply(b batch.Batch) {
	if b.ProducerID() < 0 {
		return
	}
	h := b.Header()
	marker := logscan.MarkerOf(b)
	t.table.Apply(&h, marker, 0)
	n, open := t.open[h.Producer.ID]
	if marker == nil || !open {
		return
	}
	delete(t.open, h.Producer.ID)
	t.list[n.place].Marker, t.list[n.place].Outcome = h.BaseOffset, storage.OutcomeAborted
	if marker.Commit {
		t.list[n.place].Outcome = storage.OutcomeCommitted
	}
}

// plausible reports whether the producer in the header of a damaged batch is credible: it is
// known with this epoch, and the sequence is the next one.
func (t *transactions) plausible(h *batch.Header) bool {
	if h.Producer.ID < 0 {
		return h.Producer == batch.NoProducer && !h.IsTransactional() && !h.IsControl()
	}
	for _, table := range []*producerstate.Table{t.table, t.later} {
		info, known := table.Info(h.Producer.ID)
		if !known || info.Producer.Epoch != h.Producer.Epoch {
			continue
		}
		return h.IsControl() || h.BaseSequence == 0 || table == t.later || batch.FollowsSequence(info.LastSequence, h.BaseSequence)
	}
	return false
}

// recordLost records the transactions that lose something in [first, next): the one in the header of
// the damaged batch, or without a header all ongoing ones.
func (t *transactions) recordLost(first, next int64, of *batch.Header) {
	if first >= next {
		return
	}
	if of != nil {
		if of.IsTransactional() || of.IsControl() {
			t.addLost(of.Producer, first, true)
		}
		return
	}
	for o := range t.table.Ongoing() {
		t.addLost(o.Producer, first, false)
	}
}

// addLost records a transaction that loses something in the part that begins at lost.
func (t *transactions) addLost(p batch.Producer, lost int64, certain bool) {
	if n, noted := t.open[p.ID]; noted {
		t.list[n.place].Certain = t.list[n.place].Certain || certain
		n.lost, n.indexed = lost, t.indexed // the marker may have been here
		t.open[p.ID] = n
		return
	}
	first := lost
	if info, known := t.table.Info(p.ID); known && info.TxnFirst >= 0 {
		first = info.TxnFirst
	}
	t.open[p.ID] = noted{len(t.list), lost, t.indexed}
	t.list = append(t.list, storage.RepairTransaction{Producer: p, First: first, Certain: certain, Outcome: storage.OutcomeOngoing, Marker: -1})
}
