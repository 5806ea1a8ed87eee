package cleaner

import (
	"cmp"

	"github.com/oncelog/oncelog/internal/basics/spill"
)

const (
	// scratchBytes is the size of a batch for which buffers are kept.
	scratchBytes = 4 << 20
	// codecSlack is the space that a codec may use behind its output.
	codecSlack = 4<<20 + 64<<10
)

// scratch is a buffer for one batch at a time. What a large batch took is returned with the next one.
type scratch struct {
	block []byte
	loan  *spill.Loan // of a large block; may be nil
	lost  error       // of an earlier loan
}

// take returns an empty slice with room for n bytes. It ends the use of the previous one.
func (s *scratch) take(n int) (b []byte, err error) {
	if s.shrink(); n > cap(s.block) {
		s.close()
		err = s.open(max(n, min(2*n, scratchBytes+codecSlack)))
	}
	return s.block[:0], err
}

// open gets a block of n bytes. A large one is in a file if the process has no memory for it.
func (s *scratch) open(n int) (err error) {
	if n > scratchBytes+codecSlack {
		if s.loan, err = spill.Take(n); err != nil {
			return err
		}
	}
	s.block = s.loan.Mapped()
	if s.block == nil {
		s.block, err = allocate(n, false)
	}
	return err
}

// shrink ends the use of the buffer, and returns it to the system if it is large.
func (s *scratch) shrink() {
	if cap(s.block) > scratchBytes+codecSlack {
		s.close()
	}
}

// err returns an error if the file of any block so far has lost bytes. Nothing that was made from them may be stored.
func (s *scratch) err() error { return cmp.Or(s.lost, s.loan.Err()) }

func (s *scratch) close() {
	s.lost = s.err()
	if s.loan.Mapped() == nil {
		release(s.block)
	}
	s.loan.End()
	s.block, s.loan = nil, nil
}
