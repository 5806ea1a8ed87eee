package salvage

import (
	"context"
	"errors"
	"math"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// Local describes a partition on the disk.
type Local struct {
	Name   string
	Tiered bool  // its topic is known to have used tiered storage
	Start  int64 // the log start
	First  int64 // the base of the first segment; without one, the recovery point
	Gone   bool  // there is no segment
	// Batch returns the batch with an offset, or nil if it cannot be read.
	Batch func(offset int64) (batch.Batch, error)
}

// History is the uploaded segments of one partition. It implements repair.Remote.
type History struct {
	// Found has the segments that were found in the bucket, and need a record.
	Found []tier.Entry

	s        *Store
	key      tier.Key
	local    Local
	entries  []tier.Entry // with Found, in order
	released int64
	survey   survey
}

// Recorded returns the segments of a partition that have a record.
func (s *Store) Recorded(k tier.Key, local Local) (*History, error) {
	x, err := s.table.Extent(k)
	if err != nil {
		return nil, err
	}
	h := &History{s: s, key: k, local: local, released: x.Released}
	if h.entries, err = s.table.Entries(k, -1, math.MaxInt); err != nil {
		return nil, err
	}
	return h, nil
}

// History returns the segments of a partition that have a record, and those in the bucket that belong
// between them or before the first local segment.
func (s *Store) History(ctx context.Context, k tier.Key, local Local) (*History, error) {
	h, err := s.Recorded(k, local)
	if err != nil {
		return nil, err
	}
	if err := h.closeGaps(ctx); err != nil {
		return nil, err
	}
	// Without the end of the table, only the offsets that the disk has released show that a bucket is old.
	gaps := h.Gaps(local.First)
	if n := len(gaps); n > 0 && gaps[n-1].Next == local.First && !local.Gone && local.Tiered && h.Readable() && s.progress < s.LostUntil && s.LostUntil > 0 && !s.Accept {
		return nil, s.lacks("the offsets %d to %d of %v, and its claim is older than the table", gaps[n-1].First, local.First-1, local.Name)
	}
	return h, nil
}

// Empty reports whether nothing shows that the partition has uploaded anything.
func (h *History) Empty() bool { return len(h.entries) == 0 && h.released == 0 }

// Readable reports whether the repair has the bucket.
func (h *History) Readable() bool { return h.s.bucket != nil }

// Start returns the log start.
func (h *History) Start() int64 { return h.local.Start }

// Released returns the offset below which the store has decided to remove its local segments.
func (h *History) Released() int64 { return h.released }

// End returns where the last segment ends, or 0.
func (h *History) End() int64 {
	if len(h.entries) == 0 {
		return 0
	}
	return h.entries[len(h.entries)-1].Next
}

// after returns the segments that end after an offset.
func (h *History) after(offset int64) []tier.Entry {
	return h.entries[sort.Search(len(h.entries), func(i int) bool { return h.entries[i].Next > offset }):]
}

// Run returns the first consecutive offsets that segments have, from an offset on. Both results are
// math.MaxInt64 if there are none.
func (h *History) Run(offset int64) (first, next int64) {
	entries := h.after(offset)
	if len(entries) == 0 {
		return math.MaxInt64, math.MaxInt64
	}
	first = max(offset, entries[0].Base)
	next = first
	for i := 0; i < len(entries) && entries[i].Base <= next; i++ {
		next = entries[i].Next
	}
	return first, next
}

// Gap is the offsets [First, Next).
type Gap struct{ First, Next int64 }

// Gaps returns the offsets from the log start up to an offset that no segment has.
func (h *History) Gaps(until int64) (gaps []Gap) {
	for offset := h.local.Start; offset < until; {
		first, next := h.Run(offset)
		if first > offset {
			gaps = append(gaps, Gap{offset, min(first, until)})
		}
		offset = next
	}
	return gaps
}

// Doubtful reports whether the bucket may have segments of which the table does not know.
func (h *History) Doubtful() bool {
	until := h.local.First
	if h.local.Gone {
		until = max(h.End(), h.released)
	}
	return h.s.Incomplete || len(h.Gaps(until)) > 0
}

// LostFrom returns where the offsets before the first local segment begin that were certainly never
// uploaded, or first, which is the base of that segment, if there are none.
func (h *History) LostFrom(first int64) int64 {
	gaps := h.Gaps(first)
	if len(gaps) == 0 || !h.Readable() || h.s.Incomplete || first != h.local.First {
		return first
	}
	last := gaps[len(gaps)-1]
	if last.Next < first || last.First < h.End() || last.First < h.released {
		return first
	}
	for _, c := range h.s.listed[h.key] {
		if c.Base < last.Next && last.First < c.Next {
			return first
		}
	}
	return last.First
}

// Batches calls do with the readable batches that have offsets in [first, next), in order. It leaves out
// those in damaged or missing objects. A batch is valid until do returns.
func (h *History) Batches(ctx context.Context, first, next int64, do func(batch.Batch) error) error {
	for _, e := range h.after(first) {
		if e.Base >= next {
			break
		}
		if err := h.s.reader.batches(ctx, e.Segment().Info, first, next, do); err != nil {
			return err
		}
	}
	return nil
}

// Aborted returns the aborted transactions that overlap the first segment that ends after an offset, and
// the base of that segment. The list is nil if it cannot be read.
func (h *History) Aborted(ctx context.Context, offset int64) (_ *index.Txn, base int64, _ error) {
	entries := h.after(offset)
	if len(entries) == 0 {
		return nil, 0, nil
	}
	x, err := h.s.reader.index(ctx, entries[0].Segment().Info)
	if x == nil {
		return nil, 0, err
	}
	return x.Aborted, entries[0].Base, nil
}

// Contradicts reports whether other records were uploaded with the offsets of a local batch.
func (h *History) Contradicts(ctx context.Context, b batch.Batch) (bool, error) {
	entries := h.after(b.BaseOffset())
	if len(entries) == 0 || entries[0].Base > b.BaseOffset() || !h.original(b) {
		return false, nil
	}
	if e := &entries[0]; b.NextOffset() >= e.Next {
		return b.CRC() != e.LastCRC, nil
	} else if b.MaxTimestamp() > e.MaxTimestamp {
		return true, nil
	}
	if !h.Readable() {
		return false, nil
	}
	theirs, err := h.s.reader.batch(ctx, entries[0].Segment().Info, b.BaseOffset())
	return h.original(theirs) && !same(b, theirs), err
}

// original reports whether a batch is as its producer sent it. A repair writes empty batches and markers,
// and erasure rewrites the batch with the log start.
func (h *History) original(b batch.Batch) bool {
	return b != nil && b.RecordCount() > 0 && !b.IsControl() && b.BaseOffset() >= h.local.Start
}

func same(a, b batch.Batch) bool {
	return a != nil && b != nil && a.BaseOffset() == b.BaseOffset() && a.CRC() == b.CRC()
}

// reader reads segments, and keeps the last index.
type reader struct {
	bucket bucket.Bucket
	last   *object.Index
	buffer []byte
}

// readBytes is the most that one request reads, unless a batch is larger.
const readBytes = 8 << 20

// intact calls read until it finds no damage, since a request can return wrong bytes of an intact object.
func intact(read func() error) (ok bool, err error) {
	err = object.Reread(object.ErrDamaged, read)
	if errors.Is(err, object.ErrDamaged) {
		return false, nil
	}
	return err == nil, err
}

// index returns the index of a segment, or nil if it is damaged.
func (r *reader) index(ctx context.Context, info object.Info) (_ *object.Index, err error) {
	if r.last == nil || r.last.Info != info {
		_, err = intact(func() (err error) {
			r.last, err = object.ReadIndex(ctx, r.bucket, info)
			return err
		})
	}
	return r.last, err
}

// batches is History.Batches for one segment.
func (r *reader) batches(ctx context.Context, info object.Info, first, next int64, do func(batch.Batch) error) error {
	x, err := r.index(ctx, info)
	if x == nil {
		return err
	}
	end, bytes := min(x.Find(next-1)+1, len(x.Blocks)), int64(readBytes)
	for block := x.Find(first); block < end; {
		span := x.SpanAt(block, bytes)
		span.To = min(span.To, end)
		if size := int(x.Bytes(span)); cap(r.buffer) < size {
			r.buffer = make([]byte, size)
		}
		rest := r.buffer[:x.Bytes(span)]
		ok, err := intact(func() error { return x.Read(ctx, r.bucket, span, rest) })
		if err != nil {
			return err
		}
		if !ok && span.To > block+1 { // damage must cost only its own block
			bytes = 0
			continue
		}
		for block = span.To; ok && len(rest) > 0; {
			b, err := batch.Parse(rest)
			if err == nil && b.NextOffset() > first && b.BaseOffset() < next {
				err = do(b)
			}
			if err != nil {
				return err
			}
			rest = rest[len(b):]
		}
	}
	return nil
}

// batch returns a copy of the batch with an offset, or nil if it cannot be read.
func (r *reader) batch(ctx context.Context, info object.Info, offset int64) (found batch.Batch, err error) {
	err = r.batches(ctx, info, offset, offset+1, func(b batch.Batch) error {
		found = append(found, b...)
		return nil
	})
	return found, err
}
