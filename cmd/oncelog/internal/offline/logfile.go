package offline

import (
	"errors"
	"io"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// endKind is what follows the last batch of a segment file.
type endKind uint8

const (
	endClean  endKind = iota // nothing
	EndZeros                 // zeros: allocated, never written
	EndTorn                  // an incomplete batch: after a crash, or during an append
	EndLegacy                // a message of format 0 or 1 follows
	EndDamage                // bytes that are not a batch
)

// LogEnd describes the end of the batches of a file.
type LogEnd struct {
	Kind endKind
	Pos  int64 // byte position after the last whole batch
	Rest int64 // bytes from there to the end of the file
	Err  error // why there is no batch; nil if kind is endClean
}

// WalkLog calls visit for every batch in the first size bytes of a segment file, in order. It
// checks only the framing of the batches, not their checksums. What follows the last batch is a
// result, not an error. The batch is valid only during the call.
func WalkLog(f vfs.File, size int64, visit func(pos int64, b batch.Batch) error) (LogEnd, error) {
	return walkBatches(f, segment.NewScanner(f, 0, size, false), size, visit)
}

// walkBatches does the same as walkLog with a scanner of f, which it closes.
func walkBatches(f vfs.File, s *segment.Scanner, size int64, visit func(pos int64, b batch.Batch) error) (LogEnd, error) {
	defer s.Close()
	for s.Next() {
		if err := visit(s.Pos(), s.Batch()); err != nil {
			return LogEnd{}, err
		}
	}
	if s.Err() == nil {
		return LogEnd{Kind: endClean, Pos: size}, nil
	}
	torn, ok := errors.AsType[*segment.TornError](s.Err())
	if !ok {
		return LogEnd{}, s.Err()
	}
	end := LogEnd{Kind: EndDamage, Pos: torn.Pos, Rest: size - torn.Pos, Err: torn.Err}
	switch {
	case errors.Is(torn, segment.ErrZeros):
		zeros, err := AllZeros(f, torn.Pos, size)
		if err != nil {
			return LogEnd{}, err
		}
		switch {
		case zeros && end.Rest < batch.OverheadSize:
			end.Kind = EndTorn // these may be the first bytes of a base offset
		case zeros:
			end.Kind = EndZeros
		}
	case errors.Is(torn, batch.ErrShort):
		end.Kind = EndTorn
	case errors.Is(torn, batch.ErrLegacyMagic):
		end.Kind = EndLegacy
	}
	return end, nil
}

// zeroBytes is how much allZeros reads at once.
const zeroBytes = 1 << 16

// AllZeros reports whether [pos, end) of a file holds only zeros.
func AllZeros(f vfs.File, pos, end int64) (bool, error) {
	buffer := make([]byte, min(zeroBytes, end-pos))
	for pos < end {
		n, err := f.ReadAt(buffer[:min(int64(len(buffer)), end-pos)], pos)
		if ZeroTail(buffer[:n]) != n {
			return false, nil
		}
		if pos += int64(n); err == io.EOF {
			return true, nil // the file was truncated meanwhile
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// ZeroTail returns the number of zeros at the end of b.
func ZeroTail(b []byte) int {
	n := 0
	for n < len(b) && b[len(b)-1-n] == 0 {
		n++
	}
	return n
}

// IndexBytesMax is the maximum size of index files. Kafka's have 10 MiB, and their sizes are
// int32.
const IndexBytesMax = math.MaxInt32
