package logreader

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/tier/fetcher"
	"github.com/oncelog/oncelog/log"
)

// Query is a search by time.
type Query struct {
	Timestamp int64 // find the first record with at least this timestamp
	Greatest  bool  // find the first record with the greatest timestamp instead
	Isolation log.Isolation

	DecompressedMax int // the Limit of batch.Records
}

var noRecord = log.TimeOffset{Timestamp: -1, Offset: -1}

// Search searches a log by time, and waits for the bucket.
func (r *Reader) Search(l *log.Log, q Query) (log.TimeOffset, error) {
	return awaitDownloads(r, func() (log.TimeOffset, Download, error) { return r.TrySearch(l, q) })
}

// TrySearch searches the bucket and the local segments of a log, and does not wait for the bucket.
func (r *Reader) TrySearch(l *log.Log, q Query) (log.TimeOffset, Download, error) {
	if err := owner.Inside(l).CheckIsolation(q.Isolation); err != nil {
		return noRecord, nil, err
	}
	for {
		local, at := owner.Inside(l).LocalStart(), l.Frontiers()
		g := fetcher.Range{Segments: r.segmentsOf(l), From: at.LogStart, To: local, DecompressedMax: q.DecompressedMax}
		bound := consumerview.End(at, q.Isolation)
		found, err := r.searchRange(l, g, q, bound)
		if err == nil {
			found, err = r.searchFilled(l, g, q, found, bound)
		}
		if now := owner.Inside(l).LocalStart(); now != local && now > l.Frontiers().LogStart {
			continue // a segment was moved to the bucket, and neither part of the search may have covered it
		}
		if found.Offset >= bound {
			found = noRecord
		}
		if err == nil {
			err = checkCovered(l, g, q, found, bound)
		}
		if err == nil {
			return found, nil, nil
		}
		pending, err := outcomeOf(err, &log.RemoteError{Requested: g.From, LogStart: g.From, LocalStart: local})
		return noRecord, pending, err
	}
}

// searchRange searches a range in the bucket, and the local segments after it. The result may be at
// or above bound.
func (r *Reader) searchRange(l *log.Log, g fetcher.Range, q Query, bound int64) (log.TimeOffset, error) {
	if !q.Greatest {
		if old, err := r.fetcher.First(g, q.Timestamp); old.Offset >= 0 || err != nil {
			return log.TimeOffset(old), err
		}
		return owner.Inside(l).Tier().LocalOffsetForTime(q.Timestamp, bound, q.DecompressedMax)
	}
	found, err := owner.Inside(l).Tier().LocalMaxTimestamp(bound, q.DecompressedMax)
	if err != nil {
		return noRecord, err
	}
	old, err := r.fetcher.Greatest(g, max(found.Timestamp, 0))
	if found.Timestamp < 0 && old.Offset < 0 && err == nil { // No record has a timestamp, so the first one is the result.
		old, err = r.fetcher.First(g, batch.None)
	}
	if old.Offset >= 0 || err != nil {
		return log.TimeOffset(old), err
	}
	return found, nil
}

// searchFilled repeats a search with more of the bucket if the table shows that the local segments lack the
// right result. They do where a repair has put empty batches in the place of uploaded ones.
func (r *Reader) searchFilled(l *log.Log, g fetcher.Range, q Query, found log.TimeOffset, bound int64) (log.TimeOffset, error) {
	filled := func(offset int64) bool {
		b, err := owner.Inside(l).Tier().Batch(offset)
		return err == nil && b.Empty
	}
	local, until, ms := g.To, found.Offset, q.Timestamp
	if q.Greatest {
		ms = found.Timestamp + 1
	}
	if q.Greatest || until < 0 {
		until = bound
	}
	for offset := max(g.From, local); offset < until; {
		info, ok, err := g.Segments(offset)
		if !ok || err != nil || info.Base >= until { // reads of filled offsets report a damaged table
			break
		}
		// The time of a segment may be that of a record outside of the range.
		if info.MaxTimestamp >= ms && (info.Base >= offset && info.Next <= until || filled(offset) || filled(min(info.Next, until)-1)) {
			g.To = info.Next
		}
		offset = info.Next
	}
	if g.To == local {
		return found, nil
	}
	return r.searchRange(l, g, q, bound)
}

// checkCovered applies the rule of Log.OffsetForTime to offsets that are neither local nor in the
// bucket, such as those that Kafka has tiered. If the record before the result is one of them, it
// could be the right result.
func checkCovered(l *log.Log, g fetcher.Range, q Query, found log.TimeOffset, bound int64) error {
	before := bound - 1
	if found.Offset >= 0 && !q.Greatest {
		before = found.Offset - 1
	}
	if before < g.From || before >= g.To {
		return nil
	}
	info, ok, err := g.Segments(before)
	if err != nil || ok && info.Base <= before || before < l.Frontiers().LogStart {
		return err
	}
	return &log.RemoteError{Requested: before, LogStart: g.From, LocalStart: g.To}
}
