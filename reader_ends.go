package oncelog

import (
	"slices"

	"github.com/oncelog/oncelog/internal/store/consumerview"
)

// loopEnds has where the partitions ended at the first fetch of Records or Scan. The loop stops when it has passed
// them all, because a loop that went on to the present ends could chase appends for ever. It is empty until that fetch.
type loopEnds []loopEnd

type loopEnd struct {
	source *source
	offset int64
	seeks  int // of the source at that fetch
}

// note takes the ends from the results of a fetch of all sources, unless they are known. After a seek it takes them
// again, because the new position may belong to another log.
func (e *loopEnds) note(r *Reader, results []FetchResult) {
	if len(*e) > 0 && !slices.ContainsFunc(*e, loopEnd.isOutdated) {
		return
	}
	*e = (*e)[:0]
	for i := range results {
		s := r.reading[i]
		*e = append(*e, loopEnd{s, consumerview.End(results[i].Fetched.Frontiers, r.options.Isolation), s.seeks})
	}
}

func (e loopEnd) isOutdated() bool { return e.seeks != e.source.seeks }

// areReached reports whether the loop has returned all records that existed when it began.
func (e loopEnds) areReached() bool {
	isAhead := func(end loopEnd) bool { return end.isOutdated() || end.source.view.Position < end.offset }
	return len(e) > 0 && !slices.ContainsFunc(e, isAhead)
}
