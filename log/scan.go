package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// extent is the result of scanning a segment file: valid consecutive batches up to end, and why
// the scan ended.
type extent struct {
	end   int64 // byte position
	next  int64 // offset
	zeros bool  // only zeros follow end
	err   error // what is wrong at end; nil if the file ends there
}

// walk scans the batches of a segment file from pos on and calls each for every valid one.
// sequence must be at the first of them. The scan ends at the first batch that ends after the
// offset limit.
func walk(f vfs.File, pos, size, limit int64, sequence segment.Sequence, each func(b batch.Batch, pos int64) error) (extent, error) {
	s := segment.NewScanner(f, pos, size, true)
	defer s.Close()
	e := extent{end: pos, next: sequence.Next}
	for s.Next() {
		b := s.Batch()
		if err := sequence.Accept(b, s.Pos()); segment.Misplaced(err) {
			e.err = err
			return e, nil
		} else if err != nil {
			return e, err
		}
		if b.NextOffset() > limit {
			e.err = errNotJournaled
			return e, nil
		}
		if err := each(b, s.Pos()); err != nil {
			return e, err
		}
		e.end, e.next = s.Pos()+int64(len(b)), b.NextOffset()
	}
	torn := (*segment.TornError)(nil)
	switch {
	case s.Err() == nil:
		return e, nil
	case !errors.As(s.Err(), &torn):
		return e, s.Err()
	}
	e.err = torn.Err
	if errors.Is(torn.Err, batch.ErrLegacyMagic) {
		return e, legacy(f, e.end, size, torn.Err)
	}
	if errors.Is(torn.Err, segment.ErrZeros) || size-e.end < batch.HeaderSize {
		zeros, err := onlyZeros(f, e.end, size)
		e.zeros = zeros
		return e, err
	}
	return e, nil
}

// eachBatch calls each for the batches of a segment from the one at pos on, until each returns
// false or an error. file is the segment's. Damage is returned as a *CorruptionError, or
// skipped with Options.ReadAround.
func (l *Log) eachBatch(s *segment.Segment, file vfs.File, pos int64, each func(b batch.Batch) (more bool, err error)) error {
	sequence := segment.NewSequence(file, s.Base, s.Size(), -1, l.gapless())
	if pos == 0 {
		sequence.Next = s.Base
	}
	for {
		scan := segment.NewScanner(file, pos, s.Size(), false)
		more, err := true, error(nil)
		for more && err == nil && scan.Next() {
			if err = sequence.Accept(scan.Batch(), scan.Pos()); err == nil {
				more, err = each(scan.Batch())
			} else if segment.Misplaced(err) {
				err = &segment.TornError{Pos: scan.Pos(), Err: err}
			}
		}
		err = errors.Join(err, scan.Err())
		scan.Close()
		torn, bad := errors.AsType[*segment.TornError](err)
		if !bad {
			return err
		}
		damage := &CorruptionError{File: s.Path(segment.KindLog), Pos: torn.Pos, Offset: max(sequence.Next, s.Base), Err: torn.Err}
		if sequence.Next, pos, err = findBatch(file, torn.Pos+1, s.Size(), damage.Offset); err != nil {
			return err
		}
		if damage.ReadableFrom = sequence.Next; damage.ReadableFrom < 0 {
			damage.ReadableFrom = l.view.Load().after(s)
		}
		if !l.o.ReadAround {
			return damage
		}
		if sequence.Next < 0 {
			return nil
		}
	}
}

// errNotJournaled is why a valid batch is not part of the log.
var errNotJournaled = errors.New("log: written, but not in the journal, so never acknowledged")

// misplaced returns why a batch cannot be at its position, or nil.
func misplaced(b batch.Batch, base, next int64, gapless bool) error {
	switch {
	case b.BaseOffset() < next || gapless && b.BaseOffset() != next:
		return fmt.Errorf("%w: base offset %d where %d follows", ErrUnexpectedOffset, b.BaseOffset(), next)
	case b.LastOffset()-base > math.MaxInt32:
		return fmt.Errorf("%w: offset %d is too far from the segment's base %d", ErrUnexpectedOffset, b.LastOffset(), base)
	}
	return nil
}

// legacy returns cause if there is a message in the format before record batches at pos, which
// must not be treated as a torn tail. It checks the message's own checksum, because other bytes
// can look like one.
func legacy(f vfs.File, pos, size int64, cause error) error {
	const crcPos, bodyPos = 12, 16
	var head [bodyPos]byte
	if size-pos < bodyPos {
		return nil
	}
	if _, err := f.ReadAt(head[:], pos); err != nil {
		return err
	}
	n := int64(int32(binary.BigEndian.Uint32(head[8:]))) + batch.OverheadSize
	if n < bodyPos || n > size-pos {
		return nil
	}
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, io.NewSectionReader(f, pos+bodyPos, n-bodyPos)); err != nil {
		return err
	}
	if sum.Sum32() == binary.BigEndian.Uint32(head[crcPos:]) {
		return cause
	}
	return nil
}

// onlyZeros reports whether [pos, size) of a file is all zeros.
func onlyZeros(f vfs.File, pos, size int64) (bool, error) {
	buffer := make([]byte, min(size-pos, 1<<20))
	for pos < size {
		b := buffer[:min(size-pos, int64(len(buffer)))]
		if _, err := f.ReadAt(b, pos); err != nil {
			return false, err
		}
		if bytes.Count(b, []byte{0}) != len(b) {
			return false, nil
		}
		pos += int64(len(b))
	}
	return true, nil
}

// Limits of the search for a batch after damage: how many bytes are searched, how many
// positions that look like a batch are checked, and how many bytes these checks read, because
// each may seem to extend to the end.
const (
	findBytesMax   = 64 << 20
	findTriesMax   = 1 << 12
	findCheckedMax = 4 * findBytesMax
)

// findBatch searches for the next whole valid batch after damage with an offset of at least
// next. It returns its base offset and position, or -1 if it found none within the limits.
func findBatch(f vfs.File, pos, size, next int64) (baseOffset, at int64, err error) {
	size = min(size, pos+findBytesMax)
	window := make([]byte, max(min(1<<20, size-pos), 0))
	tries, checked, whole := 0, int64(0), []byte(nil)
	for pos+batch.HeaderSize <= size {
		w := window[:min(int64(len(window)), size-pos)]
		if _, err := f.ReadAt(w, pos); err != nil {
			return -1, -1, err
		}
		for i := 0; i+batch.HeaderSize <= len(w); i++ {
			skip := bytes.IndexByte(w[i+batch.MagicEnd-1:], batch.Magic)
			if i += skip; skip < 0 || i+batch.HeaderSize > len(w) {
				break
			}
			n, err := batch.Frame(w[i:])
			head := batch.Batch(w[i:])
			if err != nil || n > size-pos-int64(i) || head.BaseOffset() < next || head.LastOffsetDelta() < 0 {
				continue
			}
			tries, checked = tries+1, checked+n
			if tries > findTriesMax || checked > findCheckedMax {
				return -1, -1, nil
			}
			whole = slices.Grow(whole[:0], int(n))[:n]
			if _, err := f.ReadAt(whole, pos+int64(i)); err != nil {
				return -1, -1, err
			}
			if batch.Batch(whole).Check() == nil {
				return head.BaseOffset(), pos + int64(i), nil
			}
		}
		pos += int64(len(w)) - batch.HeaderSize + 1
	}
	return -1, -1, nil
}
