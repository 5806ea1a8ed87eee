package membership

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/wire"
)

// Type is the type of a record of __consumer_offsets.
type Type int16

// The types that this package reads and writes.
const (
	TypeClassic     Type = 2
	TypeEpoch       Type = 3 // of a KIP-848 group
	TypeMetadata    Type = 4 // partition metadata of releases up to 4.0; only deleted
	TypeMember      Type = 5
	TypeTargetEpoch Type = 6
	TypeTarget      Type = 7 // of a member
	TypeCurrent     Type = 8 // assignment of a member
	TypeRegex       Type = 16
)

func (t Type) isConsumer() bool { return t >= TypeEpoch && t <= TypeCurrent || t == TypeRegex }

// named reports whether a member or a regular expression follows the group in the key.
func (t Type) named() bool {
	return t == TypeMember || t == TypeTarget || t == TypeCurrent || t == TypeRegex
}

// Key is the key of a record, without the group.
type Key struct {
	Type Type
	Name string // of the member; a regular expression
}

// Record is a record of a group. Its value is never changed.
type Record struct {
	Key   Key
	Value Value // nil: the key is deleted
}

// Value is the decoded value of a record.
type Value interface {
	// append appends the bytes of the value behind its version.
	append(dst []byte) []byte
}

// opaque is the value of a type that this package does not decode.
type opaque struct{}

func (opaque) append(dst []byte) []byte { return dst }

// AppendKey appends the bytes of the key.
func (r Record) AppendKey(dst []byte, group string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(r.Key.Type))
	dst = appendLong(dst, group)
	if r.Key.Type.named() {
		dst = appendLong(dst, r.Key.Name)
	}
	return dst
}

// Encode returns the bytes of the value, or nil if the record deletes its key.
func (r Record) Encode() []byte {
	if r.Value == nil {
		return nil
	}
	version := uint16(0)
	if r.Key.Type == TypeClassic {
		version = classicVersion
	}
	return r.Value.append(binary.BigEndian.AppendUint16(nil, version))
}

// Decode decodes a record about a group. The result shares no memory with its input.
func Decode(key, value []byte) (group string, r Record, err error) {
	k := wire.Reader{Rest: key}
	r.Key.Type = Type(k.Int16())
	group = k.Text()
	if r.Key.Type.named() {
		r.Key.Name = k.Text()
	} else if r.Key.Type != TypeClassic && !r.Key.Type.isConsumer() {
		r.Key.Name, k.Rest = string(k.Rest), nil
	}
	if err := k.EndOf("key of a group"); err != nil || value == nil {
		return group, r, err
	}
	if r.Value, err = decodeValue(r.Key.Type, value); err != nil {
		err = fmt.Errorf("group %q: record of type %d: %w", group, r.Key.Type, err)
	}
	return group, r, err
}

var errVersion = errors.New("the version is not known")

func decodeValue(t Type, b []byte) (v Value, err error) {
	r := wire.Reader{Rest: b}
	version := r.Int16()
	if t == TypeClassic {
		return decodeClassic(&r, version)
	}
	if r.Flexible = true; version != 0 && t.isConsumer() {
		return nil, errVersion
	}
	switch t {
	case TypeEpoch:
		v = decodeEpoch(&r)
	case TypeTargetEpoch:
		v = TargetEpoch(r.Int32())
		r.Tags(nil)
	case TypeMember:
		v = decodeMember(&r)
	case TypeTarget:
		v = Target(decodeHeld(&r).partitions())
		r.Tags(nil)
	case TypeCurrent:
		v = decodeCurrent(&r)
	case TypeRegex:
		v = decodeRegex(&r)
	default:
		return opaque{}, nil
	}
	return v, r.EndOf("value")
}

// appendLong appends a string with a length of two bytes.
func appendLong(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

// appendCompact appends a string or bytes with a compact length.
func appendCompact[T string | []byte](dst []byte, s T) []byte {
	return append(appendLength(dst, len(s)), s...)
}

// appendNullable is appendCompact, with null for an empty string.
func appendNullable(dst []byte, s string) []byte {
	if s == "" {
		return append(dst, 0)
	}
	return appendCompact(dst, s)
}

// appendLength appends the compact length of a string or an array.
func appendLength(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)+1) }

// appendUvarint appends a number of variable size.
func appendUvarint(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)) }

func appendInt32(dst []byte, v int32) []byte { return binary.BigEndian.AppendUint32(dst, uint32(v)) }
func appendInt64(dst []byte, v int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(v)) }
