package segment

import (
	"errors"
	"fmt"
	"io"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

// scanBytes is the size of the reads of a Scanner.
const scanBytes = bufpool.BlockBytes

// TornError reports that there is no complete batch at a position. It is a torn tail,
// zeros, or damage, which depends on the bytes that were synced.
type TornError struct {
	Pos int64 // byte position in the file
	Err error // why
}

func (e *TornError) Error() string { return fmt.Sprintf("no whole batch at byte %d: %v", e.Pos, e.Err) }
func (e *TornError) Unwrap() error { return e.Err }

// ErrZeros: the bytes read from the position on are zeros, as in the allocated but
// unwritten end of a file.
var ErrZeros = errors.New("zeros")

// Scanner iterates over the batches of a file in order. It is not safe for concurrent
// use.
type Scanner struct {
	// Room, if set, provides the capacity for a batch that is larger than the reads. The scanner
	// does not use the result of one call after the next.
	Room func(n int) ([]byte, error)

	r      io.ReaderAt
	pos    int64 // of the current batch
	next   int64 // of the one behind it
	end    int64
	buffer *bufpool.Block
	large  []byte // for batches that do not fit in buffer
	start  int64  // file position of window[0]
	window []byte
	batch  batch.Batch
	check  bool
	err    error
	mapped scanWindow
}

// NewScanner returns a Scanner for the bytes [pos, end) of r. A batch must start at pos.
// With check it verifies framing and CRC of every batch, otherwise only the framing.
// Close the scanner to release its buffer.
func NewScanner(r io.ReaderAt, pos, end int64, check bool) *Scanner {
	return &Scanner{r: r, pos: pos, next: pos, end: end, check: check, buffer: bufpool.GetBlock(), start: pos}
}

// Next advances to the next batch. It returns false at the end, and at the first position
// without a complete batch.
func (s *Scanner) Next() bool {
	if s.err != nil {
		return false
	}
	s.pos = s.next
	if s.pos >= s.end {
		return false
	}
	head, err := s.bytes(s.pos, min(batch.HeaderSize, s.end-s.pos))
	if err != nil {
		s.err = err
		return false
	}
	size, err := batch.Frame(head)
	if err != nil {
		s.err = &TornError{Pos: s.pos, Err: s.explain(head, err)}
		return false
	}
	if size > s.end-s.pos {
		s.err = &TornError{Pos: s.pos, Err: fmt.Errorf("%w: %d bytes of %d are there", batch.ErrShort, s.end-s.pos, size)}
		return false
	}
	b, err := s.bytes(s.pos, size)
	if err != nil {
		s.err = err
		return false
	}
	if s.batch, err = batch.Parse(b); err == nil && s.check {
		err = s.batch.Check()
	}
	if err != nil {
		s.err = &TornError{Pos: s.pos, Err: err}
		return false
	}
	s.next = s.pos + size
	return true
}

// explain converts the framing error of a header of zeros to ErrZeros.
func (s *Scanner) explain(head []byte, err error) error {
	for _, c := range head {
		if c != 0 {
			return err
		}
	}
	return ErrZeros
}

// bytes returns size bytes at pos, from the window or the file.
func (s *Scanner) bytes(pos, size int64) ([]byte, error) {
	if from := pos - s.start; from >= 0 && from+size <= int64(len(s.window)) {
		return s.window[from : from+size], nil
	}
	if s.start, s.window = pos, s.mapped.load(pos, size, s.end); s.window != nil {
		return s.window[:size], nil
	}
	into := s.buffer[:scanBytes]
	if size > int64(len(into)) {
		if err := s.enlarge(int(size)); err != nil {
			return nil, err
		}
		into = s.large[:size]
	}
	n, err := s.r.ReadAt(into[:min(int64(len(into)), s.end-pos)], pos)
	if int64(n) < size {
		if err == nil || err == io.EOF {
			err = &TornError{Pos: pos, Err: fmt.Errorf("%w: the file ends at byte %d", batch.ErrShort, pos+int64(n))}
		}
		return nil, err
	}
	s.window = into[:n]
	return into[:size], nil
}

// enlarge gives large the capacity for n bytes.
func (s *Scanner) enlarge(n int) (err error) {
	if s.Room != nil {
		s.large, err = s.Room(n)
	} else if cap(s.large) < n {
		s.large = make([]byte, n)
	}
	return err
}

// Batch returns the current batch, which is valid until the next call of Next or Close.
func (s *Scanner) Batch() batch.Batch { return s.batch }

// Pos returns the position of the current batch or, after Next returned false, the
// position at which the scan ended.
func (s *Scanner) Pos() int64 { return s.pos }

// Err returns nil at the end, a *TornError at a position without a complete batch, or an
// error of the file.
func (s *Scanner) Err() error { return s.err }

// Close releases the buffer. The current batch becomes invalid.
func (s *Scanner) Close() {
	if s.buffer != nil {
		s.mapped.end()
		bufpool.PutBlock(s.buffer)
		s.buffer, s.window, s.batch = nil, nil, nil
	}
}
