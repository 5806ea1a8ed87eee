package salvage

import (
	"context"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// This file decides which objects without a record belong to a partition. All that the store has uploaded
// itself do. Those of another history do only up to the offset at which the two have parted: a copy and
// its original give the later offsets to different records.

// closeGaps adopts the objects with offsets that the table lacks below its end or the first local segment.
func (h *History) closeGaps(ctx context.Context) error {
	until := max(h.End(), h.local.First)
	if !h.Readable() || len(h.Gaps(until)) == 0 {
		return nil
	}
	if err := h.s.list(ctx); err != nil {
		return err
	}
	shared := h.shared()
	for {
		for _, g := range h.Gaps(until) {
			if err := h.adopt(ctx, g, shared); err != nil {
				return err
			}
		}
		if more, err := h.prove(ctx, h.Gaps(h.local.First), shared); !more || err != nil {
			return err
		}
	}
}

// Retry tries to close the gaps again after the local log was repaired. batchAt replaces Local.Batch.
func (h *History) Retry(ctx context.Context, batchAt func(offset int64) (batch.Batch, error)) error {
	h.local.Batch = batchAt
	return h.closeGaps(ctx)
}

// Extend adopts the objects that follow the last segment and begin below an offset. With whole they must
// also end there at the latest. It reports whether there are any.
func (h *History) Extend(ctx context.Context, until int64, whole bool) (bool, error) {
	if !h.Readable() {
		return false, nil
	}
	if err := h.s.list(ctx); err != nil {
		return false, err
	}
	shared, before := h.shared(), len(h.Found)
	for id, next := range shared {
		if whole {
			shared[id] = min(next, until)
		}
	}
	err := h.adopt(ctx, Gap{max(h.End(), h.local.Start), until}, shared)
	return len(h.Found) > before, err
}

// shared returns for each history the offset up to which its segments are known to have the records of this store.
func (h *History) shared() map[tier.ID]int64 {
	shared := map[tier.ID]int64{h.s.id.History: math.MaxInt64}
	for _, e := range h.entries {
		shared[e.History] = max(shared[e.History], e.Next)
	}
	for _, hold := range h.s.holds {
		if hold.Key == h.key {
			shared[hold.History] = max(shared[hold.History], hold.To)
		}
	}
	return shared
}

// prove looks for other histories that share the offsets of gaps, and reports whether it has found one.
func (h *History) prove(ctx context.Context, gaps []Gap, shared map[tier.ID]int64) (more bool, err error) {
	for _, g := range gaps {
		for _, c := range h.s.listed[h.key] {
			if shared[c.History] >= g.Next || c.Base >= g.Next || c.Next < g.Next {
				continue
			}
			proven, err := h.shares(ctx, c.History, g.Next)
			if err != nil {
				return false, err
			}
			if proven {
				shared[c.History], more = g.Next, true
			}
		}
	}
	return more, nil
}

// proofsMax is how many segments of another history are compared with this one.
const proofsMax = 4

// shares reports whether another history has the records of this one below an offset. The proof is that both
// have the same batch at a later offset. A history that this one has replaced may also end exactly there.
func (h *History) shares(ctx context.Context, other tier.ID, offset int64) (bool, error) {
	later := slices.DeleteFunc(slices.Clone(h.s.listed[h.key]), func(c candidate) bool { return c.History != other || c.Next <= offset })
	if len(later) == 0 {
		return h.s.mayHaveReplaced(other), nil
	}
	for _, c := range later[:min(len(later), proofsMax)] {
		for _, at := range []int64{max(c.Base, offset), c.Next - 1} {
			ours, err := h.batchAt(ctx, at)
			if err != nil {
				return false, err
			}
			if ours == nil || ours.RecordCount() == 0 {
				continue
			}
			if _, theirs, err := h.describe(ctx, c, at); err != nil || same(ours, theirs) {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// mayHaveReplaced reports whether the store may have inherited segments of a history that its holds do not
// show: it has not put its claim yet, or has put it with a table that had lost records.
func (s *Store) mayHaveReplaced(other tier.ID) bool {
	if s.owner.History == 0 {
		return s.progress < 0
	}
	if s.progress >= 0 && !s.unsureHolds { // the claim names all that the store has inherited
		return false
	}
	return s.owner.History == other || s.Incomplete && slices.Contains(s.owner.Ancestors, other)
}

// batchAt returns the batch of this store with an offset, or nil if it cannot be read.
func (h *History) batchAt(ctx context.Context, offset int64) (batch.Batch, error) {
	if entries := h.after(offset); len(entries) > 0 && entries[0].Base <= offset {
		return h.s.reader.batch(ctx, entries[0].Segment().Info, offset)
	}
	return h.local.Batch(offset)
}

// adopt adopts as many offsets of a gap as the objects have.
func (h *History) adopt(ctx context.Context, g Gap, shared map[tier.ID]int64) error {
	limit, _ := h.Run(g.First) // where the next known segment begins
	list := slices.DeleteFunc(slices.Clone(h.s.listed[h.key]), func(c candidate) bool {
		known := h.after(c.Base)
		return c.Next <= g.First || c.Base >= g.Next || c.Next > min(limit, shared[c.History]) || h.s.retired[c.Name] ||
			len(known) > 0 && known[0].Base < c.Next
	})
	reach := reaches(list)
	for len(list) > 0 {
		// Failed uploads and former leaders leave rivals. Of those that lead equally far, the newest is first.
		best, rivals := 0, 0
		for ; rivals < len(list) && list[rivals].Base <= max(list[0].Base, g.First); rivals++ {
			if reach[list[rivals].Name] > reach[list[best].Name] {
				best = rivals
			}
		}
		c := list[best]
		ok, err := h.take(ctx, c, rivals > 1)
		if err != nil {
			return err
		}
		if !ok {
			list = slices.Delete(list, best, best+1)
			reach = reaches(list)
		}
		for ok && len(list) > 0 && list[0].Base < c.Next {
			list = list[1:]
		}
	}
	return nil
}

// reaches returns for each candidate the highest offset that it and others lead to without a gap.
func reaches(list []candidate) map[tier.Name]int64 {
	reach, from := map[tier.Name]int64{}, map[int64]int64{}
	for _, c := range slices.Backward(list) {
		reach[c.Name] = max(c.Next, from[c.Next])
		from[c.Base] = max(from[c.Base], reach[c.Name])
	}
	return reach
}

// take adopts a candidate unless it is damaged or the local log contradicts it. With whole it reads all of it.
func (h *History) take(ctx context.Context, c candidate, whole bool) (bool, error) {
	info, last, err := h.describe(ctx, c, c.Next-1)
	if info.Name == "" || err != nil {
		return false, err
	}
	if whole {
		if ok, err := intact(func() error { return object.Verify(ctx, h.s.bucket, info, true) }); !ok {
			return false, err
		}
	}
	ours, err := h.local.Batch(c.Next - 1)
	// The other blocks of an object whose last one is damaged are worth a record only if the disk lacks them.
	if err != nil || last == nil && c.Next > h.local.First || h.original(ours) && !same(ours, last) {
		return false, err
	}
	e := tier.Entry{Name: c.Name, Size: info.Size, MaxTimestamp: info.MaxTimestamp, IndexSize: info.IndexSize,
		IndexCRC: info.IndexCRC, Uploaded: max(c.modified, 1)}
	if last != nil {
		e.LastCRC = last.CRC()
	}
	h.entries, h.Found = slices.Insert(h.entries, len(h.entries)-len(h.after(c.Base)), e), append(h.Found, e)
	return true, nil
}

// describe returns the Info of a candidate, which is zero if its index is damaged, and its batch with an
// offset, which is nil if that is damaged.
func (h *History) describe(ctx context.Context, c candidate, offset int64) (info object.Info, b batch.Batch, err error) {
	ok, err := intact(func() (err error) {
		info, err = object.Describe(ctx, h.s.bucket, object.Info{Name: c.Name.String(), Base: c.Base, Next: c.Next, Size: c.size, IndexSize: int32(c.indexSize)})
		return err
	})
	if !ok {
		return object.Info{}, nil, err
	}
	b, err = h.s.reader.batch(ctx, info, offset)
	return info, b, err
}
