package index

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/oncelog/oncelog/internal/vfs"
)

// OffsetEntrySize is the size of an entry of .index, in bytes.
const OffsetEntrySize = 8

const (
	posOffsetRelative = 0
	posOffsetPos      = 4
)

// OffsetEntry maps the last offset of a batch to the position in the segment file, in
// bytes, where the batch starts.
type OffsetEntry struct{ Offset, Pos int64 }

// Offset is the offset index of one segment: a sparse list of batches and their positions. A read uses it to find the
// position at which to start scanning. One goroutine at a time may call Append; all other methods are safe for
// concurrent use.
type Offset struct {
	base int64
	file file
}

// NewOffset returns an empty index in memory form for the segment with that base offset.
func NewOffset(base int64) *Offset {
	return &Offset{base: base, file: file{entrySize: OffsetEntrySize}}
}

// ViewOffset returns an index that reads the bytes of a finished file in place. b must
// not change while the index is in use. ViewOffset checks only the first and the last
// entry; Check checks all. It returns a *FormatError if b is not a whole number of
// entries, or ends in zeros as after a crash.
func ViewOffset(base int64, b []byte) (*Offset, error) {
	if odd := len(b) % OffsetEntrySize; odd != 0 {
		return nil, &FormatError{kindOffset, int64(len(b) - odd), fmt.Sprintf("%d bytes behind the last entry", odd)}
	}
	x := NewOffset(base)
	x.file.seal(b)
	n := x.Len()
	if n == 0 {
		return x, nil
	}
	if err := x.check(x.start(), 0); err != nil {
		return nil, err
	}
	if n > 1 {
		if err := x.check(x.At(0), n-1); err != nil {
			return nil, err
		}
	}
	return x, nil
}

// LoadOffset returns an index in memory form from the bytes of a file that may end in zeros or garbage, such as the
// file of an active segment or a file left by a crash. It copies entries from the front as long as they are in order,
// below endOffset and below endPos, and ignores the rest. The index does not keep b.
func LoadOffset(base int64, b []byte, endOffset, endPos int64) *Offset {
	x := NewOffset(base)
	for ; len(b) >= OffsetEntrySize; b = b[OffsetEntrySize:] {
		e := decodeOffset(base, b)
		if e.Offset >= endOffset || e.Pos >= endPos || x.Append(e) != nil {
			break
		}
	}
	return x
}

// start returns the imaginary entry before the first one. The batch at position 0 needs
// no entry, so an entry of zeros, as at the end of a file after a crash, is never valid.
func (x *Offset) start() OffsetEntry { return OffsetEntry{Offset: x.base - 1, Pos: 0} }

// Append appends an entry. It returns ErrUnordered if the offset or the position is not
// larger than that of the last entry, or if the position is 0. It returns ErrOverflow if
// either does not fit in the file or the offset is below the base, and ErrReadOnly for a
// view.
func (x *Offset) Append(e OffsetEntry) error {
	if x.file.sealed {
		return ErrReadOnly
	}
	r, ok := relative(x.base, e.Offset)
	if !ok || e.Pos > math.MaxInt32 {
		return fmt.Errorf("append offset %d at %d to the offset index of segment %d: %w", e.Offset, e.Pos, x.base, ErrOverflow)
	}
	last, ok := x.Last()
	if !ok {
		last = x.start()
	}
	if e.Offset <= last.Offset || e.Pos <= last.Pos {
		return fmt.Errorf("append offset %d at %d behind offset %d at %d: %w", e.Offset, e.Pos, last.Offset, last.Pos, ErrUnordered)
	}
	b := x.file.slot()
	binary.BigEndian.PutUint32(b[posOffsetRelative:], uint32(r))
	binary.BigEndian.PutUint32(b[posOffsetPos:], uint32(e.Pos))
	x.file.publish()
	return nil
}

