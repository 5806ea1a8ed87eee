package oncelog

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/claim"
	"github.com/oncelog/oncelog/internal/basics/poison"
)

// readerGuard refuses calls on a Reader that overlap. The zero value is that of an unused reader.
//
// A call holds the guard while it reads or changes the state of the reader. A loop releases it for
// each run of its body, so it does not matter who calls the reader meanwhile. Such a call gets the
// next records, and the loop continues after them. The record of the body is protected by a loan.
//
// The guard is not a mutex, because a read can wait for ever.
type readerGuard struct {
	taken      claim.Flag
	overlapped atomic.Bool // a call was refused, so several goroutines use the reader
	closeMu    sync.Mutex  // held while Close has the guard
}

var (
	errConcurrentReader = errors.New("oncelog: concurrent use of a Reader: another goroutine is in one of its calls; " +
		"give each goroutine its own Reader, or use a Queue")
	errReaderClosed = fmt.Errorf("read: the reader: %w", ErrClosed)
)

// take takes the guard if it is free, and reports whether it did.
func (g *readerGuard) take() bool { return g.taken.Take() }

// takeAfterClose does the same as take, but first waits for a Close that has the guard.
func (g *readerGuard) takeAfterClose() bool {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	return g.take()
}

// release frees the guard.
func (g *readerGuard) release() { g.taken.Release() }

// enter takes the guard of an open reader. Call leave unless it returns an error.
func (r *Reader) enter() error {
	if r.closed.Load() || !r.guard.take() {
		return r.refusal()
	}
	return nil
}

// refusal returns the error for a call that cannot have the guard.
func (r *Reader) refusal() error {
	if r.closed.Load() {
		r.releaseIfFree()
		return errReaderClosed
	}
	r.guard.overlapped.Store(true)
	return errConcurrentReader
}

// leave releases the guard, and completes a Close that has found the guard taken.
func (r *Reader) leave() {
	r.guard.release()
	if r.closed.Load() {
		r.releaseIfFree()
	}
}

// releaseIfFree releases the memory of a closed reader. If a call has the guard, that call does it.
func (r *Reader) releaseIfFree() {
	r.guard.closeMu.Lock()
	defer r.guard.closeMu.Unlock()
	if r.guard.take() {
		defer r.guard.release()
		r.release()
	}
}

// readerLoop is the state of one call of Scan, or of one loop over Records or Follow.
type readerLoop struct {
	loan
	running  atomic.Bool // it is atomic because a loop can end without the guard
	hasGuard bool        // false while the body runs; it changes only under the guard
	ends     loopEnds
}

// beginLoop takes the guard for a new loop. Call endLoop unless it returns an error.
func (r *Reader) beginLoop() (*readerLoop, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	l := r.loans.unusedLoop()
	l.hasGuard = true
	l.ends = l.ends[:0]
	l.running.Store(true)
	return l, nil
}

// pause releases the guard before the body of a loop runs. A Close that still finds it taken is completed after the body.
func (r *Reader) pause(l *readerLoop) {
	l.hasGuard = false
	r.guard.taken.ReleaseSoon()
}

// resume takes the guard again after the body. If it cannot, end the loop with the error of refusal.
func (r *Reader) resume(l *readerLoop) bool {
	if r.closed.Load() || !r.guard.take() {
		return false
	}
	l.hasGuard = true
	return true
}

// endLoop ends a loop, with or without the guard.
func (r *Reader) endLoop(l *readerLoop) {
	hasGuard := l.hasGuard
	l.running.Store(false)
	if hasGuard {
		r.leave()
	} else if r.closed.Load() {
		r.releaseIfFree()
	}
}

// loan is a record that the program may be using, together with the memory that it points to.
type loan struct {
	record   Record
	lent     lentCopy // of record
	fetched  *Fetched // nil for Scan, which closes its results itself
	unpacked int64    // see source.unpacked
}

// pointsTo reports whether the record uses either memory. Zero values stand for none.
func (l *loan) pointsTo(f *Fetched, unpacked int64) bool {
	return (f != nil && l.fetched == f) || (unpacked != 0 && l.unpacked == unpacked)
}

// nextLoans is the number of records of Next, and of reused results of Poll, that stay intact. Their comments state it.
const nextLoans = 8

// loans keeps the memory of records from being used again while the program may be using them. The
// guard of the reader protects it. The zero value has no loans.
//
// Each loop has its own record, which is lent while its body runs. Next cannot know when its caller
// has finished with a record, so its last few records stay lent, even after Close. Memory that the
// reader no longer needs is kept here while a loan points to it, and goes back to its pool afterwards.
// The garbage collector frees what is still lent when the reader is closed.
type loans struct {
	loops []*readerLoop // those that have ended are used again
	next  []loan        // empty until Next needs them
	last  uint          // index in next of the newest record

	results  []FetchResult
	decoders []keptDecoder
	turn     int // index in decoders of the one that was used last
}

