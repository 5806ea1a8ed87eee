// Package wire reads the fields of Kafka's messages and records, in both encodings: the
// classic one, with lengths of fixed size, and the flexible one, with compact lengths and
// tagged fields.
//
//	r := wire.Reader{Rest: value}
//	version := r.Int16()
//	r.Flexible = version >= 4
//	name, count := r.Text(), r.Int32()
//	err := r.End()
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// Errors of a Reader.
var (
	ErrShort = errors.New("the bytes end before the fields do")
	ErrLeft  = errors.New("bytes are left over behind the fields")
	ErrNull  = errors.New("a field that cannot be null is null")
)

// Reader reads fields one after the other. After the first error, all methods return zeros.
// What it returns is never larger than the bytes that are left: lengths in the input are
// checked first. Byte slices alias the input.
type Reader struct {
	Rest     []byte // not read yet
	Flexible bool   // compact lengths and tagged fields
	Err      error  // the first error
}

// Fail sets the error, unless there is one.
func (r *Reader) Fail(err error) {
	if r.Err == nil {
		r.Err = err
	}
	r.Rest = nil
}

// Take returns the next n bytes.
func (r *Reader) Take(n int) []byte {
	if r.Err != nil || n < 0 || n > len(r.Rest) {
		r.Fail(ErrShort)
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Int8 reads a number of one byte.
func (r *Reader) Int8() int8 {
	if b := r.Take(1); b != nil {
		return int8(b[0])
	}
	return 0
}

// Int16 reads a number of two bytes.
func (r *Reader) Int16() int16 {
	if b := r.Take(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

// Int32 reads a number of four bytes.
func (r *Reader) Int32() int32 {
	if b := r.Take(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

// Int64 reads a number of eight bytes.
func (r *Reader) Int64() int64 {
	if b := r.Take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// UUID reads an id of 16 bytes.
func (r *Reader) UUID() (id [16]byte) {
	copy(id[:], r.Take(len(id)))
	return id
}

// Uvarint reads an unsigned number of variable size, at most 32 bits.
func (r *Reader) Uvarint() uint32 {
	v, n := binary.Uvarint(r.Rest)
	if r.Err != nil || n <= 0 || v > math.MaxUint32 {
		r.Fail(ErrShort)
		return 0
	}
	r.Rest = r.Rest[n:]
	return uint32(v)
}

// Length reads the length of a string or of bytes; -1 for null.
func (r *Reader) Length() int {
	if r.Flexible {
		return int(int64(r.Uvarint()) - 1)
	}
	return int(r.Int16())
}

// Count reads the length of an array whose elements have at least size bytes; -1 for null.
func (r *Reader) Count(size int) int {
	n := 0
	if r.Flexible {
		n = int(int64(r.Uvarint()) - 1)
	} else {
		n = int(r.Int32())
	}
	if r.Err != nil || n > len(r.Rest)/size {
		r.Fail(ErrShort)
		return 0
	}
	return n
}

// Nullable reads a string or bytes, nil for null.
func (r *Reader) Nullable() []byte {
	if n := r.Length(); n >= 0 && r.Err == nil {
		return r.Take(n)
	}
	return nil
}

// Bytes reads a string or bytes that cannot be null.
func (r *Reader) Bytes() []byte {
	n := r.Length()
	if n < 0 && r.Err == nil {
		r.Fail(ErrNull)
	}
	return r.Take(n)
}

// Text reads a string that cannot be null.
func (r *Reader) Text() string { return string(r.Bytes()) }

// Tags reads the tagged fields at the end of a structure. It calls field, unless that is nil,
// for each of them, and skips what field leaves unread.
func (r *Reader) Tags(field func(number uint32, field *Reader)) {
	for n := r.Uvarint(); n > 0 && r.Err == nil; n-- {
		number, size := r.Uvarint(), r.Uvarint()
		if int64(size) > int64(len(r.Rest)) {
			r.Fail(ErrShort)
			return
		}
		f := Reader{Rest: r.Take(int(size)), Flexible: r.Flexible}
		if field == nil {
			continue
		}
		if field(number, &f); f.Err != nil {
			r.Fail(f.Err)
		}
	}
}

// End returns the first error, or ErrLeft if bytes are left over.
func (r *Reader) End() error {
	if r.Err == nil && len(r.Rest) > 0 {
		return ErrLeft
	}
	return r.Err
}

// EndOf is End, and names in the error what was read.
func (r *Reader) EndOf(what string) error {
	if err := r.End(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
