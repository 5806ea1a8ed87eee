package fetcher

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/tier/object"
)

const (
	// downloadsMax limits the concurrent downloads. Read-ahead starts only below aheadDownloadsMax.
	downloadsMax      = 32
	aheadDownloadsMax = 24

	// triesMax is how often a download is tried. Damage gets a second try, because it may have
	// happened on the way.
	triesMax        = 5
	damagedTriesMax = 2
	// The pause before another try doubles with each failure of the bucket, in any download.
	pauseLeast     = 25 * time.Millisecond
	pauseDoublings = 5

	logInterval = time.Minute
)

func indexEntry(info object.Info) *entry {
	return &entry{info: info, span: indexSpan, bytes: entryBytes + info.Memory()}
}

func spanEntry(x *object.Index, s object.Span) *entry {
	return &entry{info: x.Info, span: s, bytes: entryBytes + x.Bytes(s), index: x}
}

// acquireIndex returns the entry of the index of a segment. Release it.
func (r *Reader) acquireIndex(info object.Info) (*entry, error) {
	return r.acquire(key{info.Name, indexBlock}, func() *entry { return indexEntry(info) })
}

// acquireBlock returns the entry that has a block. Release it.
func (r *Reader) acquireBlock(x *object.Index, block int) (*entry, error) {
	return r.acquire(key{x.Info.Name, block}, func() *entry { return spanEntry(x, object.Span{From: block, To: block + 1}) })
}

// acquire returns a downloaded entry, a *Cold, or the error of its download.
func (r *Reader) acquire(k key, create func() *entry) (*entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.usable(); err != nil {
		return nil, err
	}
	return r.acquireLocked(k, create)
}

// usable returns why nothing can be read, or nil.
func (r *Reader) usable() error {
	if r.ctx.Err() != nil {
		return ErrClosed
	}
	if r.o.Bucket == nil {
		return ErrNoBucket
	}
	return nil
}

func (r *Reader) acquireLocked(k key, create func() *entry) (*entry, error) {
	// The caller of a failed download may have left, and the bucket may work again. A second failure is
	// returned at any age, so that a caller that asks rarely gets it too.
	e := r.entries[k]
	outdated := e != nil && e.err != nil && !e.repeats && r.tick-e.usedAt >= neededTicks
	if outdated {
		r.dropLocked(e)
	}
	if e == nil || outdated {
		e = create()
		if e.wanted, e.repeats = true, outdated; !r.startLocked(e) {
			r.poolOf(e).short = true
			return nil, r.coldLocked()
		}
	}
	switch {
	case e.loading:
		e.wanted = true
		return nil, r.coldLocked()
	case e.err != nil:
		r.dropLocked(e)
		return nil, e.err
	}
	r.unlistLocked(e)
	e.users++
	return e, nil
}

// startLocked adds an entry to the cache and starts its download, unless a limit forbids that. In a
// manual Reader it makes the download, and releases the lock meanwhile.
func (r *Reader) startLocked(e *entry) bool {
	if r.running >= downloadsMax || !e.wanted && r.running >= aheadDownloadsMax || r.ctx.Err() != nil || !r.admitLocked(e) {
		return false
	}
	e.loading = true
	r.running++
	if r.o.Manual {
		r.mu.Unlock()
		err := r.download(e)
		r.mu.Lock()
		r.finishLocked(e, err)
		return true
	}
	go func() { // ends with the timeout or with Close
		err := r.download(e)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.finishLocked(e, err)
	}()
	return true
}

// finishLocked ends a download.
func (r *Reader) finishLocked(e *entry, err error) {
	e.loading, e.err = false, err
	r.running--
	r.changed.Notify()
	if err != nil {
		r.stats.Errors++
		// Until a caller takes the error, the entry needs no memory for its content.
		bufpool.Put(e.buffer)
		r.poolOf(e).bytes -= e.bytes - entryBytes
		e.buffer, e.bytes = nil, entryBytes
	}
	if r.listLocked(e, false); err != nil && !e.wanted {
		r.dropLocked(e) // the error may be outdated when a reader arrives
	}
}

// download reads an entry from the bucket, and tries again after an error.
func (r *Reader) download(e *entry) (err error) {
	ctx, cancel := context.WithTimeout(r.ctx, r.o.Timeout)
	defer cancel()
	for try := 1; ; try++ {
		if err = r.request(ctx, e); err == nil {
			r.failures.Store(0)
			return nil
		}
		tries, doublings := damagedTriesMax, int64(0)
		if !errors.Is(err, object.ErrDamaged) {
			tries, doublings = triesMax, min(r.failures.Add(1)-1, pauseDoublings)
		}
		pause := object.PauseAfter(err, jittered(pauseLeast<<doublings))
		if try >= tries || r.o.Manual || wait.Sleep(ctx, pause) != nil {
			break
		}
	}
	switch {
	case r.ctx.Err() != nil:
		return ErrClosed
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("%w: it has not answered within %v: %v", ErrUnavailable, r.o.Timeout, err)
	case !errors.Is(err, object.ErrDamaged):
		err = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	r.logFailure(err)
	return err
}

// jittered returns a random time from d to one and a half times d.
func jittered(d time.Duration) time.Duration { return d + rand.N(d/2) }

// request makes one try of a download.
func (r *Reader) request(ctx context.Context, e *entry) (err error) {
	if e.span == indexSpan {
		e.index, err = object.ReadIndex(ctx, r.o.Bucket, e.info)
		return err
	}
	if e.buffer == nil {
		e.buffer = bufpool.Get(int(e.index.Bytes(e.span)))
	}
	return e.index.Read(ctx, r.o.Bucket, e.span, e.buffer.B)
}

// logFailure logs the error of a download, unless another one was logged recently. Clients of a
// broker get only an error code.
func (r *Reader) logFailure(err error) {
	r.mu.Lock()
	due := r.o.Logger != nil && time.Since(r.loggedAt) >= logInterval
	if due {
		r.loggedAt = time.Now()
	}
	r.mu.Unlock()
	if due {
		r.o.Logger.Error("a read from the bucket failed; 'oncelog verify --tier' checks the bucket", "error", err)
	}
}
