package fetchsession

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// Watched is a partition of a Watchlist. Unless it is idle, a Fetch calls Observe, checks and reads the partition, and
// reports the result with Read or Downloading.
type Watched struct {
	Partition

	// Set by Observe. The checks and the read came afterwards, so they hold for as long as the log still shows this.
	Log   *log.Log
	At    log.Frontiers
	epoch int32

	number int32 // its index in Watchlist.known
	next   int64 // the offset from which a wait counts new batches, or uncounted
	watch  log.Watch

	named    bool // it is in Watchlist.named
	idle     bool
	watching bool // the watch runs, or its number is in Watchlist.notified
}

// uncounted marks a partition whose new batches cannot be read before older ones are downloaded.
const uncounted = -1

// IsIdle reports whether the partition would pass its checks again, and a read would find only the offsets in At.
func (p *Watched) IsIdle() bool {
	return p.idle && p.Log.Frontiers() == p.At && owner.Inside(p.Log).NextEpoch() == p.epoch && !owner.Inside(p.Log).Ended()
}

// Observe records the state of the partition's log, which is nil if the client may not read it or there is none.
func (p *Watched) Observe(l *log.Log) {
	p.watch.Stop()
	p.watching, p.idle = false, false
	p.Log = l
	if l != nil {
		p.At = l.Frontiers()
		p.epoch = owner.Inside(l).NextEpoch()
	}
}

// Read records that the partition has passed its checks, and that a read has ended before the offset next. atEnd
// reports whether the client may read nothing from there on.
//
// An offset above the high watermark is never idle, because a follower has to ask the leader about it.
func (p *Watched) Read(next int64, atEnd bool) {
	p.next = next
	p.idle = atEnd && next == p.Offset && next <= p.At.HighWatermark
}

// Downloading is Read for a partition whose batches are on their way from the bucket.
func (p *Watched) Downloading() { p.next = uncounted }

// Await returns when the partitions of the request may have got so many more bytes, when one of them may have an
// error, when download is closed, or at the deadline. If ctx ends first, it returns its error. Each partition must be
// idle or have been read without an error.
func (w *Watchlist) Await(ctx context.Context, missing int64, download <-chan struct{}, deadline time.Time) error {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	w.watchAll()
	for missing > 0 {
		select {
		case number := <-w.notified:
			missing = w.count(&w.known[number], missing)
		case <-download:
			return nil
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// watchAll starts the watches that do not run. It first takes the numbers of earlier watches out of the channel, so
// that each partition has at most one there, and none is lost for lack of room. No change is lost either, because a
// watch that starts after one is notified at once.
func (w *Watchlist) watchAll() {
	for len(w.notified) > 0 {
		w.known[<-w.notified].watching = false
	}
	for _, p := range w.named {
		if !p.watching {
			w.startWatch(p)
		}
	}
}

// startWatch requests a notification for when the client can read further than At shows.
func (w *Watchlist) startWatch(p *Watched) {
	end := log.FrontierHighWatermark
	if w.terms.Isolation == log.ReadCommitted {
		end = log.FrontierLastStable
	}
	p.watching = true
	p.watch.Start(p.Log, end, p.At.Of(end), w.notified, int(p.number))
}

// count subtracts the new batches of a notified partition from missing, without reading them. It returns 0 if the
// partition must be read to find out more, and otherwise watches it again.
func (w *Watchlist) count(p *Watched, missing int64) int64 {
	p.watching, p.idle = false, false
	if !p.named {
		return missing
	}
	if missing <= batch.HeaderSize || owner.Inside(p.Log).Ended() { // Any batch is enough, and so is an error.
		return 0
	}
	p.At = p.Log.Frontiers() // This is first, so that the watch reports all that is not counted.
	if p.next != uncounted {
		added, err := p.Log.Measure(p.next, w.terms.Isolation)
		if err != nil { // The next read returns it.
			return 0
		}
		p.next = added.Next
		missing -= added.Bytes
	}
	w.startWatch(p)
	return missing
}