// Lookup returns the entry with the greatest offset that is not above offset, or the base
// offset at position 0 if there is none. If a mapped view cannot be read any more, the returned position is −1, which
// is not the position of any batch.
func (x *Offset) Lookup(offset int64) OffsetEntry {
	if !x.file.sealed {
		return x.lookup(offset)
	}
	e, err := x.lookupMapped(offset)
	if err != nil {
		return OffsetEntry{Offset: offset, Pos: -1}
	}
	return e
}

func (x *Offset) lookupMapped(offset int64) (e OffsetEntry, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	return x.lookup(offset), nil
}

func (x *Offset) lookup(offset int64) OffsetEntry {
	if offset < x.base {
		return OffsetEntry{Offset: x.base}
	}
	r := min(uint64(offset)-uint64(x.base), math.MaxInt32)
	i := x.file.searchInt32(x.Len(), posOffsetRelative, int64(r)+1)
	if i == 0 {
		return OffsetEntry{Offset: x.base}
	}
	return x.At(i - 1)
}

// AfterPos returns the first entry whose position is greater than pos, or false if there
// is none. If a mapped view cannot be read any more, it returns false with the position −1.
func (x *Offset) AfterPos(pos int64) (OffsetEntry, bool) {
	if !x.file.sealed {
		return x.afterPos(pos)
	}
	e, ok, err := x.afterPosMapped(pos)
	if err != nil {
		return OffsetEntry{Offset: x.base, Pos: -1}, false
	}
	return e, ok
}

func (x *Offset) afterPosMapped(pos int64) (e OffsetEntry, ok bool, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	e, ok = x.afterPos(pos)
	return e, ok, nil
}

func (x *Offset) afterPos(pos int64) (OffsetEntry, bool) {
	n := x.Len()
	i := x.file.searchInt32(n, posOffsetPos, min(pos, math.MaxInt32)+1)
	if i == n {
		return OffsetEntry{}, false
	}
	return x.At(i), true
}

// Len returns the number of entries.
func (x *Offset) Len() int { return x.file.len() }

// At returns entry i, counted from 0. i must be below an earlier result of Len.
func (x *Offset) At(i int) OffsetEntry { return decodeOffset(x.base, x.file.entry(i)) }

// Last returns the last entry, or false if there is none.
func (x *Offset) Last() (OffsetEntry, bool) {
	n := x.Len()
	if n == 0 {
		return OffsetEntry{}, false
	}
	return x.At(n - 1), true
}

// Truncated returns a new index in memory form with the entries below offset.
func (x *Offset) Truncated(offset int64) *Offset {
	if x.file.sealed { // The entries of a view may be out of order.
		return LoadOffset(x.base, x.AppendTo(nil, 0), offset, math.MaxInt64)
	}
	kept := NewOffset(x.base)
	kept.file.share(&x.file, sort.Search(x.Len(), func(i int) bool { return x.At(i).Offset >= offset }))
	return kept
}

// AppendTo appends the entries [from, Len) to dst, as the bytes of the file.
func (x *Offset) AppendTo(dst []byte, from int) []byte { return x.file.appendTo(dst, from) }

// Check checks every entry. It returns a *FormatError for the first that is out of order.
// Only a view can contain such an entry.
func (x *Offset) Check() error {
	last := x.start()
	for i := range x.Len() {
		if err := x.check(last, i); err != nil {
			return err
		}
		last = x.At(i)
	}
	return nil
}

// check returns a *FormatError unless entry i may follow the entry before, directly or
// later.
func (x *Offset) check(before OffsetEntry, i int) error {
	e := x.At(i)
	if e.Offset > before.Offset && e.Pos > before.Pos {
		return nil
	}
	return &FormatError{kindOffset, int64(i) * OffsetEntrySize,
		fmt.Sprintf("offset %d at %d behind offset %d at %d", e.Offset, e.Pos, before.Offset, before.Pos)}
}

func decodeOffset(base int64, b []byte) OffsetEntry {
	return OffsetEntry{
		Offset: base + int64(int32(binary.BigEndian.Uint32(b[posOffsetRelative:]))),
		Pos:    int64(int32(binary.BigEndian.Uint32(b[posOffsetPos:]))),
	}
}
