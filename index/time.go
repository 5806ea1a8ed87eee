package index

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/oncelog/oncelog/internal/vfs"
)

// TimeEntrySize is the size of an entry of .timeindex, in bytes.
const TimeEntrySize = 12

const (
	posTimeTimestamp = 0
	posTimeRelative  = 8
)

// TimeEntry means that no record of the segment up to Offset has a larger timestamp (in
// ms) than Timestamp.
type TimeEntry struct{ Timestamp, Offset int64 }

// noTimestamp is the timestamp of records that have none. They get no entry.
const noTimestamp = -1

// Time is the time index of one segment: the running maximum of its timestamps. A search by time uses it to find the
// offset at which to start scanning. One goroutine at a time may call MaybeAppend; all other methods are safe for
// concurrent use.
type Time struct {
	base int64
	file file
}

// NewTime returns an empty index in memory form for the segment with that base offset.
func NewTime(base int64) *Time {
	return &Time{base: base, file: file{entrySize: TimeEntrySize}}
}

// ViewTime returns an index that reads the bytes of a finished file in place. b must not
// change while the index is in use. ViewTime checks only the first and the last entry;
// Check checks all. It returns a *FormatError if b is not a whole number of entries, or
// ends in zeros as after a crash.
func ViewTime(base int64, b []byte) (*Time, error) {
	if odd := len(b) % TimeEntrySize; odd != 0 {
		return nil, &FormatError{kindTime, int64(len(b) - odd), fmt.Sprintf("%d bytes behind the last entry", odd)}
	}
	x := NewTime(base)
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

// LoadTime returns an index in memory form from the bytes of a file that may end in zeros or garbage, such as the
// file of an active segment or a file left by a crash. It copies entries from the front as long as they are in order
// and below endOffset, and ignores the rest. The index does not keep b.
//
// Unlike in an offset index, a first entry of zeros can be valid: timestamp 0 at the base
// offset. LoadTime accepts it unless more zeros follow, as in a preallocated file. Losing
// a valid entry this way does no harm, because a search starts at the base offset without
// it too.
func LoadTime(base int64, b []byte, endOffset int64) *Time {
	x := NewTime(base)
	if len(b) >= 2*TimeEntrySize && [2 * TimeEntrySize]byte(b) == [2 * TimeEntrySize]byte{} {
		return x
	}
	for ; len(b) >= TimeEntrySize; b = b[TimeEntrySize:] {
		e := decodeTime(base, b)
		if e.Offset >= endOffset {
			break
		}
		if added, err := x.MaybeAppend(e); !added || err != nil {
			break
		}
	}
	return x
}

func (x *Time) start() TimeEntry { return TimeEntry{Timestamp: noTimestamp, Offset: x.base} }

// MaybeAppend appends e if its timestamp is larger than the timestamp of the last entry, and reports whether it did.
// An empty index accepts any timestamp that is not negative. If the timestamp qualifies, MaybeAppend returns
// ErrUnordered if the offset is below the offset of the last entry, and ErrOverflow if the offset does not fit in the
// file or is below the base offset. It returns ErrReadOnly for a view.
func (x *Time) MaybeAppend(e TimeEntry) (bool, error) {
	if x.file.sealed {
		return false, ErrReadOnly
	}
	last, ok := x.Last()
	if !ok {
		last = x.start()
	}
	if e.Timestamp <= last.Timestamp {
		return false, nil
	}
	r, ok := relative(x.base, e.Offset)
	if !ok {
		return false, fmt.Errorf("append offset %d to the time index of segment %d: %w", e.Offset, x.base, ErrOverflow)
	}
	if e.Offset < last.Offset {
		return false, fmt.Errorf("append timestamp %d of offset %d behind offset %d: %w", e.Timestamp, e.Offset, last.Offset, ErrUnordered)
	}
	b := x.file.slot()
	binary.BigEndian.PutUint64(b[posTimeTimestamp:], uint64(e.Timestamp))
	binary.BigEndian.PutUint32(b[posTimeRelative:], uint32(r))
	x.file.publish()
	return true, nil
}

// Lookup returns the entry with the greatest timestamp that is not above timestamp, or
// timestamp −1 at the base offset if there is none. Every record with a larger timestamp
// than the entry also has a larger offset. If a mapped view cannot be read any more, the
// offset is −1.
func (x *Time) Lookup(timestamp int64) TimeEntry {
	if !x.file.sealed {
		return x.lookup(timestamp)
	}
	e, err := x.lookupMapped(timestamp)
	if err != nil {
		return TimeEntry{Timestamp: noTimestamp, Offset: -1}
	}
	return e
}

func (x *Time) lookupMapped(timestamp int64) (e TimeEntry, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	return x.lookup(timestamp), nil
}

func (x *Time) lookup(timestamp int64) TimeEntry {
	i := x.Len()
	if timestamp < math.MaxInt64 {
		i = x.file.searchInt64(i, posTimeTimestamp, timestamp+1)
	}
	if i == 0 {
		return x.start()
	}
	return x.At(i - 1)
}

// Len returns the number of entries.
func (x *Time) Len() int { return x.file.len() }

// At returns entry i, counted from 0. i must be below an earlier result of Len.
func (x *Time) At(i int) TimeEntry { return decodeTime(x.base, x.file.entry(i)) }

// Last returns the last entry, or false if there is none.
func (x *Time) Last() (TimeEntry, bool) {
	n := x.Len()
	if n == 0 {
		return TimeEntry{}, false
	}
	return x.At(n - 1), true
}

// Truncated returns a new index in memory form with the entries below offset.
func (x *Time) Truncated(offset int64) *Time {
	if x.file.sealed { // The entries of a view may be out of order.
		return LoadTime(x.base, x.AppendTo(nil, 0), offset)
	}
	kept := NewTime(x.base)
	kept.file.share(&x.file, sort.Search(x.Len(), func(i int) bool { return x.At(i).Offset >= offset }))
	return kept
}

// AppendTo appends the entries [from, Len) to dst, as the bytes of the file.
func (x *Time) AppendTo(dst []byte, from int) []byte { return x.file.appendTo(dst, from) }

// Check checks every entry. It returns a *FormatError for the first that is out of order.
// Only a view can contain such an entry.
func (x *Time) Check() error {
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
func (x *Time) check(before TimeEntry, i int) error {
	e := x.At(i)
	if e.Timestamp > before.Timestamp && e.Offset >= before.Offset {
		return nil
	}
	return &FormatError{kindTime, int64(i) * TimeEntrySize,
		fmt.Sprintf("timestamp %d of offset %d behind %d of %d", e.Timestamp, e.Offset, before.Timestamp, before.Offset)}
}

func decodeTime(base int64, b []byte) TimeEntry {
	return TimeEntry{
		Timestamp: int64(binary.BigEndian.Uint64(b[posTimeTimestamp:])),
		Offset:    base + int64(int32(binary.BigEndian.Uint32(b[posTimeRelative:]))),
	}
}