// keptDecoder has the decompressed records of a batch.
type keptDecoder struct {
	unpacked int64
	records  batch.Records
}

// unusedLoop returns the state for a new loop.
func (o *loans) unusedLoop() *readerLoop {
	for _, l := range o.loops {
		if !l.running.Load() {
			return l
		}
	}
	l := new(readerLoop)
	o.loops = append(o.loops, l)
	return l
}

// oldest returns the loan for the next record of Next.
func (o *loans) oldest() *loan {
	if o.next == nil {
		o.next = make([]loan, nextLoans)
	}
	return &o.next[(o.last+1)%nextLoans]
}

// forget leaves all lent memory to the garbage collector, which frees it once the program no longer points to it.
// The reader must have no results.
func (o *loans) forget() {
	for _, l := range o.loops {
		if !l.running.Load() || l.hasGuard {
			l.loan = loan{}
		}
	}
	*o = loans{loops: o.loops}
}

// endOlder ends the loans of Next except the newest. Without it, a program that seeks before each
// record would keep a whole result for each loan.
func (o *loans) endOlder() {
	for i := range o.next {
		if uint(i) != o.last {
			o.next[i].fetched = nil
			o.next[i].unpacked = 0
		}
	}
}

// needs reports whether a record that is lent points to a result or to decompressed records.
func (o *loans) needs(f *Fetched, unpacked int64) bool {
	for _, l := range o.loops {
		if l.running.Load() && !l.hasGuard && l.pointsTo(f, unpacked) {
			return true
		}
	}
	for i := range o.next {
		if o.next[i].pointsTo(f, unpacked) {
			return true
		}
	}
	return false
}

func (o *loans) needsResult(f *Fetched) bool { return f.Len() > 0 && o.needs(f, 0) }

func (o *loans) needsDecoder(unpacked int64) bool { return o.needs(nil, unpacked) }

// closeResults closes the results that no loan points to, and keeps the others.
func (o *loans) closeResults(results []FetchResult) {
	o.closeReturned()
	for i := range results {
		if o.needsResult(results[i].Fetched) {
			o.results = append(o.results, results[i])
			results[i] = FetchResult{}
		} else {
			results[i].Close()
		}
	}
}

// keepDecoder returns the place that keeps the decompressed records of a source, or nil if no loan
// points to them. The source gets in exchange what is there, which no loan points to.
func (o *loans) keepDecoder(unpacked int64) *batch.Records {
	if !o.needsDecoder(unpacked) {
		return nil
	}
	for range o.decoders {
		o.turn++
		if o.turn >= len(o.decoders) {
			o.turn = 0
		}
		if d := &o.decoders[o.turn]; !o.needsDecoder(d.unpacked) {
			d.unpacked = unpacked
			return &d.records
		}
	}
	o.turn = len(o.decoders)
	o.decoders = append(o.decoders, keptDecoder{unpacked: unpacked})
	return &o.decoders[o.turn].records
}

// closeReturned releases the memory that was kept for loans which have ended.
func (o *loans) closeReturned() {
	for i := len(o.results) - 1; i >= 0; i-- {
		if !o.needsResult(o.results[i].Fetched) {
			o.results[i].Close()
			o.results = slices.Delete(o.results, i, i+1)
		}
	}
	for i := len(o.decoders) - 1; i >= 0; i-- {
		if !o.needsDecoder(o.decoders[i].unpacked) {
			o.decoders[i].records.Close()
			o.decoders = slices.Delete(o.decoders, i, i+1)
		}
	}
}

// lentCopy has the key, value and headers of a lent record under the race detector; see package poison. The original
// cannot be overwritten, because it may be in a mapped segment, or be read again. In other builds, its methods do nothing.
type lentCopy struct {
	fields  []byte // the key and the value
	headers []byte
}

// lend overwrites the last record, and makes r point to a copy.
func (c *lentCopy) lend(r *Record) {
	if !poison.IsEnabled {
		return
	}
	c.end()
	c.fields = append(append(c.fields, r.Key...), r.Value...)
	key, end := len(r.Key), len(c.fields)
	if key > 0 {
		r.Key = c.fields[:key:key]
	}
	if end > key {
		r.Value = c.fields[key:end:end]
	}
	r.Headers, c.headers = r.Headers.CloneTo(c.headers)
}

// end overwrites the record.
func (c *lentCopy) end() {
	if !poison.IsEnabled {
		return
	}
	poison.Overwrite(c.fields)
	clear(c.headers) // Zeros are valid headers, with empty keys and values.
	c.fields = c.fields[:0]
	c.headers = c.headers[:0]
}
