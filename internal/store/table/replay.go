package table

import (
	"slices"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// history has records, ordered by their digests, and then by their places.
type history []replayed

type replayed struct {
	digest Digest
	place
	producer    int64
	isTombstone bool
	outcome     *outcome
}

type outcome struct{ isCommitted, isAborted bool }

// of returns the records of one key.
func (h history) of(d Digest) history {
	h = h[sort.Search(len(h), func(i int) bool { return h[i].digest.compare(d) >= 0 }):]
	return h[:sort.Search(len(h), func(i int) bool { return h[i].digest != d })]
}

// replay reads the records of a view's keys that were not stable at its first use, up to the position of the table. It uses
// neither the index nor the tail. It returns false if records are missing, or if a partition has more than limit offsets
// to read. The caller has the turn.
func (v *View) replay(limit int64) (all history, isWhole bool) {
	for i, p := range v.table.partitions {
		from := End{Log: p.log()}
		if i < len(v.floors) {
			from = v.floors[i]
		}
		if from.Log != p.log() || p.next-from.Offset > limit || !v.replayPartition(&all, i, from.Offset) {
			return nil, false
		}
	}
	slices.SortStableFunc(all, func(a, b replayed) int { return a.digest.compare(b.digest) })
	return all, true
}

func (v *View) replayPartition(all *history, nth int, next int64) (isWhole bool) {
	p := &v.table.partitions[nth]
	ongoing := map[int64]*outcome{}
	var records batch.Records
	defer records.Close()
	for before := int64(-1); next < p.next && next > before; {
		before = next
		f, err := p.log().Read(next, log.ReadOptions{Replica: true, BytesMax: readBytes})
		if err != nil {
			return false
		}
		for b := range f.Batches() {
			if next >= p.next || !hasAllFrom(b, next) {
				break
			}
			o := ongoing[b.ProducerID()]
			if !b.IsTransactional() {
				o = &outcome{isCommitted: true}
			} else if o == nil {
				o = &outcome{}
				ongoing[b.ProducerID()] = o
			}
			if marker, isMarker, _ := batch.ReadMarker(b); isMarker {
				*o = outcome{marker.Commit, !marker.Commit}
				delete(ongoing, b.ProducerID())
			}
			for records.Reset(b); !b.IsControl() && records.Next(); {
				u := updateOf(records.Record(), hint{})
				if _, isUsed := v.byKey[u.digest]; isUsed && u.offset >= next {
					*all = append(*all, replayed{u.digest, place{nth, u.offset}, b.ProducerID(), u.isTombstone, o})
				}
			}
			next = b.NextOffset()
		}
		f.Close()
	}
	return next >= p.next
}
