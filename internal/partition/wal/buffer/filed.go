package buffer

// IsFiled reports whether the file has all bytes below end, which were published before the call.
// It is true for a nil Buffer. It takes no lock.
func (b *Buffer) IsFiled(end int64) bool {
	if b == nil {
		return true
	}
	for _, c := range b.chunks.load() {
		if written := c.start + c.written.Load(); written < min(c.end(), end) {
			return false
		}
	}
	gone := b.evicted.Load() // after the chunks: it is set before they leave the list
	return gone == nil || end <= gone.from
}
