package oncelog

import (
	"context"
	"runtime"
	"slices"

	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/log"
)

// A waiting reader does not read a partition again that had nothing new. It watches the
// partition until that changes. Every source is due, or watched, or both.

// watches has the watches of a reader. The zero value is that of a reader that never waited.
type watches struct {
	list    []log.Watch // by index of the source
	changed chan int    // indexes of the sources whose watch has ended; it has capacity for all
	cleanup runtime.Cleanup
}

func stopAll(list []log.Watch) {
	for i := range list {
		list[i].Stop()
	}
}

// close stops all watches.
func (w *watches) close() {
	w.cleanup.Stop()
	stopAll(w.list)
	*w = watches{}
}

// markDue adds a source to those that the next fetch reads.
func (r *Reader) markDue(s *source) {
	if !s.due {
		s.due, r.due = true, append(r.due, s)
	}
}

// markChanged marks the source as due whose watch has ended.
func (r *Reader) markChanged(index int) {
	r.sources[index].watched = false
	r.markDue(r.sources[index])
}

// askAll prepares requests for all sources.
func (r *Reader) askAll() {
	r.reading = append(append(r.reading[:0], r.sources[r.next:]...), r.sources[:r.next]...)
	r.ask()
}

// askDue prepares requests for the sources that are due, in the same order as askAll.
func (r *Reader) askDue() {
	for range len(r.watches.changed) {
		r.markChanged(<-r.watches.changed)
	}
	n := len(r.sources)
	if len(r.due) == 0 && n > 0 { // a store can refuse reads before it has closed its logs
		r.markDue(r.sources[r.next])
	}
	slices.SortFunc(r.due, func(a, b *source) int { return (a.index+n-r.next)%n - (b.index+n-r.next)%n })
	r.reading = append(r.reading[:0], r.due...)
	r.ask()
}

func (r *Reader) ask() {
	r.asked = r.asked[:0]
	for _, s := range r.reading {
		r.asked = append(r.asked, FetchRequest{TopicPartition: s.TopicPartition, Offset: s.view.Position})
	}
}

// fetchChanged reads the sources that are due, and waits until one has batches or an error.
func (r *Reader) fetchChanged(ctx context.Context, o FetchOptions) ([]FetchResult, error) {
	o.NoBucketWait = true // a fetch that waits for the bucket would not notice the watched sources
	for {
		r.askDue()
		results, err := r.store.Fetch(ctx, r.asked, o)
		if err != nil {
			return nil, err
		}
		r.refuseOutdated(results)
		found := slices.ContainsFunc(results, endsWait)
		if r.watchIdle(results, found); found {
			return results, nil
		}
		pending := pendingOf(results)
		closeAll(results)
		o.Results = results
		if len(r.due) > 0 && pending == nil {
			continue
		}
		r.store.waits.Add(1)
		select {
		case index := <-r.watches.changed:
			r.markChanged(index)
		case <-pending:
		case <-r.layoutChanged:
			if err := r.followTopic(ctx); err != nil {
				return nil, err
			}
		case <-r.closing.Done():
			return nil, errReaderClosed
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// endsWait reports whether a result has batches or an error.
func endsWait(f FetchResult) bool { return f.Err != nil || f.Len() > 0 }

// watchIdle watches the sources that had nothing to read. The others stay due. If found is set,
// a result can be empty because its batches did not fit beside those of another.
func (r *Reader) watchIdle(results []FetchResult, found bool) {
	r.due = r.due[:0]
	for i, f := range results {
		s := r.reading[i]
		s.due = false
		if endsWait(f) || f.pending != nil {
			r.markDue(s)
		} else if end := consumerview.End(f.Fetched.Frontiers, r.options.Isolation); found && s.view.Position < end || !r.watch(s, end) {
			r.markDue(s)
		}
	}
}

// watch makes a source due when the end of what its partition shows differs from seen. It
// returns false if the partition is not available; the next read returns the error.
func (r *Reader) watch(s *source, seen int64) bool {
	if s.watched {
		return true
	}
	l, err := r.store.readable(s.TopicPartition)
	if err != nil {
		return false
	}
	w := &r.watches
	if w.list == nil {
		w.list, w.changed = make([]log.Watch, len(r.sources)), make(chan int, len(r.sources))
		w.cleanup = runtime.AddCleanup(r, stopAll, w.list) // for a reader that is never closed
	}
	s.watched = true
	w.list[s.index].Start(l, frontierOf(r.options.Isolation), seen, w.changed, s.index)
	return true
}
