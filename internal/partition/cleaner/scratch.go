package cleaner

const (
	// scratchBytes is the size of a batch for which buffers are kept.
	scratchBytes = 4 << 20
	// codecSlack is the space that a codec may use behind its output.
	codecSlack = 4<<20 + 64<<10
)

// scratch is a buffer for one batch at a time. What a large batch took is returned with the next one.
type scratch struct{ block []byte }

// take returns an empty slice with room for n bytes. It ends the use of the previous one.
func (s *scratch) take(n int) (b []byte, err error) {
	if s.shrink(); n > cap(s.block) {
		s.close()
		s.block, err = allocate(max(n, min(2*n, scratchBytes+codecSlack)), false)
	}
	return s.block[:0], err
}

// shrink ends the use of the buffer, and returns it to the system if it is large.
func (s *scratch) shrink() {
	if cap(s.block) > scratchBytes+codecSlack {
		s.close()
	}
}

func (s *scratch) close() {
	release(s.block)
	s.block = nil
}
