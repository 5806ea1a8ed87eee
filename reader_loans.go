package oncelog

import (
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// loan is a record that the program may be using, together with the memory that it points to.
type loan struct {
	record   Record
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
	loops   []*readerLoop // those that have ended are used again
	next    [nextLoans]loan
	last    uint // index in next of the newest record
	hasNext bool // Next has returned a record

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
	if !o.hasNext {
		return false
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
