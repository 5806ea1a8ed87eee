package log

// This file has the reads of a caller that remembers where a record is, and verifies it with a checksum of its own.

// Origin returns the serial number of the segment that has the batches, and the position there at which they end.
func (in fetchedInside) Origin() (serial uint32, end int64) { return in.Of.serial, in.Of.end }

// Peek reads the bytes from pos on of the segment that has an offset, and returns them in dst with its serial number. It
// verifies nothing. If anything fails it returns fewer bytes or none, and Read then succeeds or names the cause.
func (in inside) Peek(dst []byte, offset, pos int64) (b []byte, serial uint32) {
	l := in.Of
	v := l.view.Load()
	i := v.find(offset)
	if i < 0 || offset < l.front.LogStart() || l.life.is(stageClosed) {
		return nil, 0
	}
	peeks := &l.peeks
	if l.owesRewrite.Load() { // The rewrite may have to drop pages, so none is mapped.
		peeks = nil
	}
	s := v.segments[i]
	n := s.Peek(dst, pos, peeks)
	l.metrics.reads.Add(1)
	l.metrics.readBytes.Add(int64(n))
	return dst[:n], s.Serial
}
