// Package fetcher reads segments from a bucket through a cache in memory.
//
// No method waits for the bucket. If the cache lacks what a call needs, the call starts the
// download and returns a *Cold, whose channel is closed when it is worth calling again. So the
// caller decides how long it waits, and can serve other partitions meanwhile.
//
// A download is tried a few times. If it fails, the next call that needs it gets the error, and the
// call after that starts it again. A reader that continues through a segment causes read-ahead,
// which grows as long as the reader has to wait. A reader that may be slow uses a Hold.
//
// Up to 32 temporary goroutines download at a time.
//
// History is mostly read once and in order. A cache on the disk would add writes beside the appends, would fail on a
// full disk, and could not serve a read-only store. The cost is that repeated reads of more history than the cache
// holds go to the bucket again.
//
// A queue works through a block slowly, so each share partition holds its block in the cache. The cost is that
// partitions beyond half of the cache wait for a whole block of another one. A retry of a job in an earlier block may
// download that block again.
package fetcher

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log/bucket"
)

// Options of a Reader.
type Options struct {
	Bucket     bucket.Bucket // nil: every read returns ErrNoBucket
	CacheBytes int64         // limits the cache, including running downloads; 0: DefaultCacheBytes
	Timeout    time.Duration // limits a download with all its tries; 0: DefaultTimeout
	Logger     *slog.Logger  // gets at most one failed download per minute; nil: none
	// Manual makes each download once, on the goroutine that needs it, and reads nothing ahead. The
	// Reader then has no goroutines and no timer, so that a simulation is repeatable.
	Manual bool
}

// Defaults of Options.
const (
	DefaultCacheBytes = 128 << 20
	DefaultTimeout    = 30 * time.Second
)

// Errors of a Reader, in addition to object.ErrDamaged.
var (
	// ErrUnavailable wraps the error of a bucket that has failed or has not answered in time.
	ErrUnavailable = errors.New("oncelog: the bucket is unavailable")
	// ErrNoBucket reports that Options.Bucket is nil.
	ErrNoBucket = errors.New("oncelog: the store was opened without its bucket")
	// ErrClosed reports that the Reader is closed.
	ErrClosed = errors.New("the reader is closed")
)

// Cold is the error of a call that needs a download first.
type Cold struct {
	// Changed is closed when any download has ended or memory may be free. Call again then.
	Changed <-chan struct{}
}

func (*Cold) Error() string { return "the download has not finished" }

// Stats are the counters of a Reader.
type Stats struct {
	Reads, ReadBytes int64 // reads that returned batches
	Errors           int64 // downloads that failed in all tries
	CacheBytes       int64 // in use now
}

// Reader reads segments from a bucket. It is safe for concurrent use. It has goroutines only during
// downloads, and a timer only while its cache is not empty.
type Reader struct {
	// Set by New.
	o    Options
	ctx  context.Context // of downloads; ends with Close
	stop context.CancelFunc

	failures atomic.Int64 // tries that the bucket has failed since its last success

	mu       sync.Mutex // a leaf; it is not held during downloads or copies
	entries  map[key]*entry
	indexes  pool
	blocks   pool
	holds    holds
	running  int         // downloads
	changed  wait.Signal // wakes the callers that got a Cold
	sweeper  *time.Timer // nil: not running
	tick     int64       // calls of sweep
	loggedAt time.Time
	stats    Stats
}

// New returns a Reader. Close it.
func New(o Options) *Reader {
	o.CacheBytes, o.Timeout = cmp.Or(o.CacheBytes, DefaultCacheBytes), cmp.Or(o.Timeout, DefaultTimeout)
	r := &Reader{o: o, entries: map[key]*entry{}}
	r.ctx, r.stop = context.WithCancel(context.Background())
	// Indexes have a pool of their own, so that a block never evicts the index that leads to it.
	r.indexes.limit = o.CacheBytes / 8
	r.blocks.limit = o.CacheBytes - r.indexes.limit
	return r
}

// Timeout returns the longest time that a download takes.
func (r *Reader) Timeout() time.Duration { return r.o.Timeout }

// Stats returns the counters.
func (r *Reader) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.stats
	s.CacheBytes = r.indexes.bytes + r.blocks.bytes
	return s
}

// Close ends the downloads, waits for them until ctx ends, and empties the cache. It may be called more
// than once.
func (r *Reader) Close(ctx context.Context) {
	r.mu.Lock()
	r.stop() // under the lock, so that no download starts afterwards
	r.changed.Notify()
	defer r.mu.Unlock()
	for r.running > 0 && ctx.Err() == nil {
		changed := r.changed.Next()
		r.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		r.mu.Lock()
	}
	if r.sweeper != nil {
		r.sweeper.Stop()
	}
	for r.holds.placed.Len() > 0 {
		r.vacateLocked(r.holds.placed.Front().Value.(*Hold))
	}
	r.dropIdleLocked(0)
}

// coldLocked returns the error for a call that has to wait.
func (r *Reader) coldLocked() *Cold { return &Cold{Changed: r.changed.Next()} }
