package table

import (
	"slices"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/log"
)

// replayMax is the most offsets of a partition that an assertion replays.
const replayMax = 4096

// replayed is a record that a replay has found.
type replayed struct {
	digest Digest
	place
	producer    int64
	isTombstone bool
	outcome     *outcome
}

type outcome struct{ isCommitted, isAborted bool }

// assertVerdict compares the result of a check with a plain replay of the records that may have come since the first read.
// It uses neither the index nor the tail. It gives up if the replay would be long, or if records are missing.
func (v *View) assertVerdict(by Attempt, at stage, lost *row) {
	t := v.table
	var all []replayed
	for i := range t.partitions {
		if i >= len(v.floors) || t.partitions[i].log() != v.floors[i].Log || !t.replay(i, v.floors[i].Offset, &all) {
			return
		}
	}
	slices.SortStableFunc(all, func(a, b replayed) int { return a.digest.compare(b.digest) })
	recordsOf := func(r *row) []replayed {
		from := sort.Search(len(all), func(i int) bool { return all[i].digest.compare(r.digest) >= 0 })
		to := sort.Search(len(all), func(i int) bool { return all[i].digest.compare(r.digest) > 0 })
		return all[from:to]
	}
	for i := range v.rows {
		r := &v.rows[i]
		if lost == nil && (r.isRead || (r.isPut && at != afterFailure)) {
			if why := r.violation(recordsOf(r), by.Producer, at); why != "" {
				invariant.Check(false, "the key %q of table %q has passed the check, although %s", r.key(), t.name, why)
			}
		}
	}
	if lost == nil || len(recordsOf(lost)) > 0 {
		return
	}
	isYielding := at == beforeAppend && by.IsRepeated // to a claim, which may have ended
	invariant.Check(isYielding || lost.isTorn || lost.seen.isExpired() || v.gaps != t.gaps,
		"the key %q of table %q has failed the check, although nobody has written it", lost.key(), t.name)
}

// violation returns why a row must not pass the check after some records of its key, or "".
func (r *row) violation(records []replayed, producer int64, at stage) string {
	newest := map[int]replayed{} // committed, in each partition
	own := map[int]bool{}
	blockers := map[int]bool{}
	for _, e := range records {
		switch {
		case e.outcome.isAborted:
		case e.outcome.isCommitted:
			newest[e.partition] = e
			delete(blockers, e.partition)
		case e.producer == producer:
			own[e.partition] = at == afterAppend && r.isPut
		case !own[e.partition]:
			blockers[e.partition] = true
		}
	}
	if len(blockers) > 0 {
		return "an ongoing transaction has written it"
	}
	for partition, e := range newest {
		wasSeen := r.seen.values > 0 && r.seen.partition == partition
		isDeletedSince := e.isTombstone && wasSeen
		isPutSince := !e.isTombstone && (!wasSeen || r.seen.offset != e.offset)
		if r.isRead && (isDeletedSince || isPutSince) {
			return "it has changed since it was read"
		}
	}
	return ""
}

// replay adds the records of a partition, from an offset up to the table's position, to all. It reports whether it has
// found all of them.
func (t *Table) replay(nth int, next int64, all *[]replayed) bool {
	p := &t.partitions[nth]
	ongoing := map[int64]*outcome{}
	var records batch.Records
	defer records.Close()
	if p.next-next > replayMax {
		return false
	}
	for next < p.next {
		f, err := p.log().Read(next, log.ReadOptions{Replica: true, BytesMax: -1})
		if err != nil {
			return false
		}
		before := next
		for b := range f.Batches() {
			if b.BaseOffset() != next || int64(b.RecordCount()) != b.NextOffset()-next {
				break
			}
			next = b.NextOffset()
			o := &outcome{isCommitted: !b.IsTransactional()}
			if b.IsTransactional() {
				if ongoing[b.ProducerID()] == nil {
					ongoing[b.ProducerID()] = o
				}
				o = ongoing[b.ProducerID()]
			}
			if marker, isMarker, _ := batch.ReadMarker(b); isMarker {
				*o = outcome{marker.Commit, !marker.Commit}
				delete(ongoing, b.ProducerID())
			}
			for records.Reset(b); !b.IsControl() && records.Next(); {
				r := records.Record()
				*all = append(*all, replayed{DigestOf(r.Key), place{nth, r.Offset}, b.ProducerID(), r.Value == nil, o})
			}
		}
		f.Close()
		if next == before {
			return false
		}
	}
	return true
}

// noteFloors records the last stable offsets, from which assertVerdict replays.
func (v *View) noteFloors() {
	v.table.mu.RLock()
	defer v.table.mu.RUnlock()
	for i := range v.table.partitions {
		l := v.table.partitions[i].log()
		v.floors = append(v.floors, End{l, l.Frontiers().LastStable})
	}
}
