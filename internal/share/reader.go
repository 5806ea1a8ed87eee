package share

import (
	"cmp"
	"math"
	"sort"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/log"
)

// reader reads the batches for a fetch. Clients allow many more bytes than their records take, so it reads
// about as many as the last read suggests, and reads again if those were too few.
type reader struct {
	*sizes // of the partition

	view   consumerview.View
	spans  []Span  // of the last read
	places []place // of the batch of each span
}

// sizes has the averages of a partition's last read. They are 0 before the first.
type sizes struct{ offsetBytes, batchBytes float64 }

var readers = sync.Pool{New: func() any { return new(reader) }}

// place is a range of bytes in a result.
type place struct{ from, to int }

const (
	firstReadBytes = 256 << 10 // while nothing is known about the batches
	readBytesLeast = 16 << 10
)

// Download is closed when it is worth reading records again that are only in a bucket. A Watch would signal at
// once for them, so wait for this instead. Of several, the first that was returned is closed first.
type Download = <-chan struct{}

// Read reads records for AcquireOne from an offset that Next has returned. It does not wait for a bucket: it
// returns either records, which the caller closes, or a Download.
func (p *Partition) Read(offset int64, o log.ReadOptions) (*log.Fetched, Download, error) {
	data, err := p.dataLog()
	if err != nil {
		return nil, nil, err
	}
	f, download, err := p.c.o.Store.ReadNow(data.Partition(), offset, o, &p.hold)
	if err == nil && download != nil {
		f.Close()
		return nil, download, nil
	}
	return f, nil, err
}

// StopReading frees what the cache of a bucket keeps for the partition. A later read may have to download it again.
func (p *Partition) StopReading() { p.hold.MoveTo(math.MaxInt64) }

// read reads from at.next up to at least at.reach, if the options and the segment allow it, and sets spans.
// The result is nil if the first batch is too large, or if it returns a Download.
func (r *reader) read(p *Partition, at *position, o *FetchOptions) (*log.Fetched, Download, error) {
	most := cmp.Or(o.BytesMax, log.DefaultReadBytes)
	for size, before := r.estimate(at.reach-at.next, o.RecordLimit), 0; ; size *= 4 {
		size = min(size, most)
		f, download, err := p.Read(at.next, log.ReadOptions{Isolation: at.isolation, BytesMax: size, InPlace: o.InPlace, Budget: o.Budget})
		if err != nil || download != nil {
			return nil, download, err
		}
		if size < most && f.Len() > before && f.NextOffset() < at.reach {
			before = f.Len()
			f.Close()
			continue
		}
		if o.NoOversize && f.Len() > most {
			f.Close()
			return nil, nil, nil
		}
		if err := f.View(func() error { return r.scan(f, at) }); err != nil {
			f.Close()
			return nil, nil, err
		}
		return f, nil, nil
	}
}

// estimate returns how many bytes probably have a number of offsets, as whole batches.
func (r *reader) estimate(offsets int64, inBatch bool) int {
	if r.batchBytes == 0 {
		return firstReadBytes
	}
	size := 1.03*r.offsetBytes*float64(offsets) + 0.95*r.batchBytes // just less than one more batch
	if inBatch {
		size += r.batchBytes
	}
	return int(min(max(size, readBytesLeast), 1<<30))
}

// scan sets the spans of a result up to at.reach, and the averages.
func (r *reader) scan(f *log.Fetched, at *position) error {
	r.spans, r.places = r.spans[:0], r.places[:0]
	r.view.Isolation, r.view.Position = at.isolation, at.next
	r.view.Reset(f)
	defer r.view.Close()
	pos, batches, first, next := 0, 0, at.next, at.next
	for next < at.reach {
		b, aborted, err := r.view.NextBatch()
		if err != nil {
			return err
		}
		if b == nil {
			break
		}
		where := place{pos, pos + len(b)}
		if offsets := int64(b.LastOffsetDelta()) + 1; aborted || b.RecordCount() == 0 || offsets <= delivery.OvershootMax || offsets <= int64(b.RecordCount()) {
			r.add(Span{First: b.BaseOffset(), Last: b.LastOffset(), Skip: aborted || b.RecordCount() == 0}, where)
		} else if err := r.addRecords(b, at, where); err != nil || len(r.spans) >= LocksMaxMax {
			return err // spans must not continue after records that were left out
		}
		pos, batches, first, next = where.to, batches+1, min(first, b.BaseOffset()), b.NextOffset()
	}
	if batches > 0 {
		r.offsetBytes, r.batchBytes = float64(pos)/float64(max(next-first, 1)), float64(pos)/float64(batches)
	}
	return nil
}

func (r *reader) add(s Span, where place) {
	r.spans, r.places = append(r.spans, s), append(r.places, where)
}

// addRecords adds the records of a long batch that compaction has thinned out, so that its gaps are archived
// here. A consumer would have to acknowledge them in countless portions.
func (r *reader) addRecords(b batch.Batch, at *position, where place) error {
	var records batch.Records
	defer records.Close()
	next := max(at.next, b.BaseOffset())
	for records.Reset(b); records.Next(); {
		switch offset, n := records.Record().Offset, len(r.spans); {
		case offset < next:
			continue
		case n > 0 && r.spans[n-1].Last+1 == offset && r.places[n-1] == where:
			r.spans[n-1].Last = offset
		case n >= LocksMaxMax:
			return nil // the next read continues
		default:
			r.add(Span{First: offset, Last: offset}, where)
		}
		next = records.Record().Offset + 1
	}
	if next <= b.LastOffset() {
		r.add(Span{First: next, Last: b.LastOffset(), Skip: true}, where)
	}
	return records.Err()
}

// bytesOf returns the range of the batches that have the offsets from first to last.
func (r *reader) bytesOf(first, last int64) (from, to int) {
	of := func(offset int64) place {
		return r.places[sort.Search(len(r.spans), func(i int) bool { return r.spans[i].Last >= offset })]
	}
	return of(first).from, of(last).to
}
