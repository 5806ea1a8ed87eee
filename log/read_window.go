package log

// The offset index helps a read to load few bytes that it does not return. These are only hints:
// with a wrong index a read loads more, or returns fewer batches, but always the first. It can
// also return fewer if an entry stands for several batches, as before Kafka 4.1.

// readSlack is how much is read in addition to the requested bytes: with small batches, the
// index leads to a position about this far before the requested batch.
const readSlack = 8 << 10

// loadToSkip loads bytes at pos, for a result of up to n bytes that may begin later. If it may
// begin much later, loadToSkip maps that much more, or else loads only headers.
func (r *segmentReader) loadToSkip(pos, n int64) ([]byte, error) {
	skips := r.maySkip(pos, n)
	if skips <= readSlack {
		return r.load(pos, n)
	}
	if b := r.mapped(pos, min(n+skips, r.size-pos)); b != nil {
		return b, nil
	}
	return r.load(pos, readSlack)
}

// maySkip returns how many bytes a read of n bytes at pos may have to skip, or 0 if that does not
// matter. Index entries have the last offset of a batch, which leads a sequential reader to the
// batch before its own.
func (r *segmentReader) maySkip(pos, n int64) int64 {
	if r.batches > 0 || r.entry.Offset == r.f.from || min(n, r.size-pos) <= 2*readSlack {
		return 0
	}
	if next, ok := r.h.Offsets.AfterPos(pos); ok {
		return next.Pos - pos
	}
	return r.size - pos
}

// visibleEnd returns the position of the first index entry that reaches the bound, or the
// size of the segment. The read starts at pos.
func (r *segmentReader) visibleEnd(pos int64) int64 {
	if r.bound >= r.f.LogEnd || min(int64(r.o.BytesMax), r.size-pos) <= readSlack {
		return r.size
	}
	if next, ok := r.h.Offsets.AfterPos(r.h.Offsets.Lookup(r.bound - 1).Pos); ok {
		return next.Pos
	}
	return r.size
}

// wanted returns how many bytes a result that starts at pos can have, unless its first batch is
// larger. visible is the result of visibleEnd.
func (r *segmentReader) wanted(pos, visible int64) int64 {
	if visible <= pos { // a wrong entry, or one for several batches
		return int64(r.o.BytesMax)
	}
	return min(int64(r.o.BytesMax), visible-pos)
}
