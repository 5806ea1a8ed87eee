package grouprecord

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/internal/basics/wire"
)

// Key is a decoded key. Its slices alias the input.
type Key struct {
	Type      Type
	Partition int32 // of an offset
	Group     []byte
	Topic     []byte // of an offset
	Rest      []byte // the encoded bytes after the group, for all types but offsets
}

// Name returns the member id or the regular expression in the key, or nil if its type has none.
func (k *Key) Name() []byte {
	if !k.Type.HasName() {
		return nil
	}
	return k.Rest[2:]
}

// ReadKey decodes a key. A key of an unknown type is not an error, because Kafka skips such records
// too. hasGroup is false if such a key does not begin with a group name.
//
// If the error is wire.ErrLeft, k has all fields.
func ReadKey(b []byte) (k Key, hasGroup bool, err error) {
	r := wire.Reader{Rest: b}
	k.Type = Type(r.Int16())
	switch {
	case k.Type.IsOffset():
		k.Group, k.Topic, k.Partition = r.Bytes(), r.Bytes(), r.Int32()
	case k.Type.Known():
		k.Group = r.Bytes()
		k.Rest = r.Rest
		if k.Type.HasName() {
			r.Bytes()
		}
	default:
		k.Group = r.Bytes()
		k.Rest = r.Rest
		return k, r.Err == nil, nil
	}
	err = r.EndOf("key")
	return k, err == nil, err
}

// AppendKey appends the type and the group of a key. If the type has a name, the caller adds it
// with AppendString.
func AppendKey(dst []byte, t Type, group string) []byte {
	return AppendString(appendInt16(dst, int16(t)), group)
}

// AppendOffsetKey appends the key of a committed offset.
func AppendOffsetKey(dst []byte, group, topic string, partition int32) []byte {
	return appendInt32(AppendString(AppendKey(dst, TypeOffset, group), topic), partition)
}

// AppendString appends a string with a length of two bytes.
func AppendString(dst []byte, s string) []byte {
	return append(appendInt16(dst, int16(len(s))), s...)
}

// appendCompact appends a string or bytes with a compact length.
func appendCompact[T string | []byte](dst []byte, s T) []byte {
	return append(appendLength(dst, len(s)), s...)
}

// appendLength appends the compact length of a string or an array.
func appendLength(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)+1) }

func appendInt16(dst []byte, v int16) []byte { return binary.BigEndian.AppendUint16(dst, uint16(v)) }
func appendInt32(dst []byte, v int32) []byte { return binary.BigEndian.AppendUint32(dst, uint32(v)) }
func appendInt64(dst []byte, v int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(v)) }
