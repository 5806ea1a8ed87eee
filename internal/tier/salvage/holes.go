package salvage

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/batch"
)

// A hole is an empty local batch at offsets whose records are in the bucket. A repair without the bucket leaves
// one. An empty batch can also stand for records that were lost before their upload, and then the bucket has the
// same batch. The sizes distinguish the two without a request, because an empty batch is smaller than any other.

// survey is what a walk over the local log has found.
type survey struct {
	empty []Gap           // the offsets of each empty batch
	bytes map[int64]int64 // of the local batches with offsets of a segment, by the base of that segment
}

// Survey forgets the last survey, and returns the function that takes the local batches of the next one.
func (h *History) Survey() func(batch.Batch) {
	h.survey = survey{bytes: map[int64]int64{}}
	return func(b batch.Batch) {
		if b.RecordCount() == 0 {
			h.survey.empty = append(h.survey.empty, Gap{b.BaseOffset(), b.NextOffset()})
		}
		entries := h.after(b.BaseOffset())
		for i := 0; i < len(entries) && entries[i].Base < b.NextOffset(); i++ {
			h.survey.bytes[entries[i].Base] += int64(len(b))
		}
	}
}

// neededFrom returns the offset from which the disk should have the records. Earlier ones are deleted or released.
func (h *History) neededFrom() int64 { return max(h.local.Start, h.released) }

// suspects returns the parts of an empty batch whose segments are larger in the bucket than on the disk.
func (h *History) suspects(empty Gap) (parts []Gap) {
	first := max(empty.First, h.neededFrom())
	for _, e := range h.after(first) {
		part := Gap{max(first, e.Base), min(empty.Next, e.Next)}
		if part.First >= part.Next {
			break
		}
		if h.survey.bytes[e.Base] < e.Size {
			parts = append(parts, part)
		}
	}
	return parts
}

// Holes returns the holes that the last survey has found, in order. Without the bucket, every empty batch
// counts if the disk no longer has the beginning of its segment.
func (h *History) Holes(ctx context.Context) (holes []Gap, err error) {
	for _, empty := range h.survey.empty {
		for _, part := range h.suspects(empty) {
			isLost, err := h.isEmptyInBucket(ctx, part)
			if err != nil {
				return nil, err
			}
			last := len(holes) - 1
			switch {
			case isLost:
			case last >= 0 && holes[last].Next == part.First:
				holes[last].Next = part.Next
			default:
				holes = append(holes, part)
			}
		}
	}
	return holes, nil
}

// isEmptyInBucket reports whether the bucket is known to have only empty batches at some offsets.
func (h *History) isEmptyInBucket(ctx context.Context, g Gap) (bool, error) {
	if !h.Readable() {
		return false, nil
	}
	next := g.First
	err := h.Batches(ctx, g.First, g.Next, func(b batch.Batch) error {
		if b.RecordCount() > 0 || b.BaseOffset() > next {
			return errEnough
		}
		next = b.NextOffset()
		return nil
	})
	if err != nil && err != errEnough {
		return false, err
	}
	return next >= g.Next, nil
}

// Fillable reports whether the repair can download records for a hole that the last survey has found.
func (h *History) Fillable(ctx context.Context) (bool, error) {
	for _, empty := range h.survey.empty {
		if !h.Readable() || len(h.suspects(empty)) == 0 {
			continue
		}
		if base, err := h.FirstRecords(ctx, empty.First, empty.Next); base >= 0 || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// FirstRecords returns the base of the first readable batch that begins in [first, next) and has records
// that the disk should have, or -1.
func (h *History) FirstRecords(ctx context.Context, first, next int64) (base int64, err error) {
	base = -1
	from := max(first, h.neededFrom())
	if from >= next {
		return base, nil
	}
	err = h.Batches(ctx, from, next, func(b batch.Batch) error {
		if b.RecordCount() == 0 || b.BaseOffset() < first {
			return nil
		}
		base = b.BaseOffset()
		return errEnough
	})
	if err == errEnough {
		err = nil
	}
	return base, err
}

// errEnough ends a call of Batches early.
var errEnough = errors.New("no more batches are needed")
