package segment

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/oncelog/oncelog/batch"
)

// Reasons why a batch cannot be at its position.
var (
	ErrUnexpectedOffset = errors.New("log: batch does not start at the log end")
	ErrStaleLeaderEpoch = errors.New("log: leader epoch is older than the log's")
)

// Misplaced reports whether an error is about the fields of a batch that no checksum
// covers. Other errors of Sequence do not concern the batch.
func Misplaced(err error) bool {
	return errors.Is(err, ErrUnexpectedOffset) || errors.Is(err, ErrStaleLeaderEpoch)
}

// Sequence verifies that the batches of a segment file follow each other. No checksum
// covers their base offsets and leader epochs, so errors in these show only by comparison
// with the neighbouring batches.
//
// In a compacted log a base offset can be higher than expected after the previous batch,
// and a leader epoch can be higher in any log. Such a value is wrong if the next batch
// has a lower one again.
type Sequence struct {
	Next  int64 // expected offset; -1: unknown
	Until int64 // the batches of the segment lie below this offset

	file    io.ReaderAt
	base    int64 // of the segment
	size    int64 // bytes of the segment
	gapless bool
	epoch   int32 // leader epoch of the previous batch; -1: unknown
}

// NewSequence returns a Sequence that expects a batch at offset next or, in a log with
// gaps, at a higher one.
func NewSequence(file io.ReaderAt, base, size, next int64, gapless bool) Sequence {
	return Sequence{Next: next, Until: math.MaxInt64, file: file, base: base, size: size, gapless: gapless, epoch: batch.None}
}

// Accept returns the reason why the batch at pos cannot be the next one. If it can,
// Accept returns nil and advances. It uses only the header of the batch.
func (s *Sequence) Accept(b batch.Batch, pos int64) error {
	epoch := b.LeaderEpoch()
	if epoch < batch.None || epoch != batch.None && epoch < s.epoch {
		return fmt.Errorf("%w: %d behind a batch of %d", ErrStaleLeaderEpoch, epoch, s.epoch)
	}
	if epoch > s.epoch {
		after, err := s.After(b, pos, nil)
		if err != nil {
			return err
		}
		if after != nil && after.LeaderEpoch() < epoch && after.LeaderEpoch() >= max(s.epoch, 0) {
			return fmt.Errorf("%w: %d, and the batch behind it has %d", ErrStaleLeaderEpoch, epoch, after.LeaderEpoch())
		}
	}
	if err := s.AcceptOffset(b, pos, nil); err != nil {
		return err
	}
	s.epoch = max(epoch, s.epoch)
	return nil
}

// AcceptOffset does the same as Accept without checking the leader epoch. rest has the
// bytes after the batch, as far as they were read.
func (s *Sequence) AcceptOffset(b batch.Batch, pos int64, rest []byte) error {
	least := max(s.Next, s.base)
	switch {
	case b.BaseOffset() < least, s.gapless && s.Next >= 0 && b.BaseOffset() != s.Next:
		return fmt.Errorf("%w: base offset %d where %d follows", ErrUnexpectedOffset, b.BaseOffset(), least)
	case b.LastOffset()-s.base > math.MaxInt32:
		return fmt.Errorf("%w: offset %d is too far from the segment's base %d", ErrUnexpectedOffset, b.LastOffset(), s.base)
	case b.NextOffset() > s.Until:
		return fmt.Errorf("%w: offsets %d to %d where the log goes on at %d", ErrUnexpectedOffset, b.BaseOffset(), b.LastOffset(), s.Until)
	case b.BaseOffset() != s.Next:
		after, err := s.After(b, pos, rest)
		if err != nil {
			return err
		}
		if after != nil && after.BaseOffset() < b.NextOffset() && after.BaseOffset() >= least {
			return fmt.Errorf("%w: base offset %d, and the batch behind it has %d", ErrUnexpectedOffset, b.BaseOffset(), after.BaseOffset())
		}
	}
	s.Next = b.NextOffset()
	return nil
}

// Skip advances past a complete batch that Accept refused. A checksum covers its number
// of offsets, so these are reliable.
func (s *Sequence) Skip(b batch.Batch) {
	if s.gapless && s.Next >= 0 {
		s.Next += int64(b.LastOffsetDelta()) + 1
	}
}

// After returns the header of the batch after the one at pos, from rest if possible, or
// nil if no batch follows.
func (s *Sequence) After(b batch.Batch, pos int64, rest []byte) (batch.Batch, error) {
	size, err := batch.Frame(b)
	if err != nil || pos+size+batch.HeaderSize > s.size {
		return nil, err
	}
	if len(rest) < batch.HeaderSize {
		rest = make([]byte, batch.HeaderSize)
		if _, err := s.file.ReadAt(rest, pos+size); errors.Is(err, io.EOF) {
			return nil, nil // the file has lost its end, which the reader of the next batch finds
		} else if err != nil {
			return nil, err
		}
	}
	if _, err := batch.Frame(rest); err != nil {
		return nil, nil // the next batch is damaged, or the log ends there
	}
	return rest, nil
}
