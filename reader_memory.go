package oncelog

import (
	"time"

	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/log"
)

// readAhead makes the memory of a reader follow what its caller takes. A reader keeps a fetch until the caller has
// taken all of it, and cannot know when the next call comes. So the first fetch is small, and each later one may be
// twice as large as the one before, or half as large if the caller was slow to take that. The guard of the reader
// protects it. The zero value is that of a new reader.
type readAhead struct {
	bytes   int   // of the last fetch; 0 after a seek
	at      int64 // ms of Clock.Lived at which that fetch ended
	hasMore bool  // It has left batches in a partition.

	isBusy bool        // The reader has used much memory since it last waited.
	timer  *time.Timer // of idle; nil until that needs it
}

const (
	fetchBytesMin = 64 << 10
	// By default, fetches grow to bulkBytes, which the processor's cache still holds when the records are decoded. A
	// fetch also has a small cost for each partition, so it may take bulkBytesPerSource for each if that is more.
	bulkBytes          = 1 << 20
	bulkBytesPerSource = 32 << 10
	// busyBytes is the size of a fetch whose memory is worth giving back.
	busyBytes = 8 << 10
	// readerIdleTime is the time after which a caller counts as slow, and a waiting reader as idle.
	readerIdleTime = time.Second
)

// fetchBytes returns the limit of the next fetch.
func (r *Reader) fetchBytes() int {
	a := &r.ahead
	size := 2 * a.bytes
	if size > fetchBytesMin && r.store.clock.Lived()-a.at >= readerIdleTime.Milliseconds() {
		size = a.bytes / 2
	}
	limit := r.options.BytesMax
	if limit == 0 {
		limit = min(max(bulkBytes, len(r.sources)*bulkBytesPerSource), fetchBytesDefault)
	}
	return min(max(size, fetchBytesMin), limit)
}

// pollBytes returns the size of the batches after which one call of Poll fetches no more.
func (r *Reader) pollBytes() int {
	limit := r.options.BytesMax
	if limit == 0 {
		limit = fetchBytesDefault
	}
	return int(min(int64(limit), int64(len(r.sources))*log.DefaultReadBytes))
}

// noteFetch sets the size of the next fetch, and the source at which it begins.
//
// A fetch ends at the first source for which it lacks room, so the next one begins after the last source that had
// batches. If that source got only the room that others had left, it keeps its turn. So each source with a backlog
// comes first in every round, however large its batches are.
func (r *Reader) noteFetch(results []FetchResult) {
	a := &r.ahead
	a.bytes = 0
	a.hasMore = false
	for i := range results {
		f := results[i].Fetched
		hasMore := f.NextOffset() < consumerview.End(f.Frontiers, r.options.Isolation)
		a.hasMore = a.hasMore || hasMore
		if f.Len() == 0 {
			continue
		}
		r.next = r.reading[i].index
		if a.bytes == 0 || !hasMore {
			r.next = (r.next + 1) % len(r.sources)
		}
		a.bytes += f.Len()
	}
	if a.bytes > busyBytes {
		a.at = r.store.clock.Lived()
		a.isBusy = true
	}
}

// idle returns a channel that fires when a waiting reader should call releaseIdle, or nil. The timer runs on between
// two waits, so that it also fires for a caller whose waits are all short.
func (a *readAhead) idle() <-chan time.Time {
	if a.isBusy {
		a.isBusy = false
		if a.timer == nil {
			a.timer = time.NewTimer(readerIdleTime)
		}
		a.timer.Reset(readerIdleTime)
	}
	if a.timer == nil {
		return nil
	}
	return a.timer.C
}

// releaseIdle gives back the memory of earlier records, while the reader has no results. Records that the program
// still has stay intact.
func (r *Reader) releaseIdle() {
	r.ahead.timer = nil
	r.polls.dropAbove(busyBytes)
	r.loans.forget()
}
