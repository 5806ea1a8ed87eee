package buffer

// Filed returns up to which position the file has all bytes, at most end. The bytes below end must have been published
// before the call. A nil Buffer returns end. Filed takes no lock.
func (b *Buffer) Filed(end int64) int64 {
	if b == nil {
		return end
	}
	for _, c := range b.chunks.load() {
		if written := c.start + c.written.Load(); written < min(c.end(), end) {
			end = written
		}
	}
	if gone := b.evicted.Load(); gone != nil { // after the chunks: it is set before they leave the list
		return min(end, gone.from)
	}
	return end
}
